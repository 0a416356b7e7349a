// Predicts the duration of a first sync from the cost of a request, a feed row, a document and a
// write. findings.js ranks problems by running this model with and without each of them.
import { getOverheadMs, mean, median } from '../../shared/statistics.js';
import { VARIANTS } from '../../shared/variants.js';

/**
 * The model's inputs.
 *
 * @typedef {object} Costs
 * @property {number} rows - Rows in the changes feed.
 * @property {number} docs - Leaf revisions to fetch and write.
 * @property {number} roundTripMs - The cheapest request, on an open connection.
 * @property {number} connectMs - Extra time to open a connection.
 * @property {boolean} builtinReconnects - Whether the built-in replicator opens a connection for
 *   each request, as it does in Node.
 * @property {boolean} keepAlive - Whether the server keeps connections open.
 * @property {number} quorumMs - Extra time of a read that waits for other cluster nodes.
 * @property {number} checkpointMs - Time to read or write a checkpoint, beyond the round trip.
 * @property {number} rowMs - Time per feed row.
 * @property {number} seqIntervalRowMs - Time per feed row with `seq_interval`, which the plugin
 *   uses. `Infinity` if that option does not apply.
 * @property {number} laterRowMs - Extra time per feed row in requests that continue from a sequence.
 * @property {number} pluginDocsPerRequest
 * @property {number} fetchMs - Time to fetch a document, with sequential requests.
 * @property {number} concurrentFetchMs - Time to fetch a document, with concurrent requests.
 * @property {number} transferMs - The part of `fetchMs` that is due to bandwidth.
 * @property {number} historyMs - The part of `fetchMs` that is due to the revision history.
 * @property {number} writeMs - Time to write a document locally.
 * @property {number} writeWithoutHistoryMs
 * @property {number} attachmentsPerDoc
 * @property {number} attachmentTransferMs - Time to transfer one document's attachments.
 * @property {number} maxRequestsPerSecond - The server's rate limit, or `Infinity`.
 * @property {boolean} fetchesIndividually - Whether each document needs its own request.
 */

// Typical values for CouchDB and LevelDB, used for whatever was not measured.
const DEFAULT_ROW_MS = 0.02;
const DEFAULT_FETCH_MS = 0.3;
const DEFAULT_WRITE_MS = 0.12;
const DEFAULT_BYTES_PER_SECOND = 50e6;

/** Round trips that either replicator makes before it requests the first documents. */
const SETUP_ROUND_TRIPS = 4;

/** Concurrent requests of either replicator if the server has no `_bulk_get`. */
const INDIVIDUAL_FETCH_CONCURRENCY = 6;

/** PouchDB's default `batch_size`. */
const BUILTIN_BATCH_SIZE = 100;

/** Requests per batch of the built-in replicator, including those that read the feed. */
const BUILTIN_REQUESTS_PER_BATCH = 5;

/** The built-in replicator's local work per batch, including the target's checkpoint, in ms. */
const BUILTIN_BATCH_OVERHEAD_MS = 6;

/** Cost per attachment in ms. The built-in replicator sends a separate request for each. */
const BUILTIN_ATTACHMENT_MS = 1.7;

/** Time to load and compile the plugin's WebAssembly engine and to warm up the JIT, in ms. */
const PLUGIN_STARTUP_MS = 100;

/** Rows in the plugin's first page of the feed, which is shorter than later pages. */
const PLUGIN_FIRST_PAGE_ROWS = 1000;

/** Rows that the plugin reads from the start of an unfiltered feed, with its default buffer. */
const PLUGIN_LARGE_PAGE_ROWS = 32_768;

/** Round trips that the plugin spends waiting for the second page of the feed. */
const PLUGIN_SECOND_PAGE_ROUND_TRIPS = 2;

/** Concurrent document requests of the plugin. */
const PLUGIN_CONCURRENCY = 4;

/** Assumed number of requests that the plugin sends in addition to those for documents. */
const PLUGIN_OTHER_REQUESTS = 10;

// The plugin's target request size. Its first few requests are smaller.
const PLUGIN_DOCS_PER_REQUEST = 400;
const PLUGIN_BYTES_PER_REQUEST = 1e6;

/**
 * Derives the model's inputs from the measurements, using defaults for any that are missing.
 *
 * @param {import('./index.js').Measurements} measurements
 * @returns {Costs}
 */
