// What the stages of a pipeline have in common.
import type { DownloadContext } from '../databases/common/downloader.js';
import type { TransferSettings } from '../databases/common/write.js';
import type { Source } from '../databases/source.js';
import type { Target } from '../databases/target.js';
import type { HookList } from './hooks.js';

/** One direction of a replication, between two opened databases. */
export interface TransferContext extends DownloadContext, TransferSettings {
  source: Source;
  target: Target;
  /** Those of the current attempt. What outlives an attempt must not keep them. */
  hooks: HookList;
  /** Batches have PouchDB's size, and each one starts after the checkpoint of the previous one. */
  hasBuiltinLimits?: boolean;
}
