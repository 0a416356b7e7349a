// What a database on a server has on either route, and a local one lacks.
import type { Liveness } from '../http/liveness.js';
import { withRetries } from '../http/retry.js';
import type { PageParams } from '../protocol/changes.js';
import { purgeCountOf } from '../protocol/database-info.js';
import { RevisionSet } from '../protocol/revision-set.js';
import { docsToLeaves, missingRevisionsOf, toRevsDiffRequest } from '../protocol/revisions.js';
import type { DatabaseInfo, Doc, NewDoc, RevisionRef } from '../protocol/types.js';
import { Database, type DatabaseRetryOptions } from './database.js';

export abstract class RemoteDatabase extends Database {
  readonly isRemote = true;
  abstract override readonly liveness: Liveness;
  #quorumMissCount = 0;
  #initialPurgeCount: number | undefined;
  #latestPurgeCount: number | undefined;

  /** The number of responses with status 202. See server-checks.ts. */
  get quorumMissCount(): number {
    return this.#quorumMissCount;
  }

  protected recordStatus(status: number): void {
    if (status === 202) this.#quorumMissCount += 1;
  }

  /** The number of failed requests, during any of which the server may have been restored. */
  get failureCount(): number {
    return this.liveness.failureCount;
  }

  /** Runs a request by the rule of http/retry.ts. */
  withRetries<T>(
    request: (isRetry: boolean) => Promise<T>,
    options: DatabaseRetryOptions,
  ): Promise<T> {
    return withRetries(request, { ...options, log: this.log, liveness: this.liveness });
  }

  /** Whether a server may have purged a revision. True until {@link info} has shown no purge. */
  get mayHavePurges(): boolean {
    return this.#latestPurgeCount !== 0;
  }

  /** The number of purges in the first result of {@link info}, or `Infinity` before there is one. */
  get initialPurgeCount(): number {
    return this.#initialPurgeCount ?? Infinity;
  }

  /** The number of purges in the latest result of {@link info}, or 0 before there is one. */
  get purgeCount(): number {
    return this.#latestPurgeCount ?? 0;
  }

  protected recordPurgeCount(info: DatabaseInfo): void {
    this.#latestPurgeCount = purgeCountOf(info);
    this.#initialPurgeCount ??= this.#latestPurgeCount;
  }

  /** Returns which of these documents the app's own `bulkDocs` has accepted, but not written. */
  async findDropped(docs: Doc[]): Promise<RevisionSet> {
    if (docs.length === 0 || this.isUnmodified('bulkDocs')) return new RevisionSet();
    const diff = await this.revsDiff(toRevsDiffRequest(docsToLeaves(docs)));
    return new RevisionSet(missingRevisionsOf(diff));
  }

  /**
   * Requests rows with all leaves, without a filter or retries. The result is not validated.
   *
   * @param operation - What the request is for. Used in error messages.
   */
  abstract readFeedPage(page: PageParams, operation: string, signal: AbortSignal): Promise<unknown>;

  /**
   * Requests a few revisions or their descendants, without retries. The result is that of `bulkGet`,
   * and is not validated. Only for CouchDB: see server-checks.ts.
   *
   * @param operation - What the request is for. Used in error messages.
   */
  abstract readFromAllReplicas(revisions: RevisionRef[], operation: string): Promise<unknown>;

  /** False if that is unknown. It may take a request. Never rejects. */
  abstract isCouchDB(): Promise<boolean>;

  /** Writes documents only to see the status of the response. Does nothing if that is hidden. */
  abstract probeQuorum(docs: NewDoc[]): Promise<void>;
}

export function isRemote<T extends Database>(database: T): database is T & RemoteDatabase {
  return database.isRemote;
}
