// A database that is reached through the public methods of its handle alone: one of this
// process, or one of an adapter that is not known here.
import { guardLevelChanges } from '../pouchdb/level-changes.js';
import { callLocal, MAX_IDLE_LOCAL_DOC_MS, queueWrite } from '../pouchdb/idb-recovery.js';
import { isShared } from '../pouchdb/multi-tab.js';
import { unwrap, wrapped } from '../pouchdb/wrappers.js';

export class Local {
  /** @param {any} handle */
  constructor(handle) {
    guardLevelChanges(handle);
    this.handle = handle;
    /** @type {false} */
    this.isRemote = false;
    /** Each tab counts sequences by itself, see tabs.js. */
    this.countsAlone = handle.adapter === 'indexeddb';
  }

  /**
   * How much of the feed up to there is final: nothing is written there any more.
   * @param {any} seq
   * @returns {Promise<any>} nothing while another tab may write anywhere
   */
  async final(seq) {
    if (!this.countsAlone) return seq;
    if (await isShared(this.handle.name)) return undefined;
    return Math.min(seq, (await this.info()).update_seq);
  }

  id() {
    return callLocal(this.handle, () => this.handle.id());
  }

  info() {
    return callLocal(this.handle, () => this.handle.info());
  }

  /** One page of the feed. It has no idle limit, because a filter may read for a long time. @param {any} options */
  changes(options) {
    return callLocal(this.handle, () => this.handle.changes(options), Infinity);
  }

  /** @param {string} id of a `_local` document */
  getLocal(id) {
    return callLocal(this.handle, () => this.handle.get(id), MAX_IDLE_LOCAL_DOC_MS);
  }

  /** @param {any} doc a `_local` document */
  putLocal(doc) {
    return queueWrite(this.handle, () =>
      callLocal(this.handle, () => this.handle.put(doc), MAX_IDLE_LOCAL_DOC_MS),
    );
  }

  /** The method without what is wrapped around it. @param {string} name @returns {(...args: any[]) => Promise<any>} */
  own(name) {
    const { method } = unwrap(this.handle, name);
    const call = (/** @type {any[]} */ args) =>
      callLocal(this.handle, () => method.apply(this.handle, args));
    return (...args) =>
      name === 'bulkDocs' ? queueWrite(this.handle, () => call(args)) : call(args);
  }

  /** `own` with what is wrapped around the method. @param {string} name @param {(...args: any[]) => any} own @returns {(...args: any[]) => any} */
  through(name, own) {
    return wrapped(this.handle, name, own);
  }

  /** The method is PouchDB's own, wrapped or not. @param {string} name */
  isUnmodified(name) {
    return inherited(this.handle, name, unwrap(this.handle, name).method);
  }

  renew() {}

  close() {}
}

/**
 * What `get` with `open_revs` answers, or `bulkGet`. PouchDB says `missing` of whatever it
 * failed to read there. Only a 404 for the revision alone tells that it is gone.
 * @param {any} handle of a database of this process
 * @param {string} id
 * @param {any[]} found
 */
export function confirmed(handle, id, found) {
  return Promise.all(
    found.map(async (item) => {
      if (!item.missing) return item;
      try {
        return { ok: await handle.get(id, { rev: item.missing, revs: true }) };
      } catch (/** @type {any} */ error) {
        if (error.status !== 404) throw error;
        return item;
      }
    }),
  );
}

/**
 * Whether a method is that of PouchDB's base class. PouchDB 8 and later bind theirs, as does pouchdb-wrappers.
 * A bound function hides its source, so it can only be recognised by its name and number of parameters.
 * @param {any} handle @param {string} name @param {any} method
 */
export function inherited(handle, name, method) {
  const prototypeMethod = Object.getPrototypeOf(handle)[name];
  if (method === prototypeMethod) return true;
  if (typeof method !== 'function' || !method.name.startsWith('bound ')) return false;
  // Methods that are not on the prototype come from `adapterFun()` in pouchdb-utils.
  const expected = prototypeMethod ?? { name: '', length: 0 };
  const unboundName = method.name.replace(/^(bound )+/, '');
  return unboundName === expected.name && method.length === expected.length;
}
