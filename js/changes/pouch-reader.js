// The feed of a database through its own `changes`: one of this process, one of an adapter that
// is not known here, or one whose method somebody replaced.
import { callLocal } from '../pouchdb/idb-recovery.js';
import { repairCounter } from '../pouchdb/multi-tab.js';
import { WentBack } from '../errors.js';

/** Rows of a page, where the caller names no size of a batch. */
const ROWS = 1_000;
/** ms between two looks at what this tab wrote, where tabs count by themselves. */
const LOOK_MS = 1_000;

export class LocalFeed {
  #tailReadsLeft;

  /**
   * @param {import('../pipeline/pipeline.js').Place} place
   * @param {any} options of `changes`
   * @param {any} since
   * @param {number} [maxTailReads] end after this many pages that were not full, even if there are further changes
   */
  constructor({ source, options: { batch_size: batch } }, options, since, maxTailReads = Infinity) {
    this.#tailReadsLeft = maxTailReads;
    this.source = source;
    this.handle = source.handle;
    this.countsAlone =
      !source.isRemote &&
      /** @type {import('../database/pouch-database.js').Local} */ (source).countsAlone;
    /** The database's last sequence when a page was empty. @type {any} */
    this.written = undefined;
    /** What this tab wrote last; below 0 before the first look. */
    this.counter = -1;
    /** @type {any} */
    this.clock = undefined;
    this.options = options;
    this.since = since;
    this.most = batch || ROWS;
    /** @type {{ row: any, pending: any, last_seq: any }[]} */
    this.waiting = [];
    /** @type {any} */
    this.failure = undefined;
    this.wake = () => {};
    /** What is being read. @type {any} */
    this.feed = null;
    this.hasEnded = false;
    this.isFollowing = false;
  }

  /**
   * The next rows. At the feed's end there are none, once; from then on it waits for changes.
   * @returns {Promise<import('../pipeline/pipeline.js').Page>}
   */
  async next() {
    if (this.hasEnded) return this.follow();
    if (this.#tailReadsLeft === 0)
      return { rows: [], last_seq: this.since, end: true, isTruncated: true };
    if (this.countsAlone && this.counter < 0) {
      this.counter = (await this.source.info()).update_seq;
      this.since = Math.min(this.since, this.counter);
      await repairCounter(this.handle);
    }
    const { options, since, most: limit } = this;
    this.feed = this.handle.changes({
      ...options,
      since,
      limit,
      batch_size: limit,
      return_docs: true,
    });
    /** @type {any} */
    let pending = null;
    this.feed.on?.('change', (/** @type {any} */ _, /** @type {any} */ behind) => {
      pending = behind ?? null;
    });
    // No idle limit: a filter may read for a long time without blocking the database.
    const { results: rows, last_seq: end } = await (this.handle._remote
      ? this.feed
      : callLocal(this.handle, () => this.feed, Infinity));
    if (rows.length < limit) this.#tailReadsLeft -= 1;
    const isEmpty = rows.length === 0;
    // That of a filtered page may lie beyond rows that were not sent.
    this.since = isEmpty ? end : (rows[rows.length - 1].seq ?? end);
    if (isEmpty && (await this.hasMore())) return this.next();
    this.hasEnded = isEmpty;
    return { rows, last_seq: this.since, pending, end: this.hasEnded };
  }

  /** LevelDB leaves out a row that moves while it reads: then it stands behind the end of an empty page. */
  async hasMore() {
    if (this.handle._remote) return false;
    const { since, written } = this;
    this.written = (await this.source.info()).update_seq;
    // Not all adapters count what a filter left out.
    return this.written !== since && this.written !== written;
  }

  /** Changes from now on. */
  async follow() {
    if (!this.isFollowing) this.listen();
    while (this.waiting.length === 0 && !this.failure)
      await new Promise((resolve) => {
        this.wake = () => resolve(undefined);
      });
    if (this.waiting.length === 0) throw this.failure;
    const taken = this.waiting.splice(0, this.most);
    const { pending, last_seq } = taken[taken.length - 1];
    return { rows: taken.map(({ row }) => row), last_seq, pending };
  }

  listen() {
    this.isFollowing = true;
    this.feed = this.handle.changes({
      ...this.options,
      since: this.since,
      live: true,
      continuous: true,
      return_docs: false,
    });
    this.feed.on(
      'change',
      (/** @type {any} */ row, /** @type {any} */ pending, /** @type {any} */ last) => {
        this.since = row.seq ?? last;
        this.waiting.push({ row, pending, last_seq: this.since });
        this.wake();
      },
    );
    const failed = (/** @type {any} */ error) => {
      this.failure = error;
      this.wake();
    };
    this.feed.then(() => failed(new Error('the feed was closed')), failed);
    if (this.countsAlone) this.clock = setInterval(() => this.lookBehind().catch(failed), LOOK_MS);
  }

  /** What this tab wrote at sequences that the feed has passed: another tab had written later ones (databases/tabs.js). */
  async lookBehind() {
    const { handle, options, since, counter } = this;
    const { update_seq: now } = await this.source.info();
    this.counter = now;
    // It begins to count anew where another tab wrote last, or where the database is a new one.
    if (now < counter) throw new WentBack('the database counts anew');
    if (now < since) await repairCounter(handle);
    if (now === counter || counter >= since) return;
    const { results } = await handle.changes({
      ...options,
      since: counter,
      limit: now - counter,
      return_docs: true,
    });
    for (const row of results)
      if (row.seq <= now) this.waiting.push({ row, pending: null, last_seq: since });
    this.wake();
  }

  hurry() {}

  stop() {
    clearInterval(this.clock);
    this.feed?.cancel?.();
  }
}
