// Translates PouchDB's `batch_size` and `batches_limit`, with which apps limit its memory use. Its
// replicator stops reading the feed while `batches_limit` batches are waiting (`getChanges` in
// pouchdb-replication).
import { BUILTIN_BATCH_SIZE } from '../core/options.ts';
import type { ReplicateOptions } from '../pouchdb-internals/members.ts';
import type { TransferContext } from './context.ts';

/** Limit on changes that are read but not yet taken. It is one full page of a server's feed. */
const MAX_QUEUED_CHANGES = 4_000;

/** The default `batches_limit` of PouchDB's built-in replicator. */
const BUILTIN_BATCHES_LIMIT = 10;

/** Returns the number of changes in a batch, or `undefined` if the plugin may choose it. */
export function batchSizeOf({ options, hasBuiltinLimits }: TransferContext): number | undefined {
  return requestedBatchSize(options) ?? (hasBuiltinLimits ? BUILTIN_BATCH_SIZE : undefined);
}

/** Returns the number of changes in a batch if the app's options determine it. */
export function requestedBatchSize(options: ReplicateOptions): number | undefined {
  const { batch_size: batchSize, batches_limit: batchesLimit = BUILTIN_BATCHES_LIMIT } = options;
  if (batchSize !== undefined) return batchSize;
  // A batch of the plugin's own size would be larger than all that the app allows.
  return batchesLimit < BUILTIN_BATCHES_LIMIT ? BUILTIN_BATCH_SIZE : undefined;
}

/** Each write to a server is a round trip, and with `batch_size` apps expect whole batches. */
export function writesWholeBatches(context: TransferContext): boolean {
  return context.target.isRemote || batchSizeOf(context) !== undefined;
}

/** Returns how many changes may wait behind the current batch. Their documents are prefetched. */
export function maxQueuedChangesOf(options: ReplicateOptions): number {
  const { batch_size: batchSize, batches_limit: batchesLimit } = options;
  if (batchSize === undefined && batchesLimit === undefined) return MAX_QUEUED_CHANGES;
  const changeCount = (batchSize ?? BUILTIN_BATCH_SIZE) * (batchesLimit ?? BUILTIN_BATCHES_LIMIT);
  return Math.min(changeCount, MAX_QUEUED_CHANGES);
}
