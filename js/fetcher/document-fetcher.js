// Which way the documents of one attempt come: by the engine, where the source is a server and
// there is WebAssembly; else by the database's public methods. These are also the fallback for
// whatever the engine fails to fetch.
import { hasWebAssembly } from '../platform/environment.js';
import { loadEngine } from './load-engine.js';
import { Trap } from '../engine/trap-guard.js';
import { isWrapped } from '../pouchdb/wrappers.js';
import { MethodsDocuments } from './pouch-fetcher.js';
import { throughHandlers } from './transforms.js';

/** What the engine does in the place of the handle's methods. */
const METHODS = ['bulkGet', 'getAttachment', 'get'];

/** @typedef {{ from: any, left: number }} Asked revisions that were asked for, and where they come from */

export class Documents {
  /** Entries that the engine gave up, and that are still to be taken from the fallback. */
  #fallbackCount = 0;

  /**
   * @param {import('../pipeline/pipeline.js').Place} place
   * @param {import('../http/adaptive-batcher.js').Divider} divider
   * @param {{ targetEmpty?: boolean, whole?: boolean }} [known] `whole`: with the attachments that the target has
   */
  constructor(place, divider, { targetEmpty = false, whole = false } = {}) {
    this.place = place;
    this.divider = divider;
    this.targetEmpty = targetEmpty;
    // What is wrapped around a database sees them, too.
    this.isWhole =
      whole ||
      isWrapped(place.source.handle, 'bulkGet') ||
      isWrapped(place.target.handle, 'bulkDocs');
    /** @type {Promise<any> | undefined} */
    this.loading = undefined;
    /** @type {import('./wasm-fetcher.js').EngineDocuments | null} */
    this.engine = null;
    /** @type {MethodsDocuments | null} */
    this.methods = null;
    this.isStopped = false;
    // While the feed is read.
    this.load();
  }

  /** Why the engine cannot serve; empty where it can. */
  whyNot() {
    const { source } = this.place;
    if (!hasWebAssembly) return 'there is no WebAssembly';
    const replaced = METHODS.find((name) => !source.isUnmodified(name));
    return replaced ? `the method ${replaced} was replaced` : '';
  }

  load() {
    const { source, target, chosen, stats } = this.place;
    const withoutEngine = (/** @type {string} */ reason) => {
      stats.withoutEngine = reason;
      return null;
    };
    // What this device holds is read by PouchDB in any case.
    if (!source.isRemote) return Promise.resolve(null);
    const reason = this.whyNot();
    this.loading ??= reason
      ? Promise.resolve(withoutEngine(reason))
      : loadEngine()
          .then(({ EngineDocuments }) => {
            if (this.isStopped) return null;
            this.engine = new EngineDocuments({
              source,
              target,
              targetEmpty: this.targetEmpty,
              whole: this.isWhole,
              chosen,
              stats,
            });
            return this.engine;
          })
          .catch((error) => withoutEngine(error.message));
    return this.loading;
  }

  /**
   * Has them fetched.
   * @param {import('./wasm-fetcher.js').Entry[]} entries
   * @returns {Promise<Asked>}
   */
  async want(entries) {
    const engine = await this.load();
    if (this.isStopped) throw new Error('cancelled');
    const from = engine ?? this.#getMethods();
    from.want(entries);
    return { from, left: entries.length };
  }

  /**
   * The next of them.
   * @param {Asked} asked
   * @param {boolean} all not before all are there, or as many as the memory holds
   * @returns {Promise<import('./wasm-fetcher.js').Fetched>}
   */
  async take(asked, all) {
    // Somebody put a method of theirs there meanwhile: the next attempt asks that.
    const reason = asked.from === this.engine && this.whyNot();
    if (reason) throw new Trap(reason);
    const fetched = await (asked.from === this.engine
      ? this.#takeWithFallback(asked, all)
      : asked.from.take(asked.left, all));
    asked.left -= fetched.count;
    return fetched;
  }

  /** @param {Asked} asked of the engine @param {boolean} all */
  async #takeWithFallback({ from: engine, left }, all) {
    if (this.#fallbackCount === 0) {
      const { unfetched, ...fetched } = await engine.take(left, all);
      if (this.isStopped) throw new Error('cancelled');
      if (unfetched.length > 0) {
        this.#fallbackCount = unfetched.length;
        this.divider.degrade();
        this.#getMethods().want(unfetched);
      }
      const { source } = this.place;
      if (fetched.count > 0)
        return isWrapped(source.handle, 'bulkGet') ? throughHandlers(source, fetched) : fetched;
    }
    const fetched = await this.#getMethods().take(this.#fallbackCount, all);
    this.#fallbackCount -= fetched.count;
    return fetched;
  }

  #getMethods() {
    this.methods ??= new MethodsDocuments(this.place, this.divider, () => this.targetEmpty);
    return this.methods;
  }

  /** What attachments are looked for with, where some may be left to the target. */
  get attachments() {
    return this.engine?.attachments;
  }

  /** The target is not empty any more: it may have attachments. */
  settle() {
    this.targetEmpty = false;
    if (this.engine) this.engine.attachments.targetEmpty = false;
  }

  stop() {
    this.isStopped = true;
    this.engine?.stop();
    this.methods?.stop();
  }
}
