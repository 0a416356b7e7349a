// Divides a write into calls of `bulkDocs`.
import { hasStatus } from '../errors.js';
import { AdaptiveBatcher, type BatchLimits } from '../http/adaptive-batcher.js';
import { isMainThread, yieldToEventLoop } from '../platform/environment.js';
import { splitIntoSafeWrites } from '../pouchdb/attachment-storage.js';
import type { PouchInstance } from '../pouchdb/internals.js';
import type { BulkDocsResult, Doc } from '../protocol/types.js';
import type { TransferSettings, WriteFunction } from './transfer.js';

/**
 * The limits of a local write on a page's main thread, in documents. About a third of its duration
 * is one task, and people notice a task that takes more than 50 ms. Smaller writes are slower,
 * because each one makes every live changes feed query the database.
 */
const MAIN_THREAD_LIMITS: BatchLimits = {
  maxItems: Infinity,
  initialSize: 100,
  minSize: 25,
  maxSize: 250,
  targetDurationMs: 150,
  maxConcurrency: 1,
};

/** In Node and in workers, one large write is faster than many small ones. */
const BACKGROUND_LIMITS: BatchLimits = {
  maxItems: Infinity,
  initialSize: Infinity,
  minSize: 1,
  maxSize: Infinity,
  targetDurationMs: Infinity,
  maxConcurrency: 1,
};

export function createPouchWrite(
  pouch: PouchInstance,
  bulkDocs: (docs: Doc[]) => Promise<BulkDocsResult[]>,
  { stats, log }: TransferSettings,
): WriteFunction {
  const limits = isMainThread ? MAIN_THREAD_LIMITS : BACKGROUND_LIMITS;
  const batcher = new AdaptiveBatcher({ limits, server: undefined, stats, log });
  return async (tally, { signal, restoreAttachments }) => {
    const writeGroup = (docs: Doc[]) =>
      bulkDocs(docs).catch(async (error: unknown) => {
        // 412 is `missing_stub`: a stored leaf whose data is lost would become the winner.
        if (!hasStatus(error, 412) || !(await restoreAttachments?.(docs))) throw error;
        return bulkDocs(docs);
      });
    const send = async (docs: Doc[]) => {
      await yieldToEventLoop();
      const results: BulkDocsResult[][] = [];
      for (const group of splitIntoSafeWrites(pouch, docs)) results.push(await writeGroup(group));
      tally.recordResponse(docs, results.flat());
    };
    const items = tally.unresolvedDocs;
    const { failedItems, fatalError } = await batcher.run({ items, sizeOf: () => 1, send, signal });
    for (const { item, error } of failedItems) tally.recordFailure(item, error);
    return fatalError;
  };
}
