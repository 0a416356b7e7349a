// What an attempt does between the feed and the target: pages are read ahead, compared ahead,
// and their documents fetched ahead; they are written in the order of the feed. The machine
// (js/replication/machine.js) takes one batch after the other, and finds most of it ready.
import { fetchLeftOut } from '../attachments/resolver.js';
import { asRows, changesOptions, entriesOf, filterOf } from '../protocol/changes.js';
import { changedRows, isWrapped } from '../pouchdb/wrappers.js';
import { isDenial, isFinal } from '../errors.js';
import { pause } from '../util/async.js';
import { yieldToEventLoop } from '../platform/environment.js';
import { hasDescendant, leavesOf, revisionOf } from '../protocol/revisions.js';
import { Documents } from '../fetcher/document-fetcher.js';
import { Comparison } from './diff-shortcuts.js';
import { ServerFeed } from '../changes/http-reader.js';
import { LocalFeed } from '../changes/pouch-reader.js';

/** Rows that are read ahead. */
const AHEAD = 4_000;
/** A live local feed delivers rows one by one. While this many batches wait, they accumulate into one page. */
const MAX_LIVE_BATCHES_AHEAD = 2;
/** So many documents are refused together before it is taken for the target's word on all. */
const MOST_REFUSED = 10;

/** @typedef {import('../database/database.js').Database} Database */
/** @typedef {import('../changes/http-reader.js').OnReconnect} OnReconnect */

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
 * @property {any[]} [echoes] rows up to `last_seq` that were skipped because they came from the target
 * @property {boolean} [end] the feed has no more rows at the moment
 * @property {boolean} [isTruncated] with `end`: it has more, but `maxTailReads` was reached
 *
 * @typedef {object} Batch
 * @property {Page} page
 * @property {Promise<import('./diff-shortcuts.js').Compared>} compared what the target lacks
 * @property {Promise<import('../fetcher/document-fetcher.js').Asked | null>} documents nothing where nothing is missing
 * @property {(over?: any) => void} finish
 * @property {Promise<any>} isOver
 *
 * @typedef {import('./writer.js').Written & { present?: import('../protocol/revisions.js').Revision[] }} WriteResult `present`:
 *   revisions that the target turned out to have already
 */

export class Pipeline {
  #abort = new AbortController();
  #diffOnly;
  /** The end of the last page, if that page needed no work and was not reported yet. @type {any} */
  #skippedSeq;
  /** The newest skipped rows that were pulled from the target, until they are reported. @type {any[]} */
  #echoes = [];

