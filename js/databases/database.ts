// What a database has in every role. source.ts, target.ts and checkpoint-database.ts add the roles,
// and remote-database.ts adds what only a server has. open.ts chooses the implementation.
//
// An optional member is absent if a database has no use for it.
import type { Log } from '../core/log.ts';
import type { Liveness } from '../http/liveness.ts';
import type { RequestFailures, RequestKind } from '../http/request-failures.ts';
import type { MethodName } from '../pouchdb-internals/builtin-code.ts';
import type { PouchInstance } from '../pouchdb-internals/members.ts';

export interface RepeatOptions {
  kind: RequestKind;
  /** Is told of each failure. */
  failures?: RequestFailures | undefined;
  /** Prevents further tries. It does not abort a request in flight. */
  signal: AbortSignal;
  /** Treat a proxy's 403 as throttling. Some proxies use it to limit parallel connections. */
  competesWithUploads?: boolean;
}

export interface Database {
  /** The app's instance. */
  readonly pouch: PouchInstance;
  readonly log: Log;
  /** Also true for a remote adapter that is not known to be PouchDB's own. */
  readonly isRemote: boolean;
  /** Absent for a local database. */
  readonly liveness?: Liveness;
  /** Whether callers have to wait for one request before the next, as nothing else limits them. */
  readonly needsSequentialRequests?: boolean;
  /** Why the planned route has to be left, if it has to. Once it is set, it stays set. */
  readonly whyUnusable?: string | undefined;

  /** Returns the same value as PouchDB's `id()`. */
  id(): Promise<string>;

  /** Whether nothing was ever written to the database. False if that cannot be determined. */
  isEmpty(): Promise<boolean>;

  /** Whether the method is PouchDB's own, with or without wrappers. */
  isUnmodified(name: MethodName): boolean;

  /** Runs a request that cannot be split. Only on the planned route is it repeated if it fails. */
  withRepeats<T>(request: () => Promise<T>, options: RepeatOptions): Promise<T>;

  /** @throws if the app has closed its instance, which the plugin's own requests would not notice. */
  assertOpen?(): void;

  /** Checks that the database exists, and creates it if PouchDB would. */
  ensureExists?(): Promise<void>;

  /** Rewrites an error of the plugin's own requests in place, before the app sees it. */
  explainError?(error: unknown): Promise<void>;
}
