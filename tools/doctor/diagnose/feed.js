// Measures the changes feed, with and without `seq_interval` and the app's filter. Also collects
// the revisions from which documents.js draws its sample.
import { mean, summarize } from '../../shared/statistics.js';
import { createDiagnosisError } from './errors.js';

const ROWS_PER_PAGE = 1000;

/** How many times the first page is timed. */
const PAGE_SAMPLES = 2;

/** Rows of a later page. Between distant nodes, each row can take 20 ms. */
const ROWS_PER_LATER_PAGE = 100;

/** How many times a later page is timed. A round robin over two or three nodes visits each equally. */
const LATER_PAGE_SAMPLES = 6;

/** Rows to read from the end of the feed. */
const NEWEST_ROWS = 500;

/** Rows to read from the middle of `_all_docs`. */
const MIDDLE_ROWS = 100;

/** Upper bound on `skip` when seeking to the middle. The server has to walk every skipped row. */
const MAX_SKIPPED_ROWS = 20_000;

/** Page size with a filter. If few documents match, a full page could take minutes. */
const ROWS_PER_FILTERED_PAGE = 100;

/** Statuses with which gateways report that the server took too long. */
const TIMEOUT_STATUSES = [408, 502, 504];

/**
 * @typedef {import('./timing-client.js').TimingClient} TimingClient
 * @typedef {import('../../shared/statistics.js').Timing} Timing
 * @typedef {{ id: string, rev: string }} Revision
 * @typedef {{ id: string, changes: { rev: string }[], seq?: string }} Row
 * @typedef {{ filter?: string, query_params?: Record<string, any>, selector?: object }} FilterOptions
 */

/**
 * @typedef {object} FilterMeasurements
 * @property {number} ms - Time to read one filtered page, or to time out.
 * @property {number} scanned - Rows that the server checked.
 * @property {number} matched - Rows that passed the filter.
 * @property {boolean} timedOut
 * @property {boolean} isSelector - True for a Mango selector, false for a filter function.
 */

/**
 * Requests that continue from a sequence. CouchDB reads them from the replicas that have issued the
 * sequence, even if a load balancer has chosen another node.
 *
 * @typedef {object} LaterPageMeasurements
 * @property {number} rows - Rows in the page.
 * @property {number[]} pageMs - The duration of each request for the page.
 * @property {number[]} oneRowMs - The same for only its first row.
 */

/**
 * @typedef {object} FeedMeasurements
 * @property {number} rowsPerPage - Rows in the page that was timed.
 * @property {Timing} page
 * @property {Timing | null} pageWithSeqInterval - `null` if the server is not CouchDB.
 * @property {LaterPageMeasurements | null} laterPage - `null` without replicas, or with few rows.
 * @property {number} leavesPerDoc - Average number of leaf revisions.
 * @property {number} conflictRate - Fraction of documents with several leaves, deleted or not.
 * @property {FilterMeasurements | null} filter - `null` if the app uses no filter.
 */

/**
 * @param {TimingClient} client
 * @param {import('./database.js').DatabaseInfo} database
 * @param {{ isCouchDB: boolean, filterOptions: FilterOptions }} options
 * @returns {Promise<{ feed: FeedMeasurements, revisionGroups: Revision[][] }>} The groups hold
 *   leaf revisions from the start, the end and the middle of the database.
 */
export async function measureFeed(client, database, { isCouchDB, filterOptions }) {
  const path = `_changes?style=all_docs&limit=${ROWS_PER_PAGE}`;
  const pages = [];
  const pagesWithSeqInterval = [];
  while (pages.length < PAGE_SAMPLES) {
    const page = await client.request(path);
    if (!page.json?.results) {
      throw new Error(`the response contains no rows (status ${page.status})`);
    }
    pages.push(page);
    if (isCouchDB) {
      pagesWithSeqInterval.push(await client.request(`${path}&seq_interval=${ROWS_PER_PAGE}`));
    }
  }

  const oldestRows = getRows(pages[0]);
  const rowGroups = [oldestRows];
  const totalDocs = database.docCount + database.deletedCount;
  if (oldestRows.length === ROWS_PER_PAGE && totalDocs > ROWS_PER_PAGE) {
    rowGroups.push(await fetchNewestRows(client, isCouchDB));
    rowGroups.push(await fetchMiddleRows(client, database.docCount));
  }

  const leafCounts = rowGroups.flat().map(({ changes }) => changes.length);
  const hasLaterPages = database.replicas > 1 && oldestRows.length > ROWS_PER_LATER_PAGE;
  const isFiltered = Boolean(filterOptions.filter || filterOptions.selector);
  return {
    feed: {
      rowsPerPage: oldestRows.length,
      page: summarize(pages.map(({ ms }) => ms)),
      pageWithSeqInterval: isCouchDB ? summarize(pagesWithSeqInterval.map(({ ms }) => ms)) : null,
      laterPage: hasLaterPages ? await measureLaterPage(client, oldestRows[0].seq) : null,
      leavesPerDoc: mean(leafCounts),
      conflictRate: mean(leafCounts.map((count) => (count > 1 ? 1 : 0))),
      filter: isFiltered ? await measureFilter(client, totalDocs, filterOptions) : null,
    },
    revisionGroups: rowGroups.map((rows) =>
      rows.flatMap(({ id, changes }) => changes.map(({ rev }) => ({ id, rev }))),
    ),
  };
}

