// What an attempt does between the feed and the target: pages are read ahead, compared ahead,
// and their documents fetched ahead; they are written in the order of the feed. The machine
// (js/replication/machine.js) takes one batch after the other, and finds most of it ready.
import { fetchLeftOut } from '../attachments/incoming.js';
import { changesOptions, entriesOf, filterOf } from '../databases/changes.js';
import { changedRows, isWrapped } from '../databases/wrapped.js';
import { isDenial } from '../errors.js';
import { pause } from '../pause.js';
import { yieldToEventLoop } from '../platform.js';
import { Documents } from '../documents/choose.js';
import { Comparison } from './comparison.js';
import { ServerFeed } from './feed.js';
import { LocalFeed } from './local-feed.js';

/** Rows that are read ahead. */
const AHEAD = 4_000;
/** Rows that may be put off. */
const PUT_OFF = 10_000;
/** So many documents are refused together before it is taken for the target's word on all. */
const MOST_REFUSED = 10;

/** @typedef {import('../databases/index.js').Database} Database */

/**
 * @typedef {object} Place what the attempts of a replication share
 * @property {Database} source
 * @property {Database} target
 * @property {any} options of the replication
 * @property {import('../options.js').Options} chosen the plugin's own
 * @property {import('../stats.js').Stats} stats
 * @property {(phase: string) => void} progress
 *
 * @typedef {object} Page rows of the feed
 * @property {any[]} rows
 * @property {any} last_seq of the last row; a checkpoint there never leads
 * @property {number | null} [pending] rows behind it, where the source tells
 * @property {boolean} [end] the feed has no more rows at the moment
 *
 * @typedef {object} Batch
 * @property {Page} page
 * @property {Promise<import('./comparison.js').Compared>} compared what the target lacks
 * @property {Promise<import('../documents/choose.js').Asked | null>} documents nothing where nothing is missing
 * @property {(over?: any) => void} finish
 * @property {Promise<any>} isOver
 */

export class Pipeline {
  /**
   * @param {Place} place
   * @param {any} since
   * @param {object} parts that outlive the attempt
   * @param {import('./target.js').Target} parts.target
   * @param {import('./owed.js').Owed} parts.owed
   * @param {import('./divider.js').Divider} parts.reads
   * @param {import('./comparison.js').Known & { passed: (seq: any) => void }} known `passed` is called where there
   *   was nothing to do up to a sequence
   */
  constructor(place, since, { target, owed, reads }, known) {
    const { source, options } = place;
    this.place = place;
    this.target = target;
    this.owed = owed;
    this.documents = new Documents(place, reads, known);
    this.isLive = Boolean(options.live || options.continuous);
    const asked = changesOptions(options);
    const isServer = source.isRemote && source.isUnmodified('changes') && source.isUnmodified('_changes');
    this.feed = isServer ? new ServerFeed(place, asked, since) : new LocalFeed(place, asked, since);
    this.filter = filterOf(options);
    /** Somebody wants to see the rows of a feed that we read. */
    this.changed = isServer && isWrapped(source.handle, 'changes') ? changedRows(source.handle, asked) : (/** @type {any[]} */ rows) => rows;
    /** Read, and not yet taken. @type {Batch[]} */
    this.ahead = [];
    this.rowsAhead = 0;
    /** Taken, and not yet over. @type {Batch | null} */
    this.batch = null;
    /** Batches that are not over, by the ids of their documents. @type {Map<string, Batch>} */
    this.underWay = new Map();
    /** How far the feed was dealt with. */
    this.reached = since;
    /** Rows that can wait. @type {any[]} */
    this.putOff = [];
    /** The sequence before the first of them. */
    this.added = since;
    this.known = known;
    this.comparison = new Comparison(place, target, known);
    /** The feed's end was reached, and changes come as they happen. */
    this.isThrough = false;
    /** Documents are asked for in the order of the feed. @type {Promise<any>} */
    this.order = Promise.resolve();
    /** @type {any} */
    this.failure = undefined;
    this.stopped = false;
    /** Something came, or may be read. */
    this.arrived = () => {};
    this.taken = () => {};
    this.readOn().catch((error) => {
      this.failure = error;
      this.arrived();
    });
  }

  #abort = new AbortController();

