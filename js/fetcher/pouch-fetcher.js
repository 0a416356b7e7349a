// Documents by the public methods of a database: one of this process, or a server where there is
// no WebAssembly or the engine has failed. The contract is that of engine.js.
import { attach } from '../attachments/fetch-individually.js';
import { attachmentsOf } from '../attachments/resolver.js';
import { Lanes, shouldShareLanes } from '../attachments/scheduler.js';
import { confirmed } from '../database/pouch-database.js';
import { callLocal } from '../pouchdb/idb-recovery.js';
import { WRONG_PASSWORD } from '../http/client.js';
import { bulkGet } from '../pouchdb/wrappers.js';
import { Divider } from '../http/adaptive-batcher.js';
import { FastSyncError, isFinal, reasonOf, tellsGone, toError } from '../errors.js';
import { textOf } from '../util/json.js';
import { descendsFrom, getOpenRevs, postBulkGet } from './requests.js';

/** Of one request; what it aims at is counted in entries. */
const READS = { entries: 500, first: 200, least: 1, most: 500, ms: 1_000, atOnce: 1 };
/** One GET per document. Here, a 403 or 404 is about the document in the path. */
const GETS = { ...READS, entries: 1, atOnce: 6, entryStatuses: [403, 404] };
/** Requests at once, unless the option `concurrency` is set. */
const AT_ONCE = 3;
/** After this many entries in a row had an error even when requested alone, row errors are taken as they are. */
const MAX_ISOLATED_ERRORS = 10;
/** Bytes of a request, as far as the size of documents is known; and of attachments, which are all in memory. */
const BYTES = 1_000_000,
  ATTACHED = 5_000_000;
/** A server without `_bulk_get` may have been updated after so many ms. */
const ASK_AGAIN_MS = 600_000;
/** How long (ms) `_bulk_get` is avoided after failures that may be temporary. */
const AVOID_BULK_GET_MS = 60_000;
/** Bytes that are read ahead, where the caller does not say. */
const AHEAD = 16 << 20;

/** @param {import('../database/database.js').Database} source */
export function readsOf(source) {
  return new Divider({
    ...READS,
    ...(source.isRemote && source.patience),
    isReplaced: () => !source.isUnmodified('bulkGet'),
  });
}

/**
 * @typedef {import('./wasm-fetcher.js').Entry} Entry
 * @typedef {{ entry: Entry, docs: any[], isFound?: boolean, isOmitted?: boolean, error?: any }} Item neither found
 *   nor wrong: the source has it no more. `isOmitted`: the response does not mention it
 * @typedef {{ size: number, items: Promise<Item[]> }} Block what one request asks for
 */

export class MethodsDocuments {
  #abort = new AbortController();
  #concurrency;
  #stats;
  #target;
  #isTargetEmpty;
  #isolatedErrors = 0;

  /**
   * @param {import('../pipeline/pipeline.js').Place} place
   * @param {import('../http/adaptive-batcher.js').Divider} divider
   * @param {() => boolean} [isTargetEmpty] while it is, no attachments are looked up there
   */
  constructor({ source, target, chosen, stats }, divider, isTargetEmpty = () => false) {
    this.#target = target;
    this.#isTargetEmpty = isTargetEmpty;
    this.source = source;
    this.divider = divider;
    this.most = chosen.maxBufferBytes ?? AHEAD;
    this.attached = Math.min(ATTACHED, this.most / 2);
    this.#concurrency = chosen.concurrency;
    this.#stats = stats;
    this.lanes = new Lanes(
      chosen.concurrency ?? AT_ONCE + 1,
      stats,
      shouldShareLanes(source, chosen),
    );
    /** Not asked for yet; those of one call stay together. @type {Entry[][]} */
    this.waiting = [];
    /** In order. @type {Block[]} */
    this.blocks = [];
    this.running = 0;
    /** Bytes of a document, as far as is known. */
    this.each = 2_000;
  }

  get isStopped() {
    return this.#abort.signal.aborted;
  }

  stop() {
    this.#abort.abort();
    this.lanes.stop();
  }