  /**
   * @param {Place} place
   * @param {any} since
   * @param {object} parts that outlive the attempt
   * @param {import('./writer.js').Target} parts.target
   * @param {import('./retry-queue.js').RetryQueue} parts.retryQueue
   * @param {import('../http/adaptive-batcher.js').Divider} parts.reads
   * @param {import('./diff-shortcuts.js').Hints & { diffOnly?: boolean, maxTailReads?: number, onReconnect?: OnReconnect }} hints
   *   `diffOnly`: fetch no documents. `maxTailReads`: see {@link LocalFeed}. `onReconnect`: see {@link ServerFeed}
   */
  constructor(place, since, { target, retryQueue, reads }, hints) {
    const { source, options } = place;
    this.place = place;
    this.target = target;
    this.retryQueue = retryQueue;
    this.#diffOnly = hints.diffOnly;
    this.documents = new Documents(place, reads, hints);
    this.isLive = Boolean(options.live || options.continuous);
    const asked = changesOptions(options);
    const isServer =
      source.isRemote && source.isUnmodified('changes') && source.isUnmodified('_changes');
    this.feed = isServer
      ? new ServerFeed(place, asked, since, hints.onReconnect)
      : new LocalFeed(place, asked, since, hints.maxTailReads);
    this.filter = filterOf(options);
    /** Somebody wants to see the rows of a feed that we read. */
    this.changed =
      isServer && isWrapped(source.handle, 'changes')
        ? changedRows(source.handle, asked)
        : (/** @type {any[]} */ rows) => rows;
    /** Read, and not yet taken. @type {Batch[]} */
    this.ahead = [];
    this.rowsAhead = 0;
    /** Taken, and not yet over. @type {Batch | null} */
    this.batch = null;
    /** Batches that are not over, by the ids of their documents. @type {Map<string, Batch>} */
    this.underWay = new Map();
    /** How far the feed was dealt with. */
    this.reached = since;
    this.comparison = new Comparison(place, target, hints);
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

  /** Aborts when the pipeline stops. */
  get signal() {
    return this.#abort.signal;
  }

  async readOn() {
    for (let isCaughtUp = false; ;) {
      while (
        this.rowsAhead >= AHEAD ||
        (isCaughtUp && this.ahead.length >= MAX_LIVE_BATCHES_AHEAD)
      ) {
        await new Promise((resolve) => {
          this.taken = () => resolve(undefined);
        });
      }
      if (this.stopped) return;
      const read = await this.feed.next();
      const matching = (await this.changed(read.rows)).filter(this.filter);
      const passed =
        isCaughtUp && !this.place.source.handle._remote ? withoutSuperseded(matching) : matching;
      if (this.stopped) return;
      const echoes = new Set(passed.filter((row) => this.comparison.isEcho(row)));
      this.#echoes = [...this.#echoes, ...echoes].slice(-AHEAD);
      const page = { ...read, rows: passed.filter((row) => !echoes.has(row)) };
      if (page.rows.length === 0 && !page.end) {
        this.#skip(page);
        continue;
      }
      this.#skippedSeq = undefined;
      const earlierBatches = this.#waitForBatchesWith(page.rows);
      this.add({ ...page, echoes: this.#echoes.splice(0) });
      // Batches of the same document run one after the other. Waiting lets the feed merge further edits into one page.
      if (isCaughtUp) await earlierBatches;
      if (!page.end) continue;
      if (!this.isLive) return;
      isCaughtUp = true;
      this.comparison.markCaughtUp();
      this.documents.settle();
    }
  }

  /** Resolves once the batches so far that have one of these documents are finished. @param {any[]} rows */
  #waitForBatchesWith(rows) {
    const batches = new Set(rows.map(({ id }) => this.underWay.get(id)));
    return Promise.all([...batches].map((batch) => batch?.isOver));
  }

  /** @param {Page} page whose rows were all filtered out, or have just been pulled */
  #skip({ last_seq, pending }) {
    const { stats } = this.place;
    if (this.ahead.length === 0) stats.behind = pending ?? stats.behind;
    this.#skippedSeq = last_seq;
    this.arrived();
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
    let finish = () => {};
    const isOver = new Promise((resolve) => {
      finish = () => resolve(undefined);
    });
    // What an earlier row brings may not be written yet: what is still missing then, is asked then.
    const compared = this.#waitForBatchesWith(rows).then(() =>
      this.comparison.of(rows, this.signal),
    );
    const documents = this.order.then(async () => {
      const entries = entriesOf((await compared).missing);
      if (this.place.target.isRemote) sortInFeedOrder(entries, rows);
      return entries.length > 0 && !this.#diffOnly ? this.documents.want(entries) : null;
    });
    // Whoever takes the batch hears of it.
    compared.catch(() => {});
    this.order = documents.catch(() => {});
    const batch = { page, compared, documents, finish, isOver };
    for (const { id } of rows) this.underWay.set(id, batch);
    return batch;
  }

