// The stored upload records, and the operations on them. record-store.ts explains the concepts.
//
// An operation assigns new values to the fields of a state, and never changes a value in place. A
// shallow copy is therefore enough to keep the previous state.
import { hashRevision } from '../../protocol/revisions.ts';
import { isDocIdsScope, UNFILTERED_SCOPE } from '../../protocol/scope.ts';
import type { RevisionRef } from '../../protocol/types.ts';
import {
  getNumber,
  getProperty,
  isArrayOf,
  isNumber,
  isRecord,
  isString,
} from '../../util/guards.ts';
import { MissingList, type MissingRevision } from './missing-list.ts';

/**
 * The number of hashes to keep after the watermark has advanced past their revisions. Pulling a
 * conflict during an upload gives the document a new sequence after the watermark. Without its
 * hash, the uploaded leaf would then count as pending.
 */
const RETAINED_HASHES = 200;

/**
 * Bounds the list of missing revisions, which is kept in memory, to about 10 MB of JSON. If more are
 * missing, the watermark stops advancing, so that they still count as pending.
 */
const MAX_MISSING_REVISIONS = 100_000;

/**
 * Bounds the size of the records document if an app uses many filters. The watermark that was least
 * recently advanced is dropped.
 */
const MAX_FILTERED_WATERMARKS = 20;

/** The contents of the records document. Its field names are stored, so they must not change. */
export interface UploadRecords {
  /**
   * The watermark of each scope that a pass from sequence 0 has started, least recently
   * advanced first.
   */
  watermarks: Record<string, number>;
  /** missing-pages.ts describes how this is stored. */
  missing: MissingList;
  /** Is incremented whenever revisions are added to `missing`. */
  missingVersion: number;
  /** The hashes that are not in a chunk yet. */
  hashes: number[];
  /** The watermark at which `hashes` can be deleted. */
  hashesSeq: number;
  /** The number of the oldest chunk. */
  firstChunk: number;
  /** For each chunk, the watermark at which it can be deleted. */
  chunkSeqs: number[];
  /**
   * A random number that changes whenever records are cleared or a watermark is moved back. It is 0
   * while nothing is stored.
   */
  epoch: number;
  /** The server has accepted a write without a quorum. Until it has one, it confirms nothing. */
  lacksQuorum: boolean;
  /** Confirmations may have been discarded at some time, because the server may have lost them. */
  wasDiscarded: boolean;
}

export function createEmptyState(): UploadRecords {
  return {
    watermarks: {},
    missing: new MissingList(),
    missingVersion: 0,
    hashes: [],
    hashesSeq: 0,
    firstChunk: 0,
    chunkSeqs: [],
    epoch: 0,
    lacksQuorum: false,
    wasDiscarded: false,
  };
}

/**
 * Returns the empty state if the document is new or corrupt, so that every revision counts as
 * pending.
 *
 * @param missing - The list that the document's field of that name stands for.
 */
export function parseUploadRecords(
  doc: Record<string, unknown>,
  missing: MissingList,
): UploadRecords {
  const { watermarks, hashes, chunkSeqs } = doc;
  const isValid =
    isWatermarkTable(watermarks) && isArrayOf(hashes, isNumber) && isArrayOf(chunkSeqs, isNumber);
  if (!isValid) return createEmptyState();
  return {
    watermarks,
    missing,
    missingVersion: getNumber(doc, 'missingVersion') ?? 0,
    hashes,
    hashesSeq: getNumber(doc, 'hashesSeq') ?? 0,
    firstChunk: getNumber(doc, 'firstChunk') ?? 0,
    chunkSeqs,
    epoch: getNumber(doc, 'epoch') ?? 0,
    lacksQuorum: doc.lacksQuorum === true,
    wasDiscarded: doc.wasDiscarded !== false,
  };
}

export function watermarkOf(state: UploadRecords, scope: string): number {
  return state.watermarks[scope] ?? 0;
}

/** Returns the revisions of a scope that are recorded as missing. */
export function missingIn(state: UploadRecords, scope: string): MissingRevision[] {
  return state.missing
    .list()
    .filter(({ scopes }) => scope === UNFILTERED_SCOPE || scopes.includes(scope));
}

/** Returns the number that the next chunk will get. */
export function nextChunkNumber(state: UploadRecords): number {
  return state.firstChunk + state.chunkSeqs.length;
}

/** Returns whether any of the revisions was listed as missing. */
export function removeMissing(state: UploadRecords, revisions: RevisionRef[]): boolean {
  const { missing } = state;
  if (missing.size === 0) return false;
  state.missing = missing.update(revisions, () => undefined);
  return state.missing !== missing;
}

