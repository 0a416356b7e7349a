// Pages of the changes feed, with and without what makes them slow, and the rows
// from which a sample of documents is drawn.
import { spread } from './spread.js';

const PAGE = 1000;
const NEWEST = 500;
/** At most this many documents are skipped to reach the middle: the server has to count them. */
const SKIPPED = 20_000;
/** A filter may let next to nothing pass, and a full page take minutes. */
const FILTERED_PAGE = 100;
/** What gateways say when a server takes too long. */
const GAVE_UP = [408, 502, 504];

/**
 * @typedef {{ id: string, rev: string }} Revision
 * @typedef {{ filter?: string, query_params?: Record<string, any>, selector?: object }} Filter as a replication takes them
 * @typedef {object} Feed
 * @property {number} rows of a page
 * @property {import('./spread.js').Spread} page ms
 * @property {import('./spread.js').Spread | null} withInterval ms with `seq_interval`; null for other servers
 * @property {number} leaves a row, on average
 * @property {number} conflicts the share of documents with several living or deleted leaves
 * @property {{ ms: number, looked: number, passed: number, isLate: boolean, isSelector: boolean } | null} filter rows that
 *   the server looked at, and let pass; `isLate`: it had not answered when it was given up
 */

/**
 * @param {import('./requests.js').Requests} requests
 * @param {{ living: number, deleted: number }} database
 * @param {{ isCouch: boolean, filter: Filter | undefined }} options
 * @returns {Promise<Feed & { parts: Revision[][] }>} `parts` of the feed, in which its leaves are
 */
export async function askFeed(requests, database, { isCouch, filter }) {
  const path = `_changes?style=all_docs&limit=${PAGE}`;
  const pages = [],
    withInterval = [];
  for (let at = 0; at < 2; at += 1) {
    pages.push(await requests.ask(path));
    if (!pages[at].json?.results)
      throw new Error(`the answer holds no rows (status ${pages[at].status})`);
    if (isCouch) withInterval.push(await requests.ask(`${path}&seq_interval=${PAGE}`));
  }
  const rows = rowsOf(pages[0]);
  const parts = [rows];
  const total = database.living + database.deleted;
  if (rows.length === PAGE && total > PAGE) {
    parts.push(
      rowsOf(
        await requests.ask(
          `_changes?style=all_docs&limit=${NEWEST}&descending=true${isCouch ? `&seq_interval=${NEWEST}` : ''}`,
        ),
      ),
    );
    const middle = await requests.ask(
      `_all_docs?limit=100&skip=${Math.min(SKIPPED, database.living >> 1)}`,
    );
    parts.push(
      (middle.json?.rows ?? []).map((/** @type {any} */ { id, value }) => ({
        id,
        changes: [{ rev: value.rev }],
      })),
    );
  }
  const seen = parts.flat();
  const leaves = seen.reduce((sum, row) => sum + row.changes.length, 0);
  return {
    rows: rows.length,
    page: spread(pages.map(({ ms }) => ms)),
    withInterval: isCouch ? spread(withInterval.map(({ ms }) => ms)) : null,
    leaves: leaves / Math.max(1, seen.length),
    conflicts: seen.filter(({ changes }) => changes.length > 1).length / Math.max(1, seen.length),
    filter: filter ? await askFilter(requests, total, filter) : null,
    parts: parts.map((part) =>
      part.flatMap(({ id, changes }) => changes.map((/** @type {any} */ { rev }) => ({ id, rev }))),
    ),
  };
}

/**
 * @param {import('./requests.js').Requests} requests @param {number} total @param {Filter} filter
 * @throws an Error with the `code` filter, where the server does not know it
 */
async function askFilter(
  requests,
  total,
  { filter = '_selector', query_params: parameters, selector },
) {
  const isSelector = filter === '_selector';
  const path = `_changes?style=all_docs&limit=${FILTERED_PAGE}&${new URLSearchParams({ ...parameters, filter })}`;
  const began = performance.now();
  const answer = await requests.ask(path, { body: selector && { selector } }).catch((error) => {
    if (requests.signal.aborted) throw error;
  });
  // No answer is one, too, and so is a gateway's that would not wait: a filter that lets little pass may take minutes for a page.
  if (!answer || GAVE_UP.includes(answer.status))
    return { ms: performance.now() - began, passed: 0, looked: total, isLate: true, isSelector };
  if (!answer.ok || !answer.json) {
    const message = `The server rejected the filter (${answer.status}): ${answer.json?.reason ?? 'it gave no reason'}.`;
    throw Object.assign(new Error(message), { code: 'filter', status: answer.status });
  }
  const passed = rowsOf(answer).length;
  return {
    ms: answer.ms,
    passed,
    looked: Math.max(passed, total - (answer.json.pending ?? 0)),
    isLate: false,
    isSelector,
  };
}

/** @param {import('./requests.js').Answer} answer @returns {{ id: string, changes: { rev: string }[] }[]} */
const rowsOf = ({ json }) =>
  (json?.results ?? []).filter((/** @type {any} */ row) => Array.isArray(row?.changes));
