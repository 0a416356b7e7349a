// Stores the upload records: `_local` documents that list which local revisions are confirmed to be
// in one remote database. `pendingUploads` is computed from them. A checkpoint is not enough,
// because it also advances past denied documents.
//
// - A watermark is a local sequence. Every leaf up to it is on the server, or is listed as missing.
// - Missing revisions are those that the server has denied, or that a comparison did not find
//   there. They take precedence over watermarks and hashes.
// - Hashes identify revisions after the watermark that the server has, mostly pulled ones. They are
//   deleted once the watermark advances past their revisions. Older hashes are moved to separate
//   chunk documents.
//
// One write changes both watermarks and missing revisions; see missing-pages.ts. If a confirmed
// upload cannot be stored, its document stays pending. If a denial or a restore cannot be stored,
// the records are deleted.
import pLimit from 'p-limit';
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import { readLocalDoc, removeLocalDoc, upsertLocalDoc } from '../../databases/local/plugin-docs.ts';
import { RevisionSet } from '../../protocol/revision-set.ts';
import { UNFILTERED_SCOPE } from '../../protocol/scope.ts';
import type { NewDoc, RevisionRef } from '../../protocol/types.ts';
import { isArrayOf, isNumber } from '../../util/guards.ts';
import { flatMap } from '../../util/lists.ts';
import { type LeavesById, takeLeafSnapshot } from './leaf-snapshot.ts';
import type { MissingPage, MissingRevision } from './missing-list.ts';
import { MissingPages, serializeList } from './missing-pages.ts';
import { emitRecordsChange } from './record-events.ts';
import {
  addHashes,
  addMissing,
  advanceWatermark,
  clearRecords,
  createEmptyState,
  createRandomId,
  discardAfter,
  dropOldestChunks,
  nextChunkNumber,
  parseUploadRecords,
  removeMissing,
  type UploadRecords,
  watermarkOf,
} from './records.ts';
import { type StoreCache, storeCacheOf } from './store-cache.ts';

/** Hashes move to a chunk at this count, because the main document is rewritten often. */
const HASHES_PER_CHUNK = 1_000;

/**
 * Limits the hash chunks to about 70 MB. Only a database that never pushes reaches this limit. Its
 * oldest chunk is then dropped.
 */
const MAX_CHUNKS = 4_096;

/** The revisions that a replication or a comparison found present or missing on the server. */
export interface RecordUpdate {
  scope?: string;
  /** Revisions that the server has. */
  present?: RevisionRef[];
  /** The highest local sequence of `present`. Without it, no hashes are stored. */
  presentSeq?: number;
  /** `present` has come from the server, so it is not an upload that may lack a quorum. */
  isPulled?: boolean;
  missing?: MissingRevision[];
  /** Every leaf of the scope after `from` and up to `to` is on the server or listed as missing. */
  range?: { from: number; to: number };
}

type StateChange = (state: UploadRecords) => void | Promise<void>;

/**
 * The keys of stores whose records are out of date but not deleted yet. They are read as empty.
 */
const invalidStoreKeys = new Set<string>();

/**
 * Reads and updates the upload records for one remote database. Updates never reject, because a
 * full disk must not stop a push.
 */
export class UploadRecordStore {
  readonly #local: LocalDatabase;
  readonly #docId: string;
  /** Identifies the records across all PouchDB instances of one local database. */
  readonly #key: string;
  readonly #cache: StoreCache;
  readonly #pages: MissingPages;
  /** Runs the updates of both directions of a `sync` one after the other. */
  readonly #enqueueUpdate = pLimit(1);

  /**
   * @param remoteUrl - The canonical URL of the remote database.
   * @param remoteId - The result of the remote database's `id()`. It changes if the server is
   *   replaced.
   */
  constructor(local: LocalDatabase, remoteUrl: string, remoteId: string) {
    this.#local = local;
    this.#docId = `_local/fast-sync-uploads/${encodeURIComponent(remoteUrl)}/${encodeURIComponent(remoteId)}`;
    this.#key = `${this.#docId} ${local.pouch.adapter} ${local.pouch.name}`;
    this.#cache = storeCacheOf(local.pouch, this.#docId);
    this.#pages = new MissingPages(local, this.#docId, this.#cache);
  }