  async readOn() {
    for (;;) {
      while (this.rowsAhead >= AHEAD) await new Promise((resolve) => { this.taken = () => resolve(undefined); });
      if (this.stopped) return;
      const read = await this.feed.next();
      const passed = (await this.changed(read.rows)).filter(this.filter);
      if (this.stopped) return;
      // What a filter left out is no news, nor is what the other half of a `sync` has just brought.
      const page = await this.sort({ ...read, rows: this.known.uploads?.news(passed) ?? passed });
      if (this.stopped) return;
      if (page.rows.length > 0 || page.end) this.add(page);
      else if (this.ahead.length === 0) {
        const { stats } = this.place;
        stats.behind = page.pending ?? stats.behind;
        if (!this.batch && this.owed.isEmpty) this.known.passed(page.last_seq);
      }
      if (!page.end) continue;
      if (!this.isLive) return;
      this.isThrough = true;
      this.known.targetEmpty = this.comparison.skipsDeleted = false;
      // The two have been compared up to here, whatever failed before.
      Object.assign(this.known, { isSame: true, uploads: this.known.all });
      this.documents.settle();
    }
  }

  /**
   * What people wait for comes first. The rest follows at the feed's end, or where it is too much,
   * and until then the checkpoint stays before it.
   * @param {Page} page @returns {Promise<Page>} what is left to add
   */
  async sort(page) {
    // The caller's batches are those of the feed. Behind its end, nothing would follow.
    if (this.place.options.batch_size || this.isThrough) return page;
    const { first, later } = await this.comparison.order(page.rows);
    if (this.stopped) return page;
    const { putOff } = this;
    putOff.push(...later);
    if (putOff.length === 0) this.added = page.last_seq;
    if (putOff.length === 0 || (putOff.length < PUT_OFF && !page.end)) return { ...page, rows: first, last_seq: this.added };
    if (first.length > 0) this.add({ rows: first, last_seq: this.added });
    const rows = putOff.splice(0);
    this.added = page.last_seq;
    if (!page.end) return { ...page, rows };
    this.add({ rows, last_seq: page.last_seq });
    return page;
  }

  /** @param {Page} page @param {number} [at] */
  add(page, at = this.ahead.length) {
    this.ahead.splice(at, 0, this.begin(page));
    this.rowsAhead += page.rows.length;
    this.arrived();
  }

