// The sync of one account. This file has all calls to the plugin.
import PouchDB from 'pouchdb-browser';
import fastSync, { pendingUploads } from 'pouchdb-fast-sync';
import { checkAccess, openRemote } from './server.js';

PouchDB.plugin(fastSync);

/**
 * How many of the most recently changed documents a new device fetches first. It is several times
 * the notes that fit into the window, because files count too, and shards make the order approximate.
 */
const FIRST_DOC_COUNT = 200;

/** Emits `status` when its `status` changes, and `refusals` when its `refusals` do. */
export class Sync extends EventTarget {
  /** @type {Partial<import('pouchdb-fast-sync').Status>} */
  status = { state: 'stopped' };

  /** @type {Map<string, string>} Why the server has not accepted a document, by its ID. */
  refusals = new Map();

  #db;
  #account;
  #password;
  #replication;

  /** @param {import('./server.js').Account} account */
  constructor(db, account) {
    super();
    this.#db = db;
    this.#account = account;
  }

  /** The password is only kept in memory, and until the server rejects it. */
  get needsPassword() {
    return this.#password === undefined;
  }

  /** Starts the sync. If it is waiting for its next try, this ends the wait. */
  start(password = this.#password) {
    this.stop();
    this.#password = password;
    const replication = this.#db.sync(openRemote(this.#account, password), {
      live: true,
      retry: true,
      fastSync: { first: { limit: FIRST_DOC_COUNT }, filesLast: true },
    });
    this.#replication = replication;
    replication.on('status', (status) => this.#setStatus(status));
    replication.on('denied', ({ doc }) => this.#setRefusal(doc.id, 'denied by the server'));
    replication.on('change', ({ direction, change }) => {
      if (direction === 'push') for (const { _id } of change.docs) this.#setRefusal(_id, undefined);
    });
    replication.catch((error) => {
      if (replication !== this.#replication) return;
      // Repeating a wrong password can lock the account.
      if (error.status === 401 || error.status === 403) this.#password = undefined;
      this.#setStatus({ state: 'error', error });
    });
    this.#setStatus({ state: 'connecting' });
  }

  stop() {
    this.#replication?.removeAllListeners('status');
    this.#replication?.cancel();
  }

  /** Returns the IDs of the documents that are not uploaded. This needs no connection. */
  pendingIds() {
    return this.#replication
      ? this.#replication.fastSync.pendingUploads()
      : pendingUploads(this.#db, this.#account.url);
  }

  /**
   * Compares all documents with the server, uploads what it lacks, and reports what it still lacks.
   *
   * @param {import('pouchdb-fast-sync').SyncVerifyOptions} options
   */
  async repair(options) {
    // `verify()` keeps trying for much longer than a user would wait.
    await checkAccess(this.#account, this.#password);
    // The empty `doc_ids` skips downloads.
    return this.#replication.fastSync.verify({ ...options, repair: true, pull: { doc_ids: [] } });
  }

  #setStatus(status) {
    const { error } = status;
    if (error?.status === 413 && error.id) this.#setRefusal(error.id, 'too large for the server');
    this.status = status;
    this.dispatchEvent(new Event('status'));
  }

  #setRefusal(id, reason) {
    if (this.refusals.get(id) === reason) return;
    if (reason) this.refusals.set(id, reason);
    else this.refusals.delete(id);
    this.dispatchEvent(new Event('refusals'));
  }
}
