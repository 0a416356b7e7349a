// A local database and a server, which is what most replications connect.
import { type Database, isRemote, type RemoteDatabase } from '../databases/database.ts';
import { cacheServer } from '../databases/local/known-servers.ts';
import type { LocalDatabase } from '../databases/local/local-database.ts';
import { isLocal, serverOf } from '../databases/open.ts';

export interface ServerId {
  id: string;
  /** If false, the local database may still have the ID of an earlier server at this URL. */
  isStored: boolean;
}

export class ServerPair {
  readonly local: LocalDatabase;
  #remote: RemoteDatabase;
  #serverId: Promise<ServerId> | undefined;

  constructor(local: LocalDatabase, remote: RemoteDatabase) {
    this.local = local;
    this.#remote = remote;
  }

  /** Returns `undefined` unless exactly one of the two databases is remote. */
  static between(first: Database, second: Database): ServerPair | undefined {
    const [local, remote] = first.isRemote ? [second, first] : [first, second];
    return isLocal(local) && isRemote(remote) ? new ServerPair(local, remote) : undefined;
  }

  /** The server, on the route that the next attempt takes. */
  get remote(): RemoteDatabase {
    return this.#remote;
  }

  changeRoute(remote: RemoteDatabase): void {
    this.#remote = remote;
  }

  /** Returns the server's ID, and stores it for later sessions. The first call takes a request. */
  identify(): Promise<ServerId> {
    this.#serverId ??= this.#readAndStoreId().catch((error: unknown) => {
      this.#serverId = undefined;
      throw error;
    });
    return this.#serverId;
  }

  /** Call this after a failure, during which the server may have been replaced. */
  forgetId(): void {
    this.#serverId = undefined;
  }

  async #readAndStoreId(): Promise<ServerId> {
    const { local, remote } = this;
    const id = await remote.id();
    const server = serverOf(remote);
    const isCouch = (await server?.isCouchDB()) ?? false;
    const usesPassword = server?.usesPassword ?? false;
    try {
      const storedId = await cacheServer(local, remote.pouch, { id, isCouch, usesPassword });
      return { id: storedId, isStored: true };
    } catch (error) {
      // A full disk must not stop a push.
      local.log.warn("Storing the server's ID failed", error);
      return { id, isStored: false };
    }
  }
}
