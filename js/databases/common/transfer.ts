// What the diffs and the writes of a database have in common.
import type { Log } from '../../core/log.js';
import type { StatsCollector } from '../../core/stats.js';
import type { ReplicateOptions } from '../../pouchdb-internals/members.js';
import type { Doc, RevisionRef } from '../../protocol/types.js';
import type { Options } from '../../public-types.js';
import type { WriteTally } from './write-tally.js';

/** The settings of one direction of a replication. */
export interface TransferSettings {
  /** The app's options. `batch_size` and `batches_limit` are positive integers, if set. */
  options: ReplicateOptions;
  pluginOptions: Options;
  stats: StatsCollector;
  log: Log;
}

export interface WriteRequest {
  docs: Doc[];
  /** See `TallyOptions`. */
  deletionIds?: ReadonlySet<string>;
  signal: AbortSignal;
  /** Start no request while other documents are being uploaded. */
  isLowPriority?: boolean;
  /** Downloads the attachment data that the target has lost, and returns whether there was any. */
  restoreAttachments?: (docs: Doc[]) => Promise<boolean>;
  /** Reads a revision from the source, with stubs. Returns `undefined` if its content is unknown. */
  readAncestor?: (revision: RevisionRef) => Promise<Doc | undefined>;
}

/** Writes the unsent documents of a tally. Rejects if that ends early. */
export type WriteFunction = (tally: WriteTally, request: WriteRequest) => Promise<void>;
