// Documents of a server by the engine: it asks for them ahead, in requests that suit the
// server and the line, and gives up those that keep failing. Only numbers cross:
// entries are counted in the order in which they are wanted, and their documents wait here.
import { Engine } from '../../pkg/engine.js';
import { canInflate } from '../attachments/buffer.js';
import { Lanes, shouldShareLanes } from '../attachments/scheduler.js';
import { STALL_MS } from '../http/client.js';
import { host } from '../engine/host.js';
import { untilTrapped } from '../engine/trap-guard.js';
import { isFailure, toError } from '../errors.js';

export { ready } from '../engine/instantiate.js';

/** @typedef {{ id: string, rev: string }} Entry a revision that the target lacks */

/**
 * @typedef {object} Fetched
 * @property {number} count how many of the wanted entries it answers for; at least 1
 * @property {any[]} docs as `bulkDocs` with `new_edits: false` takes them: with histories
 *   (`_revisions`) and attachments
 * @property {Entry[]} gone the source has them no more: no document, no leaf below it
 * @property {{ entry: Entry, error: any }[]} failed could not be fetched, though the source
 *   answers; `error` names the document
 */

/**
 * Requests at once. A password that changes in the middle is refused to each of them, and
 * CouchDB 3.5 locks an account after five. More were no faster: a request is large enough
 * to hide a round trip.
 */
const AT_ONCE = 3;

/** What crosses as a number of entries has 32 bits, and `Infinity` would be 0. */
const MOST = 2 ** 32 - 1;

export class EngineDocuments {
  /**
   * @param {object} place
   * @param {import('../database/http-database.js').Remote} place.source
   * @param {import('../database/database.js').Database} place.target
   * @param {boolean} [place.targetEmpty] it holds no attachments; may be set later, in `attachments`
   * @param {boolean} [place.whole] with the attachments that the target has, as they are wanted
   *   by what is wrapped around a database
   * @param {import('../options.js').Options} [place.chosen]
   * @param {import('../stats.js').Stats} place.stats
   */
  constructor({ source, target, targetEmpty = false, whole = false, chosen = {}, stats }) {
    const { concurrency = AT_ONCE, maxBufferBytes, stallTimeout = STALL_MS } = chosen;
    this.source = source;
    this.stats = stats;
    /** What attachments are looked for with. */
    this.attachments = {
      source,
      target,
      targetEmpty,
      whole,
      lanes: new Lanes(concurrency, stats, shouldShareLanes(source, chosen)),
    };
    /** Wanted and not taken. @type {Entry[]} */
    this.entries = [];
    /** How many were taken: the number of the first entry. */
    this.taken = 0;
    /** Documents by the number of their entry. @type {Map<number, any[]>} */
    this.docs = new Map();
    this.isStopped = false;
    this.allowMultipart = canInflate && source.transport.allowsMultipart;
    const { base, headers, through } = source.endpoint();
    const { singleUntil, piecewiseUntil } = source.missingFeatures;
    this.engine = new Engine(
      {
        baseUrl: base,
        headers,
        useHostFetch: through,
        maxConcurrency: concurrency,
        maxBufferBytes,
        stallTimeoutMs: stallTimeout,
        abortGracePeriodMs: source.transport.abortGraceMs || undefined,
        bulkGetDisabledUntil: singleUntil || undefined,
        allowMultipart: this.allowMultipart,
        multipartDisabledUntil: piecewiseUntil || undefined,
        jitterSeed: Math.ceil(Math.random() * 2 ** 31),
      },
      host(this),
    );
    stats.running = () => this.engineStats();
    this.inform().catch(() => !this.isStopped && this.engine.setServerType('other'));
  }

  /** Returns the engine's statistics in the form that `Stats` expects, or `undefined` after a trap. */
  engineStats() {
    const stats = this.engine.stats();
    if (!stats) return undefined;
    const { requestTimeMs, multipartDisabledUntil = 0, ...counters } = stats;
    const piecewiseUntil = this.allowMultipart ? multipartDisabledUntil : Number.MAX_SAFE_INTEGER;
    return { ...counters, docsMs: requestTimeMs, piecewiseUntil };
  }

  /** Nothing is asked before it is known what kind of server it is: its parameters depend on that. */
  async inform() {
    const { source } = this;
    // It is not asked for the sake of this alone.
    const info = source.information?.catch(() => null);
    const isCouch = await source.isCouch();
    const { doc_count = 0, doc_del_count = 0, sizes } = (await info) ?? {};
    if (this.isStopped) return;
    if (sizes?.external > 0)
      this.engine.setAverageDocSize(sizes.external / (doc_count + doc_del_count));
    this.engine.setServerType(isCouch ? 'couchdb' : 'other');
  }

  /** @param {number} number */
  entry(number) {
    return this.entries[number - this.taken];
  }

  /**
   * A request that was given up may be answered after all, when they are taken.
   * @param {number} number @param {any[]} docs
   */
  keep(number, docs) {
    if (number >= this.taken) this.docs.set(number, docs);
  }

  /**
   * Wanted next, in this order; they are asked for at once. A trap is told by the next take.
   * @param {Entry[]} entries
   */
  want(entries) {
    if (this.isStopped) return;
    for (const entry of entries) this.entries.push(entry);
    this.engine.enqueue(entries.length);
  }

  /**
   * The next entries, `count` at most: when they are worth a write, or with `all`, when they
   * are all there, or as many as the memory holds. One call at a time.
   * @param {number} count
   * @param {boolean} [all]
   * @returns {Promise<Fetched & { unfetched: Entry[] }>} `unfetched` are not part of `count`, which may be 0
   * @throws if the source rejects the credentials
   */
  async take(count, all = false) {
    if (this.isStopped) throw new Error('cancelled');
    const {
      count: settled,
      missing: gone,
      failed: unfetched,
    } = await untilTrapped(() => this.engine.nextBatch(Math.min(count, MOST), all)).catch(
      (error) => {
        throw this.error(error);
      },
    );
    const first = this.taken;
    const entries = this.entries.splice(0, settled);
    this.taken += settled;
    // A response that came too late would duplicate what the fallback fetches.
    for (const number of unfetched) this.docs.delete(number);
    const docs = entries.flatMap((_, at) => this.docs.get(first + at) ?? []);
    for (let number = first; number < this.taken; number++) {
      this.docs.delete(number);
    }
    const toEntries = (/** @type {number[]} */ numbers) =>
      Array.from(numbers, (number) => entries[number - first]);
    return {
      count: settled - unfetched.length,
      docs,
      gone: toEntries(gone),
      failed: [],
      unfetched: toEntries(unfetched),
    };
  }

  /** @param {any} thrown by the engine */
  error(thrown) {
    if (!isFailure(thrown)) return thrown;
    // What the user's own `fetch` threw is told as it is.
    if (/^fast_sync_(network|status)$/.test(thrown.code) && this.source.thrown)
      return this.source.thrown;
    return toError(thrown, 'Fetching documents', this.source.base);
  }

  /** Ends every request. */
  stop() {
    if (this.isStopped) return;
    this.isStopped = true;
    const figures = this.engineStats();
    // After a trap there are none.
    if (figures) this.source.learn({ piecewiseUntil: figures.piecewiseUntil });
    this.stats.add(figures);
    this.attachments.lanes.stop();
    this.engine.cancel();
    // It holds the host, which holds all of this: no collector of garbage sees through WebAssembly.
    this.engine.free();
  }
}
