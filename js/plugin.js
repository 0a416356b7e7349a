// Puts the plugin in stock's place: the statics, and what the prototype's `replicate` and
// `sync` reach. No core module is touched; only `fastSync: false` runs PouchDB's own loop.
import { engineCode } from './fetcher/load-engine.js';
import { explain } from './status/explain.js';
import { load } from './load-runtime.js';
import { settings } from './options.js';
import { classes, emitterOf } from './replication/emitters.js';
import { Stats } from './stats.js';

/** ms until code that could not be loaded is requested again. */
const AGAIN_MS = 5_000;

/**
 * @param {any} PouchDB
 * @param {import('./options.js').Options} installed
 */
export function install(PouchDB, installed) {
  const stock = PouchDB.replicate?.stock ?? { replicate: PouchDB.replicate, sync: PouchDB.sync };
  if (typeof stock.replicate !== 'function') {
    throw new TypeError(
      'fastSync: this PouchDB has no replication; install pouchdb-replication before the plugin',
    );
  }
  PouchDB.on('created', (/** @type {string} */ name) => {
    if (PouchDB.adapters.indexeddb)
      load()
        .then(({ enter }) => enter(name))
        .catch(() => {});
  });
  const fast = statics(PouchDB, stock, installed);
  // Its code, not yet the engine: the first replication need not wait for that.
  setTimeout(() =>
    Promise.all([load(), typeof WebAssembly === 'object' && engineCode()]).catch(() => {}),
  );
  Object.assign(PouchDB, fast);

  // A child that `PouchDB.defaults()` made before keeps stock's statics. Any
  // other function was put there on purpose.
  /** @param {any} db @param {'replicate' | 'sync'} name */
  const of = (db, name) => {
    const own = db.constructor[name];
    const call = !own || own === stock[name] || own.stock ? fast[name] : own;
    return (/** @type {any[]} */ ...args) => call.apply(db.constructor, args);
  };
  const methods = new WeakMap();
  // Stock's `replicate` getter cannot be redefined, but returns this.
  Object.defineProperty(PouchDB.prototype, 'replicateMethods', {
    configurable: true,
    get() {
      if (!methods.has(this)) {
        methods.set(this, {
          from: (/** @type {any} */ other, /** @type {any[]} */ ...rest) =>
            of(this, 'replicate')(other, this, ...rest),
          to: (/** @type {any} */ other, /** @type {any[]} */ ...rest) =>
            of(this, 'replicate')(this, other, ...rest),
        });
      }
      return methods.get(this);
    },
  });
  /** @this {any} @param {any} other @param {any[]} rest */
  PouchDB.prototype.sync = function (other, ...rest) {
    return of(this, 'sync')(this, other, ...rest);
  };
}

/**
 * `PouchDB.replicate` and `PouchDB.sync`.
 * @param {any} PouchDB
 * @param {any} stock
 * @param {import('./options.js').Options} installed
 */
function statics(PouchDB, stock, installed) {
  const { Replication, Sync } = classes(emitterOf(PouchDB));
  /**
   * @param {any} chosen @param {any[]} databaseArgs the two handles or names that the caller passed
   * @param {any[]} directions @param {any} returned what the caller gets
   */
  const start = (chosen, databaseArgs, directions, returned) => {
    /** @type {import('./status/status-tracker.js').Shown} */
    const shown = {
      now: { state: 'connecting', done: 0, lastSync: null, pendingUploads: null, error: null },
      isObserved: false,
      onObserved() {},
    };
    const observe = () => {
      if (shown.isObserved) return;
      shown.isObserved = true;
      shown.onObserved();
    };
    returned.on('newListener', (/** @type {string} */ event) => {
      if (event === 'status') observe();
    });
    const failed = (/** @type {any} */ error) => {
      const left = directions.filter(({ replication }) => !replication.cancelled);
      // Offline, the rest of the code cannot be loaded either.
      if (left.some(({ options }) => options.retry)) setTimeout(begin, AGAIN_MS);
      else for (const { replication } of left) replication.end('error', error);
    };
    const begin = () => {
      load()
        .then((code) =>
          code.start({
            PouchDB,
            stock: stock.replicate,
            chosen,
            emitter: returned,
            shown,
            databaseArgs,
            directions,
          }),
        )
        .catch(failed);
    };
    begin();
    const [first, second] = directions.map((direction) => direction.stats);
    const value = {
      get status() {
        observe();
        return shown.now;
      },
      pendingUploads: async () => (await load()).pendingOf(directions),
      get stats() {
        return second ? { push: first.all(), pull: second.all() } : first.all();
      },
      explain: () =>
        second
          ? `Push: ${explain(first.all(), 'nothing to send.')} Pull: ${explain(second.all(), 'nothing to fetch.')}`
          : explain(first.all()),
    };
    return Object.defineProperty(returned, 'fastSync', { value });
  };

  /** @this {any} @param {any} source @param {any} target @param {any} [opts] @param {any} [callback] */
  function replicate(source, target, opts, callback) {
    const { options, chosen, done } = given(this, opts, callback, installed);
    if (!chosen || !isList(options.doc_ids))
      return stock.replicate.call(this, source, target, options, done);
    const direction = {
      source: open(source, options),
      target: open(target, options),
      options,
      stats: new Stats(),
    };
    const replication = new Replication([direction.source, direction.target], done);
    return start(chosen, [source, target], [{ ...direction, replication }], replication);
  }

  /** @this {any} @param {any} a @param {any} b @param {any} [opts] @param {any} [callback] */
  function sync(a, b, opts, callback) {
    const { options, chosen, done } = given(this, opts, callback, installed);
    const { push = {}, pull = {}, ...shared } = options;
    if (push.fastSync !== undefined || pull.fastSync !== undefined) {
      throw new TypeError('fastSync: put it next to "push" and "pull", not inside them');
    }
    const [pushed, pulled] = [
      { ...shared, ...push },
      { ...shared, ...pull },
    ];
    if (!chosen || !isList(pushed.doc_ids) || !isList(pulled.doc_ids))
      return stock.sync.call(this, a, b, options, done);
    const [left, right] = [open(a, options), open(b, options)];
    const directions = [
      {
        source: left,
        target: right,
        options: pushed,
        stats: new Stats(),
        replication: new Replication([left, right]),
      },
      {
        source: right,
        target: left,
        options: pulled,
        stats: new Stats(),
        replication: new Replication([left, right]),
      },
    ];
    return start(
      chosen,
      [a, b],
      directions,
      new Sync(directions[0].replication, directions[1].replication, Boolean(options.live), done),
    );
  }
  return { replicate: Object.assign(replicate, { stock }), sync: Object.assign(sync, { stock }) };
}

/**
 * @param {any} constructor @param {any} opts @param {any} callback
 * @param {import('./options.js').Options} installed
 */
function given(constructor, opts, callback, installed) {
  const [own, done] = typeof opts === 'function' ? [{}, opts] : [opts ?? {}, callback];
  const { fastSync, ...options } = own;
  const chosen = settings(fastSync, installed);
  return {
    chosen,
    done,
    options: { ...options, PouchConstructor: options.PouchConstructor || constructor },
  };
}

/** Stock throws at once if the ids are not a list. @param {any} ids */
function isList(ids) {
  return !ids || Array.isArray(ids);
}

/** @param {any} db @param {any} options */
function open(db, options) {
  return typeof db === 'string' ? new options.PouchConstructor(db, options) : db;
}
