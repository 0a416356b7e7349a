// What the diffs and the writes of a database have in common.
import type { Bytes } from '../../platform/binary.js';
import type { Log } from '../../core/log.js';
import type { StatsCollector } from '../../core/stats.js';
import type { ReplicateOptions } from '../../pouchdb-internals/members.js';
import type { Doc, RevisionRef, BulkDocsResult } from '../../protocol/types.js';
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

/** One `_bulk_docs` request of the planned route. */
export interface UploadRequest {
  docs: Doc[];
  /** The JSON as consecutive parts, or bytes in the encoding that `headers` name. */
  body: string[] | Bytes;
  headers?: Record<string, string>;
  signal: AbortSignal;
  /** Makes the whole upload fail with an error that is not worth a retry. */
  abandon: (error: unknown) => void;
}

/** Sends a request once, and returns the results of the rejected documents. */
export type SendUpload = (request: UploadRequest) => Promise<BulkDocsResult[]>;

export interface WriteRequest {
  docs: Doc[];
  /** See `TallyOptions`. */
  deletionIds?: ReadonlySet<string>;
  signal: AbortSignal;
  /** Returns what sends the requests of the planned route, in place of `send`. */
  wrapUpload?: (send: SendUpload) => SendUpload;
  /** Start no request while other documents are being uploaded. */
  isLowPriority?: boolean;
  /** Downloads the attachment data that the target has lost, and returns whether there was any. */
  restoreAttachments?: (docs: Doc[]) => Promise<boolean>;
  /** Reads a revision from the source, with stubs. Returns `undefined` if its content is unknown. */
  readAncestor?: (revision: RevisionRef) => Promise<Doc | undefined>;
}

/** Writes the unsent documents of a tally. Rejects if that ends early. */
export type WriteFunction = (tally: WriteTally, request: WriteRequest) => Promise<void>;