  async read(): Promise<UploadRecords> {
    if (invalidStoreKeys.has(this.#key)) return createEmptyState();
    return this.#parse(await readLocalDoc(this.#local, this.#docId));
  }

  /** Returns the hashes of a chunk, or `undefined` if it was deleted. */
  async readChunk(chunkNumber: number): Promise<number[] | undefined> {
    const { number, hashes } = await readLocalDoc(this.#local, this.#chunkId(chunkNumber));
    return number === chunkNumber && isArrayOf(hashes, isNumber) ? hashes : undefined;
  }

  /** Applies an update. The watermark only advances if `range` starts at or before it. */
  record(update: RecordUpdate): Promise<void> {
    const { scope = UNFILTERED_SCOPE, present = [], presentSeq, missing = [], range } = update;
    const rangeStart = range?.from ?? 0;
    const change: StateChange = async (state) => {
      if (state.lacksQuorum && !update.isPulled) {
        if (range?.from === 0) state.watermarks = { [scope]: 0, ...state.watermarks };
        if (!addMissing(state, missing, scope, rangeStart)) discardAfter(state, rangeStart);
        return;
      }
      const previousWatermark = watermarkOf(state, scope);
      const wasListedAsMissing = removeMissing(state, present);
      if (state.missing.size > 0) {
        const ids = new Set([...present, ...missing].map(({ id }) => id));
        const related = flatMap(Array.from(ids), (id) => state.missing.recordsOf(id));
        // Each attempt of a failing push lists the same revisions.
        const listed = new RevisionSet(missing);
        await this.#removeNonLeaves(
          state,
          related.filter((record) => !listed.has(record)),
        );
      }

      const hasRoom = addMissing(state, missing, scope, rangeStart);
      if (!hasRoom) {
        clearRecords(state, { [scope]: Math.min(previousWatermark, rangeStart) });
      } else if (range && range.from <= watermarkOf(state, scope)) {
        advanceWatermark(state, scope, range.to);
      }

      if (presentSeq !== undefined && (presentSeq > previousWatermark || wasListedAsMissing)) {
        await this.#addHashes(state, present, presentSeq);
      }
    };
    return this.#update(change, { revokesConfirmations: missing.length > 0 });
  }

  /**
   * Advances a watermark over changes that are covered by earlier records.
   *
   * @param epoch - The epoch when those records were read. If they were cleared since, nothing
   *   changes.
   */
  compact(scope: string, seq: number, epoch: number): Promise<void> {
    return this.#update((state) => {
      if (state.epoch === epoch) advanceWatermark(state, scope, seq);
    });
  }