  /**
   * Compares a page with the target, and has its documents fetched.
   * @param {Page} page
   * @returns {Batch}
   */
  begin(page) {
    const { rows } = page;
    const before = new Set(rows.map(({ id }) => this.underWay.get(id)));
    let finish = () => {};
    const isOver = new Promise((resolve) => { finish = () => resolve(undefined); });
    // What an earlier row brings may not be written yet: what is still missing then, is asked then.
    const compared = Promise.all([...before].map((batch) => batch?.isOver)).then(() => this.comparison.of(rows, this.#abort.signal));
    const documents = this.order.then(async () => {
      const entries = entriesOf((await compared).missing);
      return entries.length > 0 ? this.documents.want(entries) : null;
    });
    // Whoever takes the batch hears of it.
    compared.catch(() => {});
    this.order = documents.catch(() => {});
    const batch = { page, compared, documents, finish, isOver };
    for (const { id } of rows) this.underWay.set(id, batch);
    return batch;
  }

  /**
   * It could not be had, or not be written.
   * @param {string} id @param {any[]} rows @param {any} [error]
   */
  owe(id, rows, error) {
    const own = rows.filter((each) => each.id === id);
    const row = own.length > 1 ? { ...own[own.length - 1], changes: own.flatMap(({ changes }) => changes) } : own[0];
    return Boolean(row) && this.owed.add(this, row, error);
  }

  /**
   * The next batch. With `idle`, it waits for changes at the feed's end, and says so.
   * @param {(error?: any) => void} [idle]
   * @returns {Promise<Page>}
   */
  async read(idle) {
    this.finish();
    for (let isIdle = false; ;) {
      const [next] = this.ahead;
      const isAtEnd = next ? next.page.end && !this.isLive : !this.failure && Boolean(idle);
      const wait = isAtEnd ? this.tryAgain() : undefined;
      if (wait === 0) continue;
      if (next && wait === undefined) return this.take();
      if (this.failure) throw this.failure;
      // A revision that is missing most likely comes soon.
      if (idle && !isIdle && (wait === undefined || this.owed.error)) {
        isIdle = true;
        idle(this.owed.error);
      }
      // `arrived` ends it.
      await (wait ? pause(wait, (end) => { this.arrived = end; }) : new Promise((resolve) => { this.arrived = () => resolve(undefined); }));
      if (this.stopped) throw new Error('cancelled');
    }
  }

  /**
   * What could not be had comes once more, before the feed's end.
   * @returns {number | undefined} ms until it is worth it, 0 where it was added; nothing where all was had
   * @throws why it cannot be had, where that was tried again
   */
  tryAgain() {
    const { owed, ahead } = this;
    if (owed.isEmpty) return undefined;
    const debts = owed.of(this);
    if (debts.length === 0) throw owed.error;
    const now = performance.now();
    const due = debts.filter((debt) => debt.due <= now);
    if (due.length === 0) return Math.ceil(Math.min(...debts.map((debt) => debt.due)) - now);
    this.comparison.skipsDeleted = false;
    this.add({ rows: due.map(({ row }) => row), last_seq: this.reached }, Math.max(0, ahead.length - 1));
    return 0;
  }

  take() {
    const batch = /** @type {Batch} */ (this.ahead.shift());
    this.rowsAhead -= batch.page.rows.length;
    this.taken();
    this.batch = batch;
    this.owed.try(batch.page.rows);
    return batch.page;
  }

  /** The machine is done with a batch. */
  finish() {
    const { batch } = this;
    if (!batch) return;
    for (const { id } of batch.page.rows) if (this.underWay.get(id) === batch) this.underWay.delete(id);
    batch.finish();
    this.owed.settle();
    if (!batch.page.end) this.reached = batch.page.last_seq;
    this.batch = null;
  }

  /** What the target lacks of the batch. */
  async diff() {
    const { compared, page: { rows } } = batchOf(this);
    const { missing, refused, skipped } = await compared;
    for (const error of refused) this.owe(error.id, rows, error);
    for (const id of await this.comparison.held(skipped)) this.owe(id, rows);
    return missing;
  }

  /**
   * The next documents of the batch, as `bulkDocs` takes them.
   * @returns {Promise<{ docs: any[], more: boolean }>}
   */
  async fetch() {
    await yieldToEventLoop();
    const { documents, page: { rows } } = batchOf(this);
    const asked = await documents;
    if (!asked) return { docs: [], more: false };
    const { target, options } = this.place;
    // To a server, each write is a round trip.
    const { docs, gone, failed } = await this.documents.take(asked, target.isRemote || Boolean(options.batch_size));
    for (const { entry, error } of failed) this.owe(entry.id, rows, error);
    for (const { id, rev } of gone) if (!this.owe(id, rows)) this.place.stats.goneRevisions.push(`${id}@${rev}`);
    return { docs, more: asked.left > 0 };
  }

  /** @param {any[]} docs @returns {Promise<import('./target.js').Written>} */
  async write(docs) {
    const { attachments } = this.documents;
    const complete = async (/** @type {any[]} */ part) => Boolean(attachments && await fetchLeftOut(attachments, part));
    const { rows } = batchOf(this).page;
    const written = await this.target.write(docs, { signal: this.#abort.signal, complete });
    const refused = written.results.filter((result) => result.error && !isDenial(result));
    for (const error of refused) this.owe(error.id, rows, error);
    // Also one that names no document of these: something around the target may rename them.
    const unknown = refused.find(({ id }) => !rows.some((row) => row.id === id));
    const isForAll = refused.length > MOST_REFUSED && refused.length >= written.docs.length;
    return { ...written, failure: written.failure ?? unknown ?? (isForAll ? refused[0] : undefined) };
  }

  /** What waits looks at once. */
  hurry() {
    this.owed.hurry();
    this.arrived();
    this.feed.hurry();
  }

  stop() {
    this.stopped = true;
    this.#abort.abort();
    this.feed.stop();
    this.documents.stop();
    this.arrived();
    this.taken();
  }
}

/** @param {Pipeline} pipeline */
function batchOf({ batch }) {
  if (!batch) throw new Error('cancelled');
  return batch;
}