  /**
   * Queues every leaf of the documents that these errors name. The next diff drops those that the target has.
   * @param {any[]} errors @param {any[]} rows
   */
  #retryDocuments(errors, rows) {
    const errorsById = new Map(errors.map((error) => [error.id, error]));
    for (const row of rows.filter(({ id }) => errorsById.has(id))) {
      for (const leaf of leavesOf(row))
        this.retryQueue.addFailed(leaf, row.seq, errorsById.get(row.id));
    }
  }

  /**
   * The next batch. Call {@link finish} for the previous one first.
   * @param {object} [callbacks]
   * @param {(error?: any) => void} [callbacks.onIdle] called before waiting for changes at the end of the feed
   * @param {(seq: any, echoes: any[]) => Promise<void>} [callbacks.onSkipped] called if the changes up to `seq` need no work
   * @returns {Promise<Page>}
   */
  async read({ onIdle, onSkipped } = {}) {
    for (let isIdle = false; ;) {
      if (this.stopped) throw new Error('cancelled');
      const [next] = this.ahead;
      if (!next && this.#skippedSeq !== undefined) {
        this.reached = this.#skippedSeq;
        this.#skippedSeq = undefined;
        await onSkipped?.(this.reached, this.#echoes.splice(0));
        continue;
      }
      const isAtEnd = next ? next.page.end && !this.isLive : !this.failure && Boolean(onIdle);
      const wait = isAtEnd ? this.#timeUntilRetry() : undefined;
      if (wait === 0) {
        await this.#addRetries();
        isIdle = false;
        continue;
      }
      if (next && wait === undefined) return this.take();
      if (this.failure) throw this.failure;
      // A revision that is missing most likely comes soon.
      if (onIdle && !isIdle && (wait === undefined || this.retryQueue.error)) {
        isIdle = true;
        onIdle(this.retryQueue.error);
      }
      // `arrived` ends it.
      await (wait
        ? pause(wait, (end) => {
            this.arrived = end;
          })
        : new Promise((resolve) => {
            this.arrived = () => resolve(undefined);
          }));
    }
  }

  /**
   * @returns {number | undefined} ms until a queued revision is due; undefined if there is none
   * @throws the error of a revision, if this attempt has no tries left
   */
  #timeUntilRetry() {
    if (this.retryQueue.isEmpty) return undefined;
    const { rows, waitMs } = this.retryQueue.due();
    return rows.length > 0 ? 0 : waitMs;
  }

  /** Adds the revisions that are due as a batch. */
  async #addRetries() {
    // The filter may have hidden the change that replaced a revision.
    await this.#removeSuperseded(this.retryQueue.due().rows);
    // Batches take their documents in the order in which they were added, so changes that arrived meanwhile go first.
    if (this.stopped || this.ahead.some(({ page }) => !page.end)) return;
    const rows = this.retryQueue.isEmpty ? [] : this.retryQueue.due().rows;
    if (rows.length > 0) this.add({ rows, last_seq: this.reached }, 0);
    else if (this.ahead.length === 0) this.#skippedSeq ??= this.reached;
  }

  /**
   * A local target that has a descendant does not need the revision, and a local source lists the descendant in its feed.
   * @param {any[]} rows
   */
  async #removeSuperseded(rows) {
    const local = [this.place.source, this.place.target].find(
      ({ handle }) => handle._getRevisionTree,
    );
    if (!local || this.retryQueue.isEmpty) return;
    await this.retryQueue.removeSuperseded(rows, (revision) =>
      hasDescendant(local.handle, revision),
    );
  }

  take() {
    const batch = /** @type {Batch} */ (this.ahead.shift());
    this.rowsAhead -= batch.page.rows.length;
    this.taken();
    this.batch = batch;
    this.retryQueue.startBatch(batch.page.rows);
    return batch.page;
  }

  /** Finishes the current batch. @returns {Promise<any[]>} the rows that needed no transfer */
  async finish() {
    const { batch } = this;
    if (!batch) return [];
    for (const { id } of batch.page.rows)
      if (this.underWay.get(id) === batch) this.underWay.delete(id);
    batch.finish();
    this.retryQueue.finishBatch();
    this.reached = batch.page.last_seq;
    this.batch = null;
    const { rows, echoes = [] } = batch.page;
    if (rows.length === 0) return echoes;
    await this.#removeSuperseded(rows);
    const { missing, refused } = await batch.compared;
    return [
      ...rows.filter(
        ({ id }) => !Object.hasOwn(missing, id) && !refused.some((error) => error.id === id),
      ),
      ...echoes,
    ];
  }

  /** What the target lacks of the batch. */
  async diff() {
    const batch = batchOf(this);
    const compared = await batch.compared;
    this.#retryDocuments(compared.refused, batch.page.rows);
    return compared;
  }

  /**
   * The next documents of the batch, as `bulkDocs` takes them.
   * @returns {Promise<{ docs: any[], more: boolean }>}
   */
  async fetch() {
    await yieldToEventLoop();
    const {
      documents,
      page: { rows },
    } = batchOf(this);
    const asked = await documents;
    if (!asked) return { docs: [], more: false };
    const { target, options } = this.place;
    // To a server, each write is a round trip.
    const { docs, gone, failed } = await this.documents.take(
      asked,
      target.isRemote || Boolean(options.batch_size),
    );
    const seqOf = (/** @type {{ id: string }} */ { id }) => rows.find((row) => row.id === id)?.seq;
    for (const { entry, error } of failed) this.retryQueue.addFailed(entry, seqOf(entry), error);
    for (const entry of gone) {
      const outcome = this.retryQueue.addMissing(entry, seqOf(entry));
      if (outcome === 'skipped') this.place.stats.goneRevisions.push(`${entry.id}@${entry.rev}`);
    }
    return { docs, more: asked.left > 0 };
  }

  /** @param {any[]} docs @returns {Promise<WriteResult>} */
  async write(docs) {
    const { attachments } = this.documents;
    const complete = async (/** @type {any[]} */ part) =>
      Boolean(attachments && (await fetchLeftOut(attachments, part)));
    const {
      compared,
      page: { rows },
    } = batchOf(this);
    const { isAssumed } = await compared;
    const response = await this.target.write(docs, { signal: this.signal, complete });
    const written = isAssumed ? await this.#withoutNeedlessErrors(docs, response) : response;
    const refused = written.results.filter((result) => result.error && !isDenial(result));
    this.#retryDocuments(refused, rows);
    // Also one that names no document of these: something around the target may rename them.
    const unknown = refused.find(({ id }) => !rows.some((row) => row.id === id));
    const isForAll = refused.length > MOST_REFUSED && refused.length >= written.docs.length;
    return {
      ...written,
      failure: written.failure ?? unknown ?? (isForAll ? refused[0] : undefined),
    };
  }

  /**
   * An upload without a diff may include revisions that the server has. PouchDB would not have sent those,
   * so their rejection must not count.
   * @param {any[]} docs @param {import('./writer.js').Written} written @returns {Promise<WriteResult>}
   */
  async #withoutNeedlessErrors(docs, written) {
    const failedIds = new Set(written.results.filter(({ error }) => error).map(({ id }) => id));
    if (failedIds.size === 0 && !(written.failure && isFinal(written.failure))) return written;
    const rejected = docs.filter((doc) => failedIds.has(doc._id) || !written.docs.includes(doc));
    const diff = await this.target.missing(asRows(rejected), this.signal).catch(() => undefined);
    if (!diff || diff.refused.length > 0) return written;
    const present = rejected.filter(({ _id }) => !Object.hasOwn(diff.missing, _id));
    return {
      ...written,
      docs: written.docs.filter((doc) => !present.includes(doc)),
      results: written.results.filter(({ id }) => !present.some(({ _id }) => _id === id)),
      failure: present.length < rejected.length ? written.failure : undefined,
      present: present.map(revisionOf),
    };
  }

  /** What waits looks at once. */
  hurry() {
    this.retryQueue.retryNow();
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

/**
 * A live local feed has one row per edit, and the last row of a document lists its current leaves.
 * @param {any[]} rows
 */
function withoutSuperseded(rows) {
  const lastSeqs = new Map(rows.map(({ id, seq }) => [id, seq]));
  const isSuperseded = (/** @type {any} */ { id, seq }) => seq < lastSeqs.get(id);
  return rows.filter((row) => !isSuperseded(row));
}

/** @param {Pipeline} pipeline */
function batchOf({ batch }) {
  if (!batch) throw new Error('cancelled');
  return batch;
}

/**
 * CouchDB responds to `_revs_diff` in an order of its own.
 * @param {{ id: string }[]} entries @param {any[]} rows
 */
function sortInFeedOrder(entries, rows) {
  const positions = new Map(rows.map(({ id }, index) => [id, index]));
  entries.sort((a, b) => (positions.get(a.id) ?? 0) - (positions.get(b.id) ?? 0));
}