/**
 * @param {TimingClient} client
 * @param {string} since
 * @returns {Promise<LaterPageMeasurements>}
 */
async function measureLaterPage(client, since) {
  /** @param {number} limit */
  async function time(limit) {
    const path = `_changes?style=all_docs&limit=${limit}&since=${encodeURIComponent(since)}`;
    const durationsMs = [];
    while (durationsMs.length < LATER_PAGE_SAMPLES) {
      // Some load balancers choose a node for each connection, and not for each request.
      const { ms } = await client.request(path, { newConnection: true });
      durationsMs.push(ms);
    }
    return durationsMs;
  }
  const pageMs = await time(ROWS_PER_LATER_PAGE);
  const oneRowMs = await time(1);
  return { rows: ROWS_PER_LATER_PAGE, pageMs, oneRowMs };
}

/**
 * @param {TimingClient} client
 * @param {boolean} isCouchDB
 */
async function fetchNewestRows(client, isCouchDB) {
  const path = `_changes?style=all_docs&limit=${NEWEST_ROWS}&descending=true`;
  return getRows(await client.request(isCouchDB ? `${path}&seq_interval=${NEWEST_ROWS}` : path));
}

/**
 * @param {TimingClient} client
 * @param {number} docCount
 * @returns {Promise<Row[]>}
 */
async function fetchMiddleRows(client, docCount) {
  const skip = Math.min(MAX_SKIPPED_ROWS, Math.floor(docCount / 2));
  const { json } = await client.request(`_all_docs?limit=${MIDDLE_ROWS}&skip=${skip}`);
  return (json?.rows ?? []).map(({ id, value }) => ({ id, changes: [{ rev: value.rev }] }));
}

/**
 * @param {TimingClient} client
 * @param {number} totalDocs
 * @param {FilterOptions} filterOptions
 * @returns {Promise<FilterMeasurements>}
 * @throws {import('../index.js').DiagnosisError} With code `filter`, if the server rejects it.
 */
async function measureFilter(client, totalDocs, { filter = '_selector', query_params, selector }) {
  const isSelector = filter === '_selector';
  const query = new URLSearchParams({ ...query_params, filter });
  const path = `_changes?style=all_docs&limit=${ROWS_PER_FILTERED_PAGE}&${query}`;
  const startedAt = performance.now();
  const response = await client.request(path, { body: selector && { selector } }).catch((error) => {
    if (client.signal.aborted) throw error;
  });

  // A timeout is a result, not a failure: it shows that the filter is slow.
  if (!response || TIMEOUT_STATUSES.includes(response.status)) {
    const ms = performance.now() - startedAt;
    return { ms, matched: 0, scanned: totalDocs, timedOut: true, isSelector };
  }
  const { ok, status, json, ms } = response;
  if (!ok || !json) {
    const message = `The server rejected the filter (${status}): ${json?.reason ?? 'no reason given'}.`;
    throw createDiagnosisError('filter', status, message);
  }
  const matched = getRows(response).length;
  const scanned = Math.max(matched, totalDocs - (json.pending ?? 0));
  return { ms, matched, scanned, timedOut: false, isSelector };
}

/**
 * @param {import('./timing-client.js').TimedResponse} response
 * @returns {Row[]}
 */
function getRows({ json }) {
  return (json?.results ?? []).filter((row) => Array.isArray(row?.changes));
}