export function estimateCosts(measurements) {
  const { database, network, feed, documents, bulkGetErrorStatus, writes, rateLimit } =
    measurements;
  const rows = database.docCount + database.deletedCount;
  const matchRate = feed?.filter ? feed.filter.matched / Math.max(1, feed.filter.scanned) : 1;
  return {
    rows,
    docs: rows * matchRate * (feed?.leavesPerDoc ?? 1),
    ...estimateNetworkCosts(network),
    ...estimateFeedCosts(feed, network?.roundTrip),
    laterRowMs: estimateLaterRowMs(feed, network?.roundTrip),
    ...estimateFetchCosts(documents, network?.roundTrip.median ?? 0),
    writeMs: writes?.withHistory.median ?? DEFAULT_WRITE_MS,
    writeWithoutHistoryMs: writes?.withoutHistory.median ?? DEFAULT_WRITE_MS,
    maxRequestsPerSecond: rateLimit?.requestsPerSecond ?? Infinity,
    fetchesIndividually: Boolean(bulkGetErrorStatus),
  };
}

/**
 * Predicts the duration of a first sync, in ms.
 *
 * @param {import('../../shared/variants.js').Variant} variant
 * @param {Costs} costs
 */
export function predictSyncMs(variant, costs) {
  const { usesPlugin, options } = VARIANTS[variant];
  const { ms, requests } = usesPlugin
    ? modelPlugin(costs)
    : modelBuiltin(costs, options.batch_size ?? BUILTIN_BATCH_SIZE);
  const rateLimitedMs = (requests / costs.maxRequestsPerSecond) * 1000;
  return Math.max(ms, rateLimitedMs);
}

/** @param {import('./network.js').NetworkMeasurements | undefined} network */
function estimateNetworkCosts(network) {
  const keepAlive = network?.keepAlive !== false;
  const requestMs = network?.roundTrip.median ?? 0;
  // Without keep-alive, every measured request included a handshake, which takes at least half of
  // the time.
  return {
    roundTripMs: keepAlive ? requestMs : requestMs / 2,
    connectMs: keepAlive
      ? getOverheadMs(network?.newConnection, network?.roundTrip)
      : requestMs / 2,
    builtinReconnects: Boolean(network?.newConnection),
    keepAlive,
    checkpointMs: getOverheadMs(network?.checkpoint, network?.roundTrip),
  };
}

/**
 * @param {import('./feed.js').FeedMeasurements | undefined} feed
 * @param {import('../../shared/statistics.js').Timing | undefined} roundTrip
 */
function estimateFeedCosts(feed, roundTrip) {
  if (feed?.filter) {
    const serverMs = Math.max(0, feed.filter.ms - (roundTrip?.median ?? 0));
    return { rowMs: serverMs / Math.max(1, feed.filter.scanned), seqIntervalRowMs: Infinity };
  }
  if (!feed?.rowsPerPage) return { rowMs: DEFAULT_ROW_MS, seqIntervalRowMs: Infinity };
  return {
    rowMs: getOverheadMs(feed.page, roundTrip) / feed.rowsPerPage,
    seqIntervalRowMs: feed.pageWithSeqInterval
      ? getOverheadMs(feed.pageWithSeqInterval, roundTrip) / feed.rowsPerPage
      : Infinity,
  };
}

/**
 * @param {import('./feed.js').FeedMeasurements | undefined} feed
 * @param {import('../../shared/statistics.js').Timing | undefined} roundTrip
 */
function estimateLaterRowMs(feed, roundTrip) {
  if (!feed?.laterPage) return 0;
  const { rows, pageMs, oneRowMs } = feed.laterPage;
  // The mean includes the requests that reach the right node. The median excludes an outlier.
  const rowsMs = Math.min(mean(pageMs) - mean(oneRowMs), median(pageMs) - median(oneRowMs));
  const firstPageRowMs = getOverheadMs(feed.page, roundTrip) / feed.rowsPerPage;
  return Math.max(0, rowsMs / rows - firstPageRowMs);
}

/**
 * @param {import('./documents.js').DocumentMeasurements | undefined} documents
 * @param {number} requestMs - Duration of the cheapest request.
 */
