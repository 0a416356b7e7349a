// How long a first sync takes, from what a request, a row, a document and a write
// cost. Pure: figures in, milliseconds out. The findings ask it what a sync would
// take if their cause were gone, so that the weightiest is simply the largest gain.
import { beyond } from './spread.js';

/**
 * @typedef {import('./index.js').Figures} Figures
 * @typedef {'builtin' | 'tuned' | 'plugin'} Who
 * @typedef {object} Costs milliseconds, where nothing else is said
 * @property {number} rows of the feed
 * @property {number} docs leaves that are fetched and written
 * @property {number} trip the smallest request
 * @property {number} opening what a new connection adds
 * @property {boolean} stockOpens PouchDB itself opens one for each request, as it does in Node
 * @property {boolean} keepAlive the server keeps them open for others
 * @property {number} nodes what a read adds that asks several nodes
 * @property {number} checkpoint what reading or writing one adds to `trip`
 * @property {number} row
 * @property {number} quickRow the same with `seq_interval`, which the plugin asks for
 * @property {number} perRequest documents that the plugin asks for at once
 * @property {number} doc to fetch one document, one request at a time
 * @property {number} docAtOnce the same, several requests at a time
 * @property {number} transfer of one document's bytes, a part of `doc`
 * @property {number} history a part of `doc`
 * @property {number} write of one document
 * @property {number} shortWrite of one without its history
 * @property {number} attachments of one document
 * @property {number} attachmentTransfer of one document's
 * @property {number} allowed requests a second
 * @property {boolean} oneByOne each document is a request
 */

/** Where something was not measured: an ordinary CouchDB, and leveldb. */
const USUAL = { row: 0.02, doc: 0.3, write: 0.12, bytesPerSecond: 50e6 };
/** Round trips before the first documents are asked for. */
const STOCK_SETS_UP = 4,
  PLUGIN_SETS_UP = 4;
/** The plugin's first page of the feed is short, and it waits for the second. */
const FIRST_PAGE = 1000,
  SECOND_PAGE_TRIPS = 2;
/** Loading and compiling the engine, and code that runs for the first time. */
const ENGINE = 100;
/** Requests at a time: the plugin's, and for single documents anybody's. */
const AT_ONCE = 3,
  SINGLES_AT_ONCE = 6;
/** What a request of the plugin aims at. The first ones are smaller. */
const REQUEST = { docs: 400, bytes: 1e6 };
/** What builtin does around a batch, its checkpoint in the target included. */
const BATCH = 6;
/** Stock asks for each attachment by itself. */
const ATTACHMENT = 1.7;

