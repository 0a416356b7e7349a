// What the stages of a pipeline have in common.
import type { TransferSettings } from '../routes/transfer.js';
import type { FetcherContext } from '../routes/download/types.js';

/** One direction of a replication, on one route. */
export interface TransferContext extends FetcherContext, TransferSettings {
  /** Batches have PouchDB's size, and each one starts after the checkpoint of the previous one. */
  hasBuiltinLimits?: boolean;
}