  /**
   * Deletes the records of missing revisions that are no longer leaves.
   *
   * @returns The leaves of the documents that had missing revisions.
   * @throws if the local database cannot be read.
   */
  async removeObsolete(): Promise<LeavesById> {
    const missing = (await this.read()).missing.list();
    const ids = missing.map(({ id }) => id);
    const snapshot =
      ids.length > 0 ? await takeLeafSnapshot(this.#local, ids, this.#cache.leaves) : undefined;
    this.#cache.leaves = snapshot;
    const leavesById: LeavesById = snapshot?.leavesById ?? new Map();
    const candidates = missing.filter(({ id, rev }) => !leavesById.get(id)?.has(rev));
    await this.#update((state) => this.#removeNonLeaves(state, candidates));
    return leavesById;
  }

  /**
   * Clears all confirmed uploads, because the server has lost documents. The server's checkpoint
   * does not show which ones: a repair or another push may have uploaded earlier changes after the
   * backup was taken.
   */
  clear(): Promise<void> {
    return this.#update((state) => discardAfter(state, 0), { revokesConfirmations: true });
  }

  /**
   * Stops recording confirmations until {@link resume} is called, because the server has no quorum.
   *
   * @param seq - The confirmations after this sequence are discarded.
   */
  suspend(seq: number): Promise<void> {
    const change: StateChange = (state) => {
      discardAfter(state, seq);
      state.lacksQuorum = true;
    };
    return this.#update(change, { revokesConfirmations: true });
  }

  resume(): Promise<void> {
    return this.#update((state) => {
      state.lacksQuorum = false;
    });
  }

  /**
   * @param revokesConfirmations - Whether the change marks confirmed revisions as unconfirmed. If
   *   such a change cannot be stored, the records are deleted.
   */
  async #update(change: StateChange, { revokesConfirmations = false } = {}): Promise<void> {
    const { log, pendingWrites } = this.#local;
    const runUpdate = async () => {
      if (invalidStoreKeys.has(this.#key)) await this.#discardInvalid();
      try {
        await this.#apply(change);
      } catch (error) {
        log.warn('Recording uploads failed; documents may be reported as pending', error);
        if (revokesConfirmations) await this.#invalidate();
      }
    };
    const runLocked = () => this.#local.withLock(this.#docId, 'exclusive', runUpdate);
    const update = pendingWrites.add(this.#enqueueUpdate(runLocked));
    await update.catch(log.ignoreFailureOf('Deleting the upload records'));
  }

  async #parse(doc: NewDoc): Promise<UploadRecords> {
    if (!doc._rev) return createEmptyState();
    const missing = await this.#pages.load(doc.missing);
    if (missing) return parseUploadRecords(doc, missing);
    // Another writer may just have replaced a page.
    const current = await readLocalDoc(this.#local, this.#docId);
    return current._rev === doc._rev ? createEmptyState() : this.#parse(current);
  }

  async #apply(change: StateChange): Promise<void> {
    /** Those of the latest try, unless it has changed nothing. */
    let states: { before: UploadRecords; after: UploadRecords } | undefined;
    /** The pages that were written for a try which has failed, or may still fail. */
    let newPages: MissingPage[] = [];
    const getUpdate = async (doc: NewDoc) => {
      await this.#pages.delete(newPages.splice(0));
      const before = await this.#parse(doc);
      const after = { ...before };
      await change(after);
      after.missing = await this.#pages.flush(after.missing);
      newPages = pagesOnlyIn(after, before);
      states = isSameState(before, after) ? undefined : { before, after };
      after.epoch ||= createRandomId();
      return states && { ...after, missing: serializeList(after.missing) };
    };
    try {
      await upsertLocalDoc(this.#local, this.#docId, getUpdate);
    } catch (error) {
      await this.#pages.delete(newPages);
      throw error;
    }
    if (!states) return;
    const { before, after } = states;
    emitRecordsChange(this.#local.pouch);
    await this.#deleteChunks(before.firstChunk, after.firstChunk);
    await this.#pages.delete(pagesOnlyIn(before, after));
  }

  /**
   * Deletes the records, which usually works even on a full disk. If it fails, the next update
   * tries again.
   */
  async #invalidate(): Promise<void> {
    invalidStoreKeys.add(this.#key);
    emitRecordsChange(this.#local.pouch);
    await this.#delete();
  }

  /** Unlike a deletion, discarding shows the next push that the server may have lost documents. */
  async #discardInvalid(): Promise<void> {
    try {
      await this.#apply((state) => discardAfter(state, 0));
      invalidStoreKeys.delete(this.#key);
    } catch (error) {
      this.#local.log.debug('Discarding the upload records failed; deleting them', error);
      await this.#delete();
    }
  }

  async #delete(): Promise<void> {
    const state = await this.#parse(await readLocalDoc(this.#local, this.#docId));
    await removeLocalDoc(this.#local, this.#docId);
    invalidStoreKeys.delete(this.#key);
    await this.#deleteChunks(state.firstChunk, nextChunkNumber(state));
    await this.#pages.delete(state.missing.pages);
  }

  /** Deletes the chunks from `from` up to but excluding `to`. */
  async #deleteChunks(from: number, to: number): Promise<void> {
    for (let chunkNumber = from; chunkNumber < to; chunkNumber++) {
      await removeLocalDoc(this.#local, this.#chunkId(chunkNumber));
    }
  }

  async #removeNonLeaves(state: UploadRecords, records: RevisionRef[]): Promise<void> {
    const trees = await Promise.all(records.map(({ id }) => this.#local.readRevisionTree(id)));
    removeMissing(
      state,
      records.filter(({ rev }, index) => !trees[index]?.get(rev)?.isLeaf),
    );
  }

  async #addHashes(state: UploadRecords, revisions: RevisionRef[], seq: number): Promise<void> {
    if (revisions.length === 0) return;
    addHashes(state, revisions, seq);
    if (state.hashes.length < HASHES_PER_CHUNK) return;

    const chunk = { number: nextChunkNumber(state), hashes: state.hashes };
    await upsertLocalDoc(this.#local, this.#chunkId(chunk.number), () => chunk);
    state.chunkSeqs = [...state.chunkSeqs, state.hashesSeq];
    state.hashes = [];
    if (state.chunkSeqs.length === MAX_CHUNKS) dropOldestChunks(state, 1);
  }

  /** Chunk IDs are reused, so that chunks left over from a crash cannot accumulate. */
  #chunkId(chunkNumber: number): string {
    return `${this.#docId}/${chunkNumber % MAX_CHUNKS}`;
  }
}

function isSameState(a: UploadRecords, b: UploadRecords): boolean {
  // Most changes add hashes, which shows without serializing them.
  if (a.missing !== b.missing || a.hashes.length !== b.hashes.length) return false;
  return JSON.stringify({ ...a, missing: null }) === JSON.stringify({ ...b, missing: null });
}

function pagesOnlyIn(state: UploadRecords, other: UploadRecords): MissingPage[] {
  return state.missing.pages.filter((page) => !other.missing.pages.includes(page));
}