/** @param {Figures} figures @returns {Costs} */
export function costsOf({ database, network, feed, documents, noBulkGet, writes, refused }) {
  const keepAlive = network?.keepAlive !== false;
  const request = network?.roundTrip.median ?? 0;
  // Where every request has a connection of its own, half of it at least is spent on opening that.
  const trip = keepAlive ? request : request / 2;
  const over = (/** @type {import('./spread.js').Spread | null | undefined} */ ms) =>
    Math.max(0, (ms?.median ?? request) - request);
  const { ms, asked = 1, atOnce = [], sample, bytesPerSecond } = documents ?? {};
  const all = database.living + database.deleted;
  const filter = feed?.filter;
  const passing = filter ? filter.passed / Math.max(1, filter.looked) : 1;
  // One replica is never slower than several: where it seems so, something else was in the way.
  const perDoc = ms ? Math.min(over(ms.oneReplica ?? ms.plain), over(ms.plain)) / asked : USUAL.doc;
  const speed = (bytesPerSecond ?? USUAL.bytesPerSecond) / 1000;
  return {
    rows: all,
    docs: all * passing * (feed?.leaves ?? 1),
    trip,
    opening: keepAlive ? beyond(network?.newConnection, network?.roundTrip) : request / 2,
    stockOpens: Boolean(network?.newConnection),
    keepAlive,
    nodes: Math.min(beyond(ms?.plain, ms?.oneReplica), beyond(ms?.latest, ms?.oneReplica)),
    checkpoint: beyond(network?.checkpoint, network?.roundTrip),
    row: filter
      ? Math.max(0, filter.ms - request) / Math.max(1, filter.looked)
      : feed?.rows
        ? beyond(feed.page, network?.roundTrip) / feed.rows
        : USUAL.row,
    quickRow:
      feed?.rows && feed.withInterval && !filter
        ? beyond(feed.withInterval, network?.roundTrip) / feed.rows
        : Infinity,
    perRequest: Math.max(1, Math.min(REQUEST.docs, REQUEST.bytes / (sample?.bytes || 1))),
    doc: perDoc,
    docAtOnce: Math.min(
      perDoc,
      ...atOnce.map((wave) => Math.max(0, wave.ms - request) / wave.documents),
    ),
    transfer: bytesPerSecond && sample ? Math.min(perDoc, sample.bytes / speed) : 0,
    history: ms?.withoutHistory
      ? Math.max(0, (ms.plain?.median ?? 0) - ms.withoutHistory.median) / asked
      : 0,
    write: writes?.whole.median ?? USUAL.write,
    shortWrite: writes?.withoutHistory.median ?? USUAL.write,
    attachments: sample?.attachments ?? 0,
    attachmentTransfer: (sample?.attachmentBytes ?? 0) / speed,
    allowed: refused?.perSecond ?? Infinity,
    oneByOne: Boolean(noBulkGet),
  };
}

/** @type {Record<Who, (costs: Costs) => number>} ms of a first sync */
export const time = {
  builtin: (costs) => builtin(costs, 100),
  tuned: (costs) => builtin(costs, 1000),
  plugin,
};

/**
 * Batch after batch: documents, write, and a checkpoint that is read and written.
 * Only the feed is read meanwhile.
 * @param {Costs} costs @param {number} size of a batch
 */
function builtin(costs, size) {
  const { rows, docs, trip, opening, stockOpens, keepAlive, nodes, checkpoint } = costs;
  const request = trip + (stockOpens || !keepAlive ? opening : 0);
  const batches = Math.ceil(docs / size);
  const feed = batches * request + rows * costs.row;
  const attachments = costs.attachments
    ? batches * request + docs * (costs.attachments * ATTACHMENT + costs.attachmentTransfer)
    : 0;
  const singles = costs.oneByOne ? (docs * request) / SINGLES_AT_ONCE : 0;
  const chain =
    batches * (BATCH + 3 * request + nodes + 2 * checkpoint) +
    docs * (costs.doc + costs.write) +
    attachments +
    singles;
  const first = feed / Math.max(1, batches);
  return atLeast(
    STOCK_SETS_UP * request + 2 * checkpoint + first + Math.max(feed - first, chain),
    batches * 5,
    costs,
  );
}

/**
 * The way there counts a few times only, and the feed is read meanwhile. Documents are taken in and written by the same
 * processor.
 * @param {Costs} costs
 */
function plugin(costs) {
  const { rows, docs, trip, opening, keepAlive, checkpoint } = costs;
  const request = trip + (keepAlive ? 0 : opening);
  const single = costs.oneByOne ? request / SINGLES_AT_ONCE : 0;
  const requests = docs / costs.perRequest;
  const feed = rows * Math.min(costs.row, costs.quickRow);
  const longest = Math.max(
    feed,
    (requests * request) / AT_ONCE,
    docs * (costs.docAtOnce + costs.attachmentTransfer + costs.write + single),
  );
  const trips = PLUGIN_SETS_UP + (rows > FIRST_PAGE ? SECOND_PAGE_TRIPS : 0);
  return atLeast(ENGINE + trips * request + 2 * checkpoint + longest, 10 + requests, costs);
}

/** @param {number} ms @param {number} requests @param {Costs} costs */
const atLeast = (ms, requests, { allowed }) => Math.max(ms, (requests / allowed) * 1000);