  /** The source, if we send the requests for documents ourselves. */
  get #remote() {
    const { source } = this;
    return source.isRemote && source.isUnmodified('bulkGet') ? source : undefined;
  }

  get #avoidsBulkGet() {
    return performance.now() < (this.#remote?.missingFeatures.singleUntil ?? 0);
  }

  /** @param {Entry[]} entries */
  want(entries) {
    this.waiting.push([...entries]);
    this.readOn();
  }

  readOn() {
    const maxRunning =
      this.divider.isDegraded || this.#avoidsBulkGet ? 1 : (this.#concurrency ?? AT_ONCE);
    while (this.waiting.length > 0 && !this.isStopped && this.running < maxRunning) {
      const ahead = this.blocks.reduce((sum, { size }) => sum + size, 0) * this.each;
      if (this.blocks.length > 0 && ahead >= this.most) return;
      const [entries] = this.waiting;
      const part = entries.splice(
        0,
        Math.max(1, Math.min(READS.entries / 2, Math.floor(BYTES / this.each))),
      );
      if (entries.length === 0) this.waiting.shift();
      this.running += 1;
      const items = this.read(part);
      // A failure ends the attempt, and `take` reports it.
      items.then(
        () => {
          this.running -= 1;
          this.readOn();
        },
        () => {},
      );
      this.blocks.push({ size: part.length, items });
    }
  }

  /**
   * @param {number} count
   * @param {boolean} [all]
   * @returns {Promise<import('./wasm-fetcher.js').Fetched>}
   */
  async take(count, all = false) {
    /** @type {import('./wasm-fetcher.js').Fetched} */
    const fetched = { count: 0, docs: [], gone: [], failed: [] };
    let bytes = 0;
    if (this.isStopped) throw new Error('cancelled');
    do {
      const [block] = this.blocks;
      const items = await block.items;
      if (this.isStopped) throw new Error('cancelled');
      while (items.length > 0 && fetched.count < count && bytes < this.attached) {
        const { entry, docs, isFound, error } = /** @type {Item} */ (items.shift());
        fetched.count += 1;
        fetched.docs.push(...docs);
        if (error) fetched.failed.push({ entry, error });
        // Of a database of this process, the successor has a row of its own.
        else if (!isFound && this.source.isRemote) fetched.gone.push(entry);
        bytes += attached(docs);
      }
      if (items.length === 0) this.blocks.shift();
      this.readOn();
    } while (all && this.blocks.length > 0 && fetched.count < count && bytes < this.attached);
    return this.whole(fetched);
  }

  /** With all attachments. @param {import('./wasm-fetcher.js').Fetched} fetched */
  async whole(fetched) {
    const { source, lanes } = this;
    const target =
      this.#target.handle._remote || this.#isTargetEmpty() ? undefined : this.#target.handle;
    const { docs, failures, gone } = await attach(source, fetched.docs, lanes, target);
    const failed = failures.map(({ doc: { _id: id, _rev: rev }, error }) => ({
      entry: { id, rev },
      error: named({ id, rev }, error, 'fast_sync_attachment'),
    }));
    // Of a database of this process, the successor has a row of its own.
    if (source.isRemote) fetched.gone.push(...gone.map(({ _id: id, _rev: rev }) => ({ id, rev })));
    return { ...fetched, docs, failed: [...fetched.failed, ...failed] };
  }

  /** @param {Entry[]} entries @returns {Promise<Item[]>} */
  async read(entries) {
    const items = await (this.#avoidsBulkGet
      ? this.#readSingly(entries)
      : this.#readInBulk(entries));
    const [first] = items.flatMap(({ docs }) => docs);
    if (first) this.each = textOf(first).length;
    const itemsByEntry = new Map(items.map((item) => [item.entry, item]));
    return entries.map((entry) => /** @type {Item} */ (itemsByEntry.get(entry)));
  }

  /** Like PouchDB, falls back to a GET per document if `_bulk_get` fails. @param {Entry[]} entries @returns {Promise<Item[]>} */
  async #readInBulk(entries) {
    const { answers, refused, failure } = await this.#send(this.divider, entries, postBulkGet);
    if (failure && !(await this.#mayGetsSucceed(failure))) throw withContext(failure);
    const items = [];
    for (const { answer } of answers) items.push(...(await this.#isolateRowErrors(answer)));
    const remote = this.#remote;
    if (!remote) return [...items, ...refused.map(failedItem)];

    items.push(
      ...refused.filter(({ error }) => error.code === 'fast_sync_stalled').map(failedItem),
    );
    const settled = new Set(items.map(({ entry }) => entry));
    const rest = await this.#readSingly(entries.filter((entry) => !settled.has(entry)));
    if (failure && rest.some(({ isFound }) => isFound)) {
      remote.learn({
        singleUntil: performance.now() + (isFinal(failure) ? ASK_AGAIN_MS : AVOID_BULK_GET_MS),
      });
    }
    return [...items, ...rest];
  }

  /** @param {any} failure of `_bulk_get` */
  async #mayGetsSucceed(failure) {
    const remote = this.#remote;
    // Any other 401 may come from a gateway that does not allow this endpoint.
    if (!remote || this.isStopped || failure.reason === WRONG_PASSWORD) return false;
    // More requests would only add to the load.
    if (failure.retryAfter || failure.status === 429 || failure.code === 'fast_sync_stalled')
      return false;
    return isFinal(failure) || remote.patience.answers();
  }

  /** @param {Entry[]} entries @returns {Promise<Item[]>} */
  async #readSingly(entries) {
    const divider = new Divider({
      ...GETS,
      ...this.#remote?.patience,
      atOnce: this.#concurrency ?? GETS.atOnce,
    });
    const { answers, refused, failure } = await this.#send(divider, entries, getOpenRevs);
    if (failure) throw withContext(failure);
    this.#stats.singleGets ||= answers.length > 0;
    return [...answers.flatMap(({ answer }) => answer), ...refused.map(failedItem)];
  }

  /**
   * An error or an omission counts only once the revision was requested alone: one damaged document makes
   * CouchDB report an error in every row, and a gateway may limit the number of results.
   * @param {Item[]} items of one response
   * @returns {Promise<Item[]>}
   */
  async #isolateRowErrors(items) {
    if (items.some(({ isFound }) => isFound)) this.#isolatedErrors = 0;
    if (items.length === 1) {
      if (items[0].error) this.#isolatedErrors += 1;
      return items;
    }
    const isolatesErrors = this.#isolatedErrors < MAX_ISOLATED_ERRORS;
    const isDoubtful = (/** @type {Item} */ { isOmitted, error }) =>
      isOmitted || (error && isolatesErrors);
    const doubtful = items.filter(isDoubtful).map(({ entry }) => entry);
    const settled = items.filter((item) => !isDoubtful(item));
    const size = Math.ceil(doubtful.length / 4);
    while (doubtful.length > 0) settled.push(...(await this.read(doubtful.splice(0, size))));
    return settled;
  }

  /** @param {Divider} divider @param {Entry[]} entries @param {import('./requests.js').DocumentRequest} request used for a server */
  #send(divider, entries, request) {
    const { handle } = this.source;
    return divider.all(
      entries,
      () => 1,
      async (part, ms) => {
        const remote = this.#remote;
        // Of a revision that it has forgotten, PouchDB cannot tell the latest: it throws where nobody can catch it.
        const options = { docs: part, revs: true, ...(handle._remote && { latest: true }) };
        const read = () =>
          bulkGet(handle, options, remote && (({ docs }) => request(remote, docs, ms)));
        // PouchDB's `bulkGet` never settles if the database is closed meanwhile. No idle limit: a transform may be slow.
        const results = await (handle._remote ? read() : callLocal(handle, read, Infinity));
        if (!handle._remote)
          for (const result of results)
            result.docs = await confirmed(handle, result.id, result.docs);
        return itemsOf(results, part, Boolean(remote));
      },
      { signal: this.#abort.signal, stats: this.#stats },
    );
  }
}

