// What the diffs and the writes of a database have in common.
import type { BatchLimits } from '../http/adaptive-batcher.js';
import type { Log } from '../log.js';
import type { ReplicateOptions } from '../pouchdb/internals.js';
import type { Options } from '../public-types.js';
import type { StatsCollector } from '../stats.js';

/** The settings of one direction of a replication. */
export interface TransferSettings {
  /** The app's options. `batch_size` and `batches_limit` are positive integers, if set. */
  options: ReplicateOptions;
  pluginOptions: Options;
  stats: StatsCollector;
  log: Log;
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
