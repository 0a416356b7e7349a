// The database to which a replication writes.
import type { StatsCollector } from '../core/stats.js';
import type { Method } from '../pouchdb-internals/members.js';
import type { DiffFunction } from '../protocol/diff-result.js';
import type { LackingFiles, RevisionRef } from '../protocol/types.js';
import type { CheckpointDatabase } from './checkpoint-database.js';
import type { TransferSettings, WriteFunction, WriteRequest } from './common/write.js';

export interface Target extends CheckpointDatabase {
  /** The app's own `revsDiff` may exclude documents, so it has to see every change. */
  readonly canSkipDiff: boolean;
  /** The shortest wait for a response so far, or 0 before the first one. Absent if not measured. */
  readonly roundTripMs?: number;
  /** Only if the database shows the whole history of its documents, as every local adapter does. */
  readonly revisionTrees?: TargetTrees | undefined;

  /** @param stats - Counts the retries. */
  createDiff(stats?: StatsCollector): DiffFunction;

  /** Keep the function for all attempts, as it may adapt. Call it through {@link wrapBulkDocs}. */
  createWrite(settings: TransferSettings): WriteFunction;

  /** Returns `bulkDocs` for one call, with the app's code around or instead of `implementation`. */
  wrapBulkDocs(implementation: Method<'bulkDocs'>): Method<'bulkDocs'>;

  /** Starts to read the database's information in the background, unless it was requested before. */
  prefetchInfo?(): void;

  /**
   * Returns the documents that `filesLast` defers, because their uploads would have large files.
   *
   * @param request - The data of its attachments is not read yet.
   */
  findLargeUploads?(request: WriteRequest): Promise<LackingFiles[]>;

  /** Gives the app's first query time to return with what was written. */
  waitForFirstQuery?(signal: AbortSignal): Promise<void>;

  /** Makes the next write wait until the app's queries have seen the earlier ones, or have timed out. */
  restartIndexPause?(signal: AbortSignal): void;
}

export interface TargetTrees {
  /** Whether the database has a descendant of the revision. */
  hasDescendant(revision: RevisionRef): Promise<boolean>;
}
