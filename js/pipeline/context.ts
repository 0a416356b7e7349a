// What the stages of a pipeline have in common.
import type { TransferSettings } from '../databases/common/transfer.js';
import type { FetcherContext } from '../databases/common/downloader.js';

/** One direction of a replication, on one route. */
export interface TransferContext extends FetcherContext, TransferSettings {
  /** Batches have PouchDB's size, and each one starts after the checkpoint of the previous one. */
  hasBuiltinLimits?: boolean;
}