function estimateFetchCosts(documents, requestMs) {
  if (!documents) {
    return {
      quorumMs: 0,
      pluginDocsPerRequest: PLUGIN_DOCS_PER_REQUEST,
      fetchMs: DEFAULT_FETCH_MS,
      concurrentFetchMs: DEFAULT_FETCH_MS,
      transferMs: 0,
      historyMs: 0,
      attachmentsPerDoc: 0,
      attachmentTransferMs: 0,
    };
  }
  const { timings, docsPerRequest, concurrent, sample, bytesPerSecond } = documents;
  const { plain, oneReplica, latest, withoutHistory } = timings;
  // Reading one replica is never slower than reading a quorum. If it seems so, that is noise.
  const batchMs = Math.min((oneReplica ?? plain).median, plain.median);
  const fetchMs = Math.max(0, batchMs - requestMs) / docsPerRequest;
  const concurrentMsPerDoc = concurrent.map(({ ms, docs }) => Math.max(0, ms - requestMs) / docs);
  const bytesPerMs = (bytesPerSecond ?? DEFAULT_BYTES_PER_SECOND) / 1000;
  const docsWithinByteLimit = PLUGIN_BYTES_PER_REQUEST / (sample.bytes || 1);
  return {
    quorumMs: Math.min(getOverheadMs(plain, oneReplica), getOverheadMs(latest, oneReplica)),
    pluginDocsPerRequest: Math.max(1, Math.min(PLUGIN_DOCS_PER_REQUEST, docsWithinByteLimit)),
    fetchMs,
    concurrentFetchMs: Math.min(fetchMs, ...concurrentMsPerDoc),
    transferMs: bytesPerSecond ? Math.min(fetchMs, sample.bytes / bytesPerMs) : 0,
    historyMs: Math.max(0, plain.median - withoutHistory.median) / docsPerRequest,
    attachmentsPerDoc: sample.attachments,
    attachmentTransferMs: sample.attachmentBytes / bytesPerMs,
  };
}

/**
 * The built-in replicator handles one batch at a time: it fetches the documents, writes them, and
 * then reads and writes a checkpoint. Only the feed is read in parallel with that.
 *
 * @param {Costs} costs
 * @param {number} batchSize
 */
function modelBuiltin(costs, batchSize) {
  const { rows, docs, roundTripMs, connectMs, quorumMs, checkpointMs } = costs;
  const reconnects = costs.builtinReconnects || !costs.keepAlive;
  const requestMs = roundTripMs + (reconnects ? connectMs : 0);
  const batches = Math.ceil(docs / batchSize);

  const attachmentMsPerDoc =
    costs.attachmentsPerDoc * BUILTIN_ATTACHMENT_MS + costs.attachmentTransferMs;
  const attachmentsMs = costs.attachmentsPerDoc
    ? batches * requestMs + docs * attachmentMsPerDoc
    : 0;
  const individualFetchesMs = costs.fetchesIndividually
    ? (docs * requestMs) / INDIVIDUAL_FETCH_CONCURRENCY
    : 0;
  const batchesMs =
    batches * (BUILTIN_BATCH_OVERHEAD_MS + 3 * requestMs + quorumMs + 2 * checkpointMs) +
    docs * (costs.fetchMs + costs.writeMs) +
    attachmentsMs +
    individualFetchesMs;

  const setupMs = SETUP_ROUND_TRIPS * requestMs + 2 * checkpointMs;
  const feedMs = batches * requestMs + rows * costs.rowMs;
  const firstPageMs = feedMs / Math.max(1, batches);
  const laterPagesMs = feedMs - firstPageMs + Math.max(0, rows - batchSize) * costs.laterRowMs;
  return {
    ms: setupMs + firstPageMs + Math.max(laterPagesMs, batchesMs),
    requests: batches * BUILTIN_REQUESTS_PER_BATCH,
  };
}

/**
 * The plugin overlaps reading the feed, waiting for responses and processing documents, so the
 * slowest of the three determines the time. Receiving and writing documents share one CPU, so their
 * costs add up.
 *
 * @param {Costs} costs
 */
function modelPlugin(costs) {
  const { rows, docs, roundTripMs, connectMs, keepAlive, checkpointMs } = costs;
  const requestMs = roundTripMs + (keepAlive ? 0 : connectMs);
  const docRequests = docs / costs.pluginDocsPerRequest;

  // Large pages have the same conditions as `seq_interval`.
  const hasLargePages = Number.isFinite(costs.seqIntervalRowMs);
  const rowsFromStart = hasLargePages ? PLUGIN_LARGE_PAGE_ROWS : PLUGIN_FIRST_PAGE_ROWS;
  const feedMs =
    rows * Math.min(costs.rowMs, costs.seqIntervalRowMs) +
    Math.max(0, rows - rowsFromStart) * costs.laterRowMs;
  const latencyMs = (docRequests * requestMs) / PLUGIN_CONCURRENCY;
  const individualFetchMs = costs.fetchesIndividually
    ? requestMs / INDIVIDUAL_FETCH_CONCURRENCY
    : 0;
  const processingMs =
    docs *
    (costs.concurrentFetchMs + costs.attachmentTransferMs + costs.writeMs + individualFetchMs);

  const roundTrips =
    SETUP_ROUND_TRIPS + (rows > PLUGIN_FIRST_PAGE_ROWS ? PLUGIN_SECOND_PAGE_ROUND_TRIPS : 0);
  const setupMs = PLUGIN_STARTUP_MS + roundTrips * requestMs + 2 * checkpointMs;
  return {
    ms: setupMs + Math.max(feedMs, latencyMs, processingMs),
    requests: PLUGIN_OTHER_REQUESTS + docRequests,
  };
}
