// What every database has, and what every server has on either route. open.ts chooses the class. An
// optional member is absent if a database has no use for it.

import type { Log } from '../core/log.ts';
import type { Liveness } from '../http/liveness.ts';
import type { RequestFailures, RequestKind } from '../http/request-failures.ts';
import type { MethodName } from '../pouchdb-internals/builtin-code.ts';
import type { ArgsOf, Method, PouchInstance } from '../pouchdb-internals/members.ts';
import {
  isBuiltinHttpMethod,
  isBuiltinMethod,
  isWrapped,
  withWrappers,
} from '../pouchdb-internals/wrappers.ts';
import { isEmptyDatabase } from '../protocol/database-info.ts';
import { seqNumber } from '../protocol/sequences.ts';
import type {
  DatabaseInfo,
  Doc,
  NewDoc,
  RevisionRef,
  RevsDiff,
  RevsDiffRequest,
  Seq,
} from '../protocol/types.ts';
import { getProperty } from '../util/guards.ts';

export interface RepeatOptions {
  kind: RequestKind;
  /** Is told of each failure. */
  failures?: RequestFailures | undefined;
  /** Prevents further tries. It does not abort a request in flight. */
  signal: AbortSignal;
  /** See `FailedRequest`. */
  competesWithUploads?: boolean;
}

export abstract class Database {
  /** The app's instance. */
  readonly pouch: PouchInstance;
  readonly log: Log;
  /** Also true for a remote adapter that is not known to be PouchDB's own. */
  abstract readonly isRemote: boolean;
  /** `undefined` for a local database. */
  abstract readonly liveness: Liveness | undefined;

  constructor(pouch: PouchInstance, log: Log) {
    this.pouch = pouch;
    this.log = log;
  }

  /** Returns the same value as PouchDB's `id()`. */
  abstract id(): Promise<string>;
  abstract info(): Promise<DatabaseInfo>;

  /**
   * Compares revisions with one request, which is not repeated.
   *
   * @param signal - Stops a local database between two slices.
   */
  abstract revsDiff(request: RevsDiffRequest, signal?: AbortSignal): Promise<RevsDiff>;

  /**
   * Reads a checkpoint document. As with PouchDB's replicator, the app's wrappers see the call.
   *
   * @throws with status 404 if there is none.
   */
  abstract getCheckpoint(id: string): Promise<Doc>;

  /** @throws with status 409 after a conflict. */
  abstract putCheckpoint(checkpoint: NewDoc): Promise<void>;

  /** Why the planned route has to be left, if it has to. Once it is set, it stays set. */
  get whyUnusable(): string | undefined {
    return undefined;
  }

  /** Whether the app has replaced or wrapped `changes`, and so may hide or transform rows. */
  get hasCustomFeed(): boolean {
    return !this.isUnmodified('changes') || isWrapped(this.pouch, 'changes');
  }

  /** An app that has replaced `put` expects to see a checkpoint for every batch. */
  get needsEveryCheckpoint(): boolean {
    return !this.isUnmodified('put');
  }

  /** Whether the method is PouchDB's own, with or without wrappers. */
  isUnmodified(name: MethodName): boolean {
    return this.isRemote
      ? isBuiltinHttpMethod(this.pouch, name)
      : isBuiltinMethod(this.pouch, name);
  }

  /** Returns the latest sequence. Only that of a local database is exact. */
  async updateSeq(): Promise<number> {
    const info = await this.info();
    return seqNumber(info.update_seq);
  }

  /**
   * Returns the latest sequence up to `seq` before which no further change can appear, or
   * `undefined` while another tab may write at any sequence.
   */
  stableSeq(seq: Seq): Promise<Seq | undefined> {
    return Promise.resolve(seq);
  }

  /** Like {@link info}, but a server may give up and return `undefined`. */
  optionalInfo(): Promise<DatabaseInfo | undefined> {
    return this.info();
  }

  /** Whether nothing was ever written to the database. False if that cannot be determined. */
  async isEmpty(): Promise<boolean> {
    try {
      const info = await this.optionalInfo();
      return info !== undefined && isEmptyDatabase(info);
    } catch (error) {
      this.log.debug('Checking for an empty database failed; assuming that it is not', error);
      return false;
    }
  }

  /** Returns `bulkDocs` for one call, with the app's code around or instead of `implementation`. */
  wrapBulkDocs(implementation: Method<'bulkDocs'>): Method<'bulkDocs'> {
    return withWrappers(this.pouch, 'bulkDocs', implementation, isReplicatedWrite);
  }

  /** Runs a request that cannot be split. Only on the planned route is it repeated if it fails. */
  withRepeats<T>(request: () => Promise<T>, _options: RepeatOptions): Promise<T> {
    return request();
  }

  /** @throws if the app has closed its instance, which the plugin's own requests would not notice. */
  assertOpen?(): void;

  /** @throws {RestartRequiredError} if {@link whyUnusable} is set. */
  assertUsable?(): void;

  /** Checks that the database exists, and creates it if PouchDB would. */
  ensureExists?(): Promise<void>;

  /** Makes the next {@link info} call ask the server. */
  forgetInfo?(): void;

  /** Rewrites an error of the plugin's own requests in place, before the app sees it. */
  explainError?(error: unknown): Promise<void>;

  /** Returns the current state of those of the documents that exist, with attachment stubs. */
  readCurrent?(ids: string[]): Promise<Doc[]>;

  /**
   * Reads a revision with its history and attachment stubs. Absent if that would need a request.
   *
   * @returns `undefined` if that fails, as after a compaction, or if the app's code may transform
   *   what a replication reads.
   */
  readUntransformed?(revision: RevisionRef): Promise<Doc | undefined>;

  /** Aborts the plugin's own requests and forgets their results, because the network has changed. */
  resetConnections?(): void;

  /** Aborts the plugin's own requests. The app's instance stays open. */
  close?(): void;
}

export abstract class RemoteDatabase extends Database {
  readonly isRemote = true;
  abstract override readonly liveness: Liveness;
  #quorumMissCount = 0;

  /** False if that is unknown. It may take a request. Never rejects. */
  abstract isCouchDB(): Promise<boolean>;

  /** Writes documents only to see the status of the response. Does nothing if that is hidden. */
  abstract probeQuorum(docs: NewDoc[]): Promise<void>;

  /** The number of responses with status 202. */
  get quorumMissCount(): number {
    return this.#quorumMissCount;
  }

  override assertOpen(): void {
    // This is the error of PouchDB's methods (`adapterFun` in pouchdb-utils).
    if (this.pouch._closed) throw new Error('database is closed');
  }

  protected recordStatus(status: number): void {
    if (status === 202) this.#quorumMissCount += 1;
  }
}

export function isRemote(database: Database): database is RemoteDatabase {
  return database.isRemote;
}

/** Whether the wrappers have left the call as it was, apart from its documents. */
function isReplicatedWrite(...[request, options]: ArgsOf<'bulkDocs'>): boolean {
  return request.new_edits === false && !getProperty(options, 'new_edits');
}
