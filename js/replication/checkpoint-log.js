// The checkpoint document of one database, in the format of pouchdb-checkpointer.
import { remoteIdentity } from '../util/url.js';
import { WentBack } from '../errors.js';
import { withRetries } from '../http/retry.js';

/** Sessions in a document's history, as in PouchDB. */
const MAX_HISTORY = 5;
/** A response this recent is not requested again before a write. */
export const FRESH_MS = 500;
/** Another tab may write the same document. */
const MAX_CONFLICTS = 5;

/**
 * @typedef {import('../database/database.js').Database} Database
 *
 * @typedef {object} Entry of a document's history
 * @property {string} session_id
 * @property {any} last_seq
 * @property {number} [writes_ahead] the plugin's addition: counts up while documents are written and `last_seq` cannot advance
 */

/** A database has lost writes: it was restored from a backup, or deleted and created again. */
export class RollbackError extends WentBack {
  /** @param {Database} database */
  constructor(database) {
    super(
      `${remoteIdentity(database.handle)} has lost earlier writes. Was it restored, or deleted and created again?`,
    );
    /** @readonly */
    this.database = database;
  }
}

export class CheckpointLog {
  #db;
  #id;
  #session;
  #signal;
  /** The document as it was first read, or last written. @type {any} */
  #last;
  #readAt = -Infinity;
  #keepsHistory = false;

  /** @param {Database} db @param {string} id @param {string} session @param {AbortSignal} signal ends retries */
  constructor(db, id, session, signal) {
    this.#db = db;
    this.#id = id;
    this.#session = session;
    this.#signal = signal;
  }

  get db() {
    return this.#db;
  }

  get last() {
    return this.#last;
  }

  /** Whether a read returns the last write. Behind a cache it does not. */
  readsOwnWrite() {
    return this.#get().then(
      (found) => !this.isBehind(found),
      () => false,
    );
  }

  /** Reads the starting point. A write before this call, for the option `since`, discards the history. */
  async read() {
    this.#last = await this.reread();
    this.#readAt = performance.now();
    this.#keepsHistory = true;
    return this.#last;
  }

  /** The stored document, or undefined. Leaves `last` as it is. */
  reread() {
    return this.#retry('get', () => this.#get());
  }

  /**
   * CouchDB accepts any `_rev` for a `_local` document, so each try reads the document first.
   * @param {Omit<Entry, 'session_id'>} position
   * @param {(found: any, isRetry: boolean) => Promise<void> | void} check throws to prevent the write
   * @param {import('../http/retry.js').RetryOptions} [options]
   * @returns {Promise<boolean>} false if nothing was written because every try ended in a conflict
   */
  async write(position, check, options) {
    const entry = { ...position, session_id: this.#session };
    for (let conflicts = 0; conflicts < MAX_CONFLICTS; conflicts++) {
      try {
        await this.#retry(
          'put',
          async (isRetry) => {
            const found = await this.#current();
            await check(found, isRetry);
            await this.#put(found, entry);
          },
          options,
        );
        return true;
      } catch (/** @type {any} */ error) {
        if (error.status !== 409) throw error;
      }
    }
    return false;
  }

  /**
   * Whether the stored document lacks the last known entry, without having passed it.
   * @param {any} found undefined if there is none
   */
  isBehind(found) {
    if (!found) return this.#last !== undefined;
    const [expected] = entriesOf(this.#last);
    if (!expected) return false;
    const stored = entriesOf(found).find(({ session_id }) => session_id === expected.session_id);
    if (stored && !isEarlier(stored, expected)) return false;
    return Boolean(expected.writes_ahead) || isEarlier(found, expected);
  }

  /** Whether another replication with the same id wrote this after the last known state. @param {any} found */
  isConcurrent(found) {
    const [newest] = entriesOf(found);
    const known = entriesOf(this.#last).find(({ session_id }) => session_id === newest?.session_id);
    return known !== undefined && isEarlier(known, newest);
  }

  async #current() {
    // A document that did not exist cannot be rolled back.
    const maxAgeMs = this.#last ? FRESH_MS : Infinity;
    // After a replication has ended, the app may delete the database and create it again.
    const isFresh = performance.now() - this.#readAt < maxAgeMs && !this.#signal.aborted;
    this.#readAt = -Infinity;
    return isFresh ? this.#last : this.#get();
  }

  async #get() {
    try {
      return await this.#db.getLocal(this.#id);
    } catch (/** @type {any} */ error) {
      if (error.status === 404) return undefined;
      throw error;
    }
  }

  /** @param {any} found @param {Entry} entry */
  async #put(found, entry) {
    /** @type {Entry[]} */
    const earlier = this.#keepsHistory ? (found?.history ?? []) : [];
    const history = [
      entry,
      ...earlier.filter(({ session_id }) => session_id !== this.#session),
    ].slice(0, MAX_HISTORY);
    const doc = {
      ...found,
      _id: this.#id,
      session_id: this.#session,
      history,
      replicator: 'pouchdb',
      version: 1,
      last_seq: entry.last_seq,
    };
    await this.#db.putLocal(doc);
    this.#last = doc;
  }

  /**
   * The error of a method that the app replaced is passed on at once, as in PouchDB.
   * @template T @param {string} method @param {(isRetry: boolean) => Promise<T>} request
   * @param {import('../http/retry.js').RetryOptions} [options]
   */
  #retry(method, request, options) {
    return this.#db.isRemote && this.#db.isUnmodified(method)
      ? withRetries(request, this.#signal, options)
      : request(false);
  }
}

/** @param {any} doc a checkpoint document, or undefined @returns {Entry[]} one for each session, newest first */
export function entriesOf(doc) {
  if (!doc?.session_id) return [];
  const { session_id, last_seq } = doc;
  /** @type {Entry[]} */
  const history = doc.history ?? [];
  const newest = {
    ...history.find((entry) => entry.session_id === session_id),
    session_id,
    last_seq,
  };
  return [newest, ...history.filter((entry) => entry.session_id !== session_id)];
}

/** Compares the numeric prefix of sequences. @param {Omit<Entry, 'session_id'>} a @param {Omit<Entry, 'session_id'>} b */
export function isEarlier(a, b) {
  if (a.last_seq === b.last_seq) return (a.writes_ahead ?? 0) < (b.writes_ahead ?? 0);
  return parseInt(a.last_seq, 10) < parseInt(b.last_seq, 10);
}