/**
 * @param afterSeq - The changes of the revisions come after this sequence.
 * @returns False, without changing the state, if the list would become too long.
 */
export function addMissing(
  state: UploadRecords,
  revisions: MissingRevision[],
  scope: string,
  afterSeq: number,
): boolean {
  const missing = state.missing.update(revisions, (revision, record) => {
    const scopes = record?.scopes ?? [];
    const otherScopes = scopes.filter((other) => other !== scope && other in state.watermarks);
    return { ...record, ...revision, scopes: [...otherScopes, scope] };
  });
  if (missing.size > MAX_MISSING_REVISIONS) return false;
  if (missing.size > state.missing.size) {
    state.missingVersion += 1;
    rewindOtherFilters(state, scope, afterSeq);
  }
  state.missing = missing;
  return true;
}

/** Moves a watermark forward, and deletes the hashes that are no longer needed. */
export function advanceWatermark(state: UploadRecords, scope: string, seq: number): void {
  if (seq <= watermarkOf(state, scope)) return;
  const others = Object.entries(state.watermarks).filter(([other]) => other !== scope);
  const kept = others.filter(
    ([other], index) =>
      other === UNFILTERED_SCOPE || others.length - index < MAX_FILTERED_WATERMARKS,
  );
  state.watermarks = { ...Object.fromEntries(kept), [scope]: seq };

  trimHashes(state);
  // An occasional push of a few IDs with `doc_ids` must not delete chunks that the regular sync
  // still needs.
  if (isDocIdsScope(scope)) return;
  dropOldestChunks(state, state.chunkSeqs.filter((chunkSeq) => chunkSeq <= seq).length);
}

/**
 * Deletes all watermarks and hashes, and starts a new epoch. Missing revisions stay listed.
 *
 * @param validWatermarks - The watermarks to keep.
 */
export function clearRecords(state: UploadRecords, validWatermarks: Record<string, number>): void {
  state.watermarks = validWatermarks;
  state.hashes = [];
  state.wasDiscarded = true;
  dropOldestChunks(state, state.chunkSeqs.length);
  state.epoch = createRandomId();
}

/** Discards the confirmations of all changes after `seq`. Each scope keeps a watermark. */
export function discardAfter(state: UploadRecords, seq: number): void {
  const rewound = Object.entries(state.watermarks).map(
    ([scope, watermark]) => [scope, Math.min(watermark, seq)] as const,
  );
  clearRecords(state, Object.fromEntries(rewound));
}

export function dropOldestChunks(state: UploadRecords, count: number): void {
  state.firstChunk += count;
  state.chunkSeqs = state.chunkSeqs.slice(count);
}

/** @param seq - The highest local sequence of the revisions. */
export function addHashes(state: UploadRecords, revisions: RevisionRef[], seq: number): void {
  state.hashesSeq = Math.max(state.hashesSeq, seq);
  const kept = needsAllHashes(state) ? revisions : revisions.slice(-RETAINED_HASHES);
  state.hashes = state.hashes.concat(kept.map(hashRevision));
  trimHashes(state);
}

function needsAllHashes(state: UploadRecords): boolean {
  return state.hashesSeq > watermarkOf(state, UNFILTERED_SCOPE);
}

function trimHashes(state: UploadRecords): void {
  if (!needsAllHashes(state)) state.hashes = state.hashes.slice(-RETAINED_HASHES);
}

/** For epochs and pages. A counter would repeat its values after the records are deleted. */
export function createRandomId(): number {
  return Math.ceil(Math.random() * Number.MAX_SAFE_INTEGER);
}

/**
 * Moves the watermarks of other filters back to `seq`. Those filters may also match a newly missing
 * revision, so its change has to be read again.
 */
function rewindOtherFilters(state: UploadRecords, scope: string, seq: number): void {
  for (const [other, watermark] of Object.entries(state.watermarks)) {
    if (other === scope || other === UNFILTERED_SCOPE || watermark <= seq) continue;
    state.watermarks = { ...state.watermarks, [other]: seq };
    state.epoch = createRandomId();
  }
}

function isWatermarkTable(value: unknown): value is Record<string, number> {
  return isRecord(value) && Object.values(value).every(isNumber);
}

export function isRevisionRef(value: unknown): value is RevisionRef {
  return isString(getProperty(value, 'id')) && isString(getProperty(value, 'rev'));
}
