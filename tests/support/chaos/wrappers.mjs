// Code of an app that wraps PouchDB, as an encrypting plugin does. It leaves the documents as they
// are, and only records which ones it has seen, so that a bypassed wrapper can be detected.

import transformPouch from 'transform-pouch';

/** The ways to wrap. */
export const WRAPPER_KINDS = ['remoteTransform', 'localTransform', 'adapter', 'localProxy'];

/** The wrapper of all apps on one device. */
export class Wrapper {
  #kind;
  /** @type {Set<string>} */
  #uploadedIds = new Set();
  /** @type {Set<string>} */
  #downloadedIds = new Set();

  /** @param {string} kind One of `WRAPPER_KINDS`. */
  constructor(kind) {
    this.#kind = kind;
  }

  /** Whether the plugin would bypass this wrapper if it sent its own requests. */
  get needsPlainRoute() {
    return this.#kind === 'adapter';
  }

  /** Whether the app has to open the remote database itself, in order to wrap it. */
  get needsRemoteInstance() {
    return this.#kind === 'remoteTransform';
  }

  /**
   * @param {'push' | 'pull'} direction
   * @param {string} id
   */
  hasSeen(direction, id) {
    const ids = direction === 'push' ? this.#uploadedIds : this.#downloadedIds;
    return ids.has(id);
  }

  /** @param {any} PouchDB The constructor, after the plugin was installed. */
  wrapConstructor(PouchDB) {
    if (this.#kind !== 'adapter') return;
    const { http: adapter } = PouchDB.adapters;
    const withRecording = (send) => (url, init) => {
      this.#recordRequest(url, init);
      return send(url, init);
    };
    function WrappedAdapter(options, callback) {
      const fetch = withRecording(options.fetch ?? PouchDB.fetch);
      adapter.call(this, { ...options, fetch }, callback);
    }
    PouchDB.adapters.http = Object.assign(WrappedAdapter, { valid: () => true });
  }

  /** @param {any} db */
  wrapLocal(db) {
    if (this.#kind === 'localTransform') transform(db, this.#downloadedIds, this.#uploadedIds);
    if (this.#kind !== 'localProxy') return;
    db.bulkGet = recordCalls(db.bulkGet, this.#uploadedIds);
    db.bulkDocs = recordCalls(db.bulkDocs, this.#downloadedIds);
  }

  /** @param {any} db */
  wrapRemote(db) {
    if (this.#kind === 'remoteTransform') transform(db, this.#uploadedIds, this.#downloadedIds);
  }

  /**
   * @param {string} url
   * @param {any} init
   */
  #recordRequest(url, { body }) {
    const ids = url.includes('/_bulk_docs') ? this.#uploadedIds : this.#downloadedIds;
    const docs = typeof body === 'string' ? (JSON.parse(body).docs ?? []) : [];
    for (const doc of docs) ids.add(doc._id ?? doc.id);
    if (url.includes('open_revs')) {
      const path = url.split('?')[0];
      ids.add(decodeURIComponent(/\/notes(?:-1)?\/(.*)/.exec(path)[1]));
    }
  }
}

/**
 * Uses the handlers of transform-pouch. It does not pass plain tombstones to a transform, so those
 * are recorded by two more handlers.
 *
 * @param {any} db
 * @param {Set<string>} writtenIds
 * @param {Set<string>} readIds
 */
function transform(db, writtenIds, readIds) {
  transformPouch.transform.call(db, { incoming: async (doc) => doc, outgoing: async (doc) => doc });
  db._handlers.bulkDocs.push(recordCalls((next, ...args) => next(...args), writtenIds));
  db._handlers.bulkGet.push(recordCalls((next, ...args) => next(...args), readIds));
}

/**
 * Returns a proxy that records the `docs` in the arguments of `bulkDocs` or `bulkGet`.
 *
 * @param {Function} method
 * @param {Set<string>} ids
 */
function recordCalls(method, ids) {
  return new Proxy(method, {
    apply(target, db, args) {
      for (const doc of args.find((argument) => argument?.docs)?.docs ?? []) {
        ids.add(doc._id ?? doc.id);
      }
      return target.apply(db, args);
    },
  });
}
