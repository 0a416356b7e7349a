// What the stages of a pipeline have in common.
import type { DownloadContext } from '../databases/common/downloader.ts';
import type { TransferSettings } from '../databases/common/write.ts';
import type { Source } from '../databases/source.ts';
import type { Target } from '../databases/target.ts';
import type { HookList } from './hooks.ts';

/** One direction of a replication, between two opened databases. */
export interface TransferContext extends DownloadContext, TransferSettings {
  source: Source;
  target: Target;
  /** Those of the current attempt. What outlives an attempt must not keep them. */
  hooks: HookList;
  /** Batches have PouchDB's size, and each one starts after the checkpoint of the previous one. */
  hasBuiltinLimits?: boolean;
}
