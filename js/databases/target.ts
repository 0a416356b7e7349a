// The database to which a replication writes.
import type { Method } from '../pouchdb-internals/members.ts';
import type { DiffFunction } from '../protocol/diff-result.ts';
import type { Doc, LackingFiles } from '../protocol/types.ts';
import type { CheckpointDatabase } from './checkpoint-database.ts';
import type {
  LookupRequest,
  RequestObservers,
  TransferSettings,
  WriteFunction,
} from './common/write.ts';

export interface Target extends CheckpointDatabase {
  /** The app's own `revsDiff` may exclude documents, so it has to see every change. */
  readonly canSkipDiff: boolean;
  /** The shortest wait for a response so far, or 0 before the first one. Absent if not measured. */
  readonly roundTripMs?: number;

  createDiff(observers?: RequestObservers): DiffFunction;

  /** Keep the function for all attempts, as it may adapt. Call it through {@link wrapBulkDocs}. */
  createWrite(settings: TransferSettings): WriteFunction;

  /** Returns `bulkDocs` for one call, with the app's code around or instead of `implementation`. */
  wrapBulkDocs(implementation: Method<'bulkDocs'>): Method<'bulkDocs'>;

  /**
   * Returns the documents that `filesLast` skips, because their uploads would have large files.
   *
   * @param request - The data of its attachments is not read yet.
   */
  findLargeUploads?(request: LookupRequest): Promise<LackingFiles[]>;

  /** Returns the current state of those of the documents that exist, with attachment stubs. */
  readCurrent?(ids: string[]): Promise<Doc[]>;

  /** Gives the app's first query time to return with what was written. */
  waitForFirstQuery?(signal: AbortSignal): Promise<void>;

  /** Makes the next write wait until the app's queries have seen the earlier ones, or have timed out. */
  restartIndexPause?(signal: AbortSignal): void;
}
