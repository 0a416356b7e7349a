// Finds the documents that are not confirmed to be on the server, without sending a request.
//
// A document is pending if the upload records do not show that the server has one of its leaves
// (`isOnServer` in record-view.ts). never-pending.ts has the two exceptions.
import { Log } from '../../core/log.ts';
import { LocalDatabase } from '../../databases/local/local-database.ts';
import {
  type DatabaseArgument,
  isPouchInstance,
  type PouchInstance,
  type ReplicateOptions,
} from '../../pouchdb-internals/members.ts';
import { normalizeOptions, whyInvalid } from '../../pouchdb-internals/replication-options.ts';
import { scopeOf } from '../../protocol/scope.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { RevisionRef } from '../../protocol/types.ts';
import { throwIfAborted } from '../../util/async.ts';
import { canonicalUrl } from '../../util/url.ts';
import { selectUnsaved } from './never-pending.ts';
import { findStableSeq, readAllChanges } from './read-changes.ts';
import { UploadRecordView } from './record-view.ts';
import { findRecordStore } from './remote-state.ts';
import { waitForComparisons } from './running-comparisons.ts';

/**
 * After this many confirmed changes, advancing the watermark is cheaper than reading them again.
 */
const MIN_CHANGES_TO_COMPACT = 1_000;

export interface PendingScan {
  /** The leaves that are not confirmed to be on the server, by document ID. */
  revsById: Map<string, string[]>;
  /**
   * The sequence of the last pending change that no push has processed yet, or 0 if there is none.
   */
  lastUnprocessedSeq: number;
  /** Lets the next scan read only later changes. `undefined` if another tab may write before them. */
  resumePoint: ResumePoint | undefined;
}

interface ResumePoint {
  /** The local sequence when the scan started. */
  seq: number;
  /** That of the upload records at the same time. The point is only valid while it is unchanged. */
  fingerprint: string;
  /** The changes with their unconfirmed leaves, by document ID. */
  pending: ReadonlyMap<string, PendingChange>;
}

interface ScanOptions {
  signal?: AbortSignal;
  /** That of an earlier scan with the same filter. */
  resumePoint?: ResumePoint | undefined;
}

interface PendingChange {
  seq: number;
  leaves: RevisionRef[];
}

/** Implements the public function of the same name, which index.ts documents. */
export async function pendingUploads(
  db: unknown,
  remote: unknown,
  options: unknown,
): Promise<string[]> {
  assertLocal('pendingUploads', db);
  assertRemote('pendingUploads', remote);
  const { copy, push } = normalizeOptions(options);
  assertValid('pendingUploads', push);
  const resolvedRemote =
    typeof remote === 'string'
      ? canonicalUrl(remote, { ...db.constructor.__defaults, ...copy })
      : remote;
  return listPending(db, resolvedRemote, push);
}

/** Implements `fastSync.pendingUploads()` of a replication, or of both directions of a `sync`. */
export async function pendingUploadsOf(
  directions: { source: PouchInstance; target: PouchInstance; options: ReplicateOptions }[],
): Promise<string[]> {
  const push = directions.find(({ source, target }) => target._remote && !source._remote);
  if (push) return listPending(push.source, push.target, push.options);
  const pull = directions.find(({ source, target }) => source._remote && !target._remote);
  return pull ? listPending(pull.target, pull.source, {}) : [];
}

async function listPending(
  db: PouchInstance,
  remote: DatabaseArgument,
  pushOptions: ReplicateOptions,
): Promise<string[]> {
  await waitForComparisons(db);
  const { revsById } = await scanPending(new LocalDatabase(db, new Log()), remote, pushOptions);
  return Array.from(revsById.keys());
}

/** @throws {TypeError} if PouchDB cannot replicate with these options. */
export function assertValid(caller: string, options: ReplicateOptions): void {
  const reason = whyInvalid(options);
  if (reason) throw new TypeError(`${caller}: ${reason}`);
}

