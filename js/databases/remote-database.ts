// What a server has on either route, for the checks whether it has lost revisions
// (server-checks.ts), or lacks a quorum.
import type { Liveness } from '../http/liveness.js';
import type { PageParams } from '../protocol/changes.js';
import type {
  DatabaseInfo,
  NewDoc,
  RevisionRef,
  RevsDiff,
  RevsDiffRequest,
} from '../protocol/types.js';
import type { Database, DatabaseRetryOptions } from './database.js';

export interface RemoteDatabase extends Database {
  readonly liveness: Liveness;
  /** The number of failed requests, during any of which the server may have been restored. */
  readonly failureCount: number;
  /** The number of responses with status 202. */
  readonly quorumMissCount: number;
  /** Whether the server may have purged a revision. True until {@link info} has shown no purge. */
  readonly mayHavePurges: boolean;
  /** The number of purges in the first result of {@link info}, or `Infinity` before there is one. */
  readonly initialPurgeCount: number;
  /** The number of purges in the latest result of {@link info}, or 0 before there is one. */
  readonly purgeCount: number;

  /** Runs a request by the rule of http/retry.ts. */
  withRetries<T>(
    request: (isRetry: boolean) => Promise<T>,
    options: DatabaseRetryOptions,
  ): Promise<T>;

  /** False if that is unknown. It may take a request. Never rejects. */
  isCouchDB(): Promise<boolean>;

  info(): Promise<DatabaseInfo>;

  /** Like {@link info}, but may give up and return `undefined`. */
  optionalInfo(): Promise<DatabaseInfo | undefined>;

  /** Makes the next {@link info} call ask the server. */
  forgetInfo?(): void;

  /** Compares revisions with one request, without retries. */
  revsDiff(request: RevsDiffRequest): Promise<RevsDiff>;

  /**
   * Requests rows with all leaves, without a filter or retries. The result is not validated.
   *
   * @param operation - What the request is for. Used in error messages.
   */
  readFeedPage(page: PageParams, operation: string, signal: AbortSignal): Promise<unknown>;

  /**
   * Requests a few revisions or their descendants, without retries. The result is that of `bulkGet`,
   * and is not validated. Only for CouchDB: see server-checks.ts.
   *
   * @param operation - What the request is for. Used in error messages.
   */
  readFromAllReplicas(revisions: RevisionRef[], operation: string): Promise<unknown>;

  /** Writes documents only to see the status of the response. Does nothing if that is hidden. */
  probeQuorum(docs: NewDoc[]): Promise<void>;
}

export function isRemote<T extends Database>(database: T): database is T & RemoteDatabase {
  return database.isRemote;
}
