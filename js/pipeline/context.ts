// What the stages of a pipeline have in common.
import type { TransferSettings } from '../databases/common/transfer.js';
import type { Database, DownloadContext } from '../databases/database.js';

/** One direction of a replication, between two opened databases. */
export interface TransferContext extends DownloadContext, TransferSettings {
  source: Database;
  /** Batches have PouchDB's size, and each one starts after the checkpoint of the previous one. */
  hasBuiltinLimits?: boolean;
}
