// What a server has on either route, besides its roles.
import type { Liveness } from '../http/liveness.ts';
import type { DatabaseInfo, NewDoc, RevsDiff, RevsDiffRequest } from '../protocol/types.ts';
import type { Database } from './database.ts';

export interface RemoteDatabase extends Database {
  readonly liveness: Liveness;
  /** The number of responses with status 202. */
  readonly quorumMissCount: number;

  /** False if that is unknown. It may take a request. Never rejects. */
  isCouchDB(): Promise<boolean>;

  info(): Promise<DatabaseInfo>;

  /** Like {@link info}, but may give up and return `undefined`. */
  optionalInfo(): Promise<DatabaseInfo | undefined>;

  /** Makes the next {@link info} call ask the server. */
  forgetInfo?(): void;

  /** Compares revisions with one request, which is not repeated. */
  revsDiff(request: RevsDiffRequest): Promise<RevsDiff>;

  /** Writes documents only to see the status of the response. Does nothing if that is hidden. */
  probeQuorum(docs: NewDoc[]): Promise<void>;
}

export function isRemote<T extends Database>(database: T): database is T & RemoteDatabase {
  return database.isRemote;
}
