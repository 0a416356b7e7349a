// Divides the writes of a local database into calls of PouchDB's methods.
import pLimit, { type LimitFunction } from 'p-limit';
import { hasStatus } from '../../core/errors.ts';
import { BUILTIN_BATCH_SIZE } from '../../core/options.ts';
import { isMainThread, yieldToEventLoop } from '../../platform/environment.ts';
import { splitIntoSafeWrites } from '../../pouchdb-internals/adapters/attachment-storage.ts';
import { usesIndexedDb } from '../../pouchdb-internals/adapters/indexed-db.ts';
import { usesLevelDb } from '../../pouchdb-internals/adapters/level-changes.ts';
import type { IndexPause } from '../../pouchdb-internals/indexes.ts';
import type { PouchInstance } from '../../pouchdb-internals/members.ts';
import type { BulkDocsResult, Doc, WholeDocument } from '../../protocol/types.ts';
import { throwIfAborted } from '../../util/async.ts';
import { runUntilFailure } from '../common/first-failure.ts';
import type { WriteFunction } from '../common/write.ts';
import type { WriteGate } from './write-gate.ts';

/**
 * The limits of a write on a page's main thread, in documents. About a third of its duration is one
 * task, and people notice a task that takes more than 50 ms. Smaller writes are slower, because
 * each one makes every live changes feed query the database.
 */
const MAIN_THREAD_LIMITS = { firstCount: 100, minCount: 25, maxCount: 200, targetMs: 120 };

export interface LocalWriteParts {
  indexPause: IndexPause;
  writeGate: WriteGate;
  /** From {@link createSliceQueue}. */
  enqueueSlice: LimitFunction | undefined;
  bulkDocs: (docs: Doc[]) => Promise<BulkDocsResult[]>;
}

export function createLocalWrite(
  pouch: PouchInstance,
  { indexPause, writeGate, enqueueSlice, bulkDocs }: LocalWriteParts,
): WriteFunction {
  const maxDocsPerCall = enqueueSlice ? BUILTIN_BATCH_SIZE : Infinity;
  // In Node and in workers, one large write is faster than many small ones.
  let docsPerCall = isMainThread ? MAIN_THREAD_LIMITS.firstCount : maxDocsPerCall;
  return async (tally, { signal, restoreAttachments, skipsIndexPause }) => {
    const writeGroup = (docs: Doc[]) =>
      bulkDocs(docs).catch(async (error: unknown) => {
        // 412 is `missing_stub`: a stored leaf whose data is lost would become the winner.
        if (!hasStatus(error, 412) || !(await restoreAttachments?.(docs))) throw error;
        return bulkDocs(docs);
      });
    const writeSlice = async (slice: WholeDocument[]) => {
      throwIfAborted(signal);
      const startedAt = performance.now();
      await yieldToEventLoop();
      const results: BulkDocsResult[][] = [];
      for (const group of splitIntoSafeWrites(pouch, slice)) results.push(await writeGroup(group));
      const docs = slice.flat();
      tally.recordResponse(docs, results.flat());
      if (!skipsIndexPause) indexPause.recordWrite(docs, signal);
      if (isMainThread && slice.length >= docsPerCall) {
        const count = fittingCount(slice.length, performance.now() - startedAt);
        docsPerCall = Math.min(count, maxDocsPerCall);
      }
    };
    const run = async (part: WholeDocument[]) => {
      const slice = await tally.select(part);
      if (slice.length === 0 || tally.hasFailed) return;
      await indexPause.wait();
      const write = () => writeSlice(slice);
      await writeGate.run(() => enqueueSlice?.(write) ?? write(), signal);
    };
    const queue = [...tally.documents];
    while (queue.length > 0 && !tally.hasFailed) {
      const failure = await runUntilFailure(queue.splice(0, docsPerCall), run);
      if (failure) tally.recordFailure(failure.item, failure.error);
    }
  };
}

function fittingCount(writtenCount: number, durationMs: number): number {
  const { minCount, maxCount, targetMs } = MAIN_THREAD_LIMITS;
  const count = Math.round((writtenCount * targetMs) / durationMs);
  return Math.max(minCount, Math.min(maxCount, count));
}

/**
 * Keeps a local database responsive if its adapter runs one statement at a time, as those for SQLite
 * do. An app's read then waits for all earlier calls, which take three statements for each document.
 * So diffs and writes are divided into slices of PouchDB's batch size, and this queue runs one of them.
 *
 * @returns `undefined` for the adapters that are known to need no queue.
 */
export function createSliceQueue(db: PouchInstance): LimitFunction | undefined {
  return usesIndexedDb(db) || usesLevelDb(db) ? undefined : pLimit(1);
}