/** Adds the operation and the URL to an error in the server's words. Those of a 401 or 403 say enough. @param {any} error */
function withContext(error) {
  const { code, status, url } = error;
  if (
    code !== 'fast_sync_status' ||
    !url ||
    error.name === 'fast_sync_error' ||
    [401, 403].includes(status)
  )
    return error;
  return toError(
    { code, kind: 'documents', status, reason: reasonOf(error) },
    'Fetching documents',
    url,
  );
}

/** @param {{ entry: Entry, error: any }} refusal @returns {Item} */
function failedItem({ entry, error }) {
  return { entry, docs: [], error: named(entry, error) };
}

/**
 * What was answered for each entry.
 * @param {any[]} results of `bulkGet`, with histories @param {Entry[]} entries
 * @param {boolean} isOwn what somebody else's method leaves out, it means to
 * @returns {Item[]}
 */
function itemsOf(results, entries, isOwn) {
  /** @type {Map<string, any[]>} */
  const answers = new Map();
  // Some gather what belongs to one document, and some do not.
  for (const { id, docs } of results) answers.set(id, [...(answers.get(id) ?? []), ...docs]);
  const given = new Set();
  return entries.map((entry) => {
    const own = answers.get(entry.id) ?? [];
    // Instead of a revision, its latest successors may come; one of them may stand for several.
    const found = own.flatMap(({ ok }) => (ok && descendsFrom(ok, entry) ? [ok] : []));
    const docs = found.filter((doc) => !given.has(doc));
    for (const doc of docs) given.add(doc);
    if (found.length > 0) return { entry, docs, isFound: true };
    const other = own.find(
      ({ ok, missing, error }) => !ok && (missing ?? error?.rev ?? entry.rev) === entry.rev,
    );
    if (!other && isOwn) return { entry, docs, isOmitted: true };
    const { error } = other ?? {};
    return { entry, docs, ...(error && !tellsGone(error) && { error: named(entry, error) }) };
  });
}

/**
 * Not by the server's name for it: that a user may not read one document ends no replication.
 * @param {Entry} entry @param {any} error as a server writes it, or as PouchDB throws it
 * @param {string} [code]
 */
function named({ id, rev }, error, code = error.code ?? 'fast_sync_row') {
  const message = `${id} at ${rev}: ${reasonOf(error)}`;
  return new FastSyncError(message, { code, status: error.status, url: error.url });
}

/** Bytes of the attachments that documents name. @param {any[]} docs */
function attached(docs) {
  return docs.flatMap(attachmentsOf).reduce((sum, [, { length }]) => sum + (length ?? 0), 0);
}
