// What the stages of a pipeline have in common.
import type { FetcherContext } from '../download/types.js';
import type { BatchLimits } from '../http/adaptive-batcher.js';
import type { ReplicateOptions } from '../pouchdb/internals.js';

/** One direction of a replication. It is the same for all attempts. */
export interface TransferContext extends FetcherContext {
  /** The app's options. `batch_size` and `batches_limit` are positive integers, if set. */
  options: ReplicateOptions;
}

/** The limits of a request to the target, in bytes. */
export const HTTP_LIMITS: BatchLimits = {
  maxItems: 500,
  // Small enough that a slow uplink completes the first request before its timeout.
  initialSize: 600_000,
  minSize: 4_000,
  // nginx rejects bodies above 1 MB by default.
  maxSize: 1_000_000,
  // Long enough to hide a round trip, and short enough that little is lost if a request fails.
  targetDurationMs: 1_000,
  maxConcurrency: 3,
};
