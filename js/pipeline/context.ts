// What the stages of a pipeline have in common.
import type { HookList } from './hooks.js';
import type { TransferSettings } from '../databases/common/transfer.js';
import type { Database, DownloadContext } from '../databases/database.js';

/** One direction of a replication, between two opened databases. */
export interface TransferContext extends DownloadContext, TransferSettings {
  source: Database;
  /** Those of the current attempt. What outlives an attempt must not keep them. */
  hooks: HookList;
  /** Batches have PouchDB's size, and each one starts after the checkpoint of the previous one. */
  hasBuiltinLimits?: boolean;
}