/** @throws {TypeError} unless the first argument of `caller` is a local database. */
export function assertLocal(caller: string, db: unknown): asserts db is PouchInstance {
  if (isPouchInstance(db) && !db._remote) return;
  throw new TypeError(`${caller}: the first argument must be a local database`);
}

/** @throws {TypeError} unless the second argument of `caller` is a remote database or a string. */
export function assertRemote(caller: string, remote: unknown): asserts remote is DatabaseArgument {
  if (typeof remote === 'string' || (isPouchInstance(remote) && remote._remote)) return;
  throw new TypeError(`${caller}: the second argument must be a remote database or its URL`);
}

/** @param pushOptions - The filter of the push. */
export async function scanPending(
  local: LocalDatabase,
  remote: DatabaseArgument,
  pushOptions: ReplicateOptions,
  { signal, resumePoint }: ScanOptions = {},
): Promise<PendingScan> {
  const scope = scopeOf(pushOptions);
  const recordStore = await findRecordStore(local, remote);
  // Remove obsolete missing revisions first, so that the scan finds the leaves that replaced them.
  const knownLeaves = await recordStore?.removeObsolete();
  const records = await new UploadRecordView(recordStore, scope).load();
  const { watermark, epoch, fingerprint } = records;
  const startSeq = await findStableSeq(local);
  const mayResume = startSeq !== undefined && resumePoint?.fingerprint === fingerprint;
  const since = Math.max(watermark, mayResume ? resumePoint.seq : 0);

  const pending = new Map<string, PendingChange>();
  const addIfPending = (id: string, seq: number, allLeaves: readonly RevisionRef[]) => {
    const leaves = allLeaves.filter((leaf) => !records.isOnServer(leaf, seq));
    if (leaves.length > 0) pending.set(id, { seq, leaves });
  };
  for (const [id, { seq, leaves }] of mayResume ? resumePoint.pending : []) {
    if (seq > watermark) addIfPending(id, seq, leaves);
  }
  // The filter may exclude a pending document since its latest edit.
  if (pending.size > 0) {
    await readAllChanges(local, { batch_size: pushOptions.batch_size }, since, (changes) => {
      for (const { id } of changes) pending.delete(id);
    });
  }
  let confirmedSeq = watermark;
  await readAllChanges(local, pushOptions, since, async (changes) => {
    throwIfAborted(signal);
    // A pull records revisions before it writes them, so load the records after the changes.
    await records.load();
    for (const change of changes) {
      const seq = seqNumber(change.seq);
      addIfPending(change.id, seq, change.leaves);
      if (pending.size === 0 && seq !== Infinity) confirmedSeq = seq;
    }
  });

  const wereRecordsReplaced = recordStore
    ? records.epoch !== epoch
    : (await findRecordStore(local, remote)) !== undefined;
  if (wereRecordsReplaced) return scanPending(local, remote, pushOptions, { signal });

  const revsById = new Map<string, string[]>();
  // These may have been recorded for another scope.
  const missingLeaves: RevisionRef[] = [];
  let lastUnprocessedSeq = 0;
  for (const [id, { seq, leaves }] of pending) {
    if (leaves.every((leaf) => records.isRecordedMissing(leaf))) {
      missingLeaves.push(...leaves);
    } else {
      const revs = leaves.map(({ rev }) => rev);
      revsById.set(id, revs);
      lastUnprocessedSeq = Math.max(lastUnprocessedSeq, seq);
    }
  }
  if (recordStore) {
    const missing = [...missingLeaves, ...records.missing];
    for (const { id, rev } of await selectUnsaved(local, recordStore, missing, knownLeaves))
      revsById.set(id, [...(revsById.get(id) ?? []), rev]);
  }
  // With per-tab sequences, another tab may still write before `confirmedSeq`.
  const shouldCompact =
    confirmedSeq - watermark >= MIN_CHANGES_TO_COMPACT && !local.hasPerTabSequences;
  if (shouldCompact) await recordStore?.compact(scope, confirmedSeq, epoch);
  const nextPoint = startSeq === undefined ? undefined : { seq: startSeq, fingerprint, pending };
  return { revsById, lastUnprocessedSeq, resumePoint: nextPoint };
}
