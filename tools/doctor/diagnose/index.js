// Why is a sync slow? Asks the server a few dozen questions, and concludes.
// Measuring (network.js, feed.js, documents.js, writes.js) and concluding
// (model.js, findings.js) meet only here, in the figures.
import { lookAt, reason } from './database.js';
import { askDocuments } from './documents.js';
import { askFeed } from './feed.js';
import { findings } from './findings.js';
import { costsOf, time } from './model.js';
import { askNetwork } from './network.js';
import { Requests } from './requests.js';
import { escapePassword } from './url.js';
import { writeDocuments } from './writes.js';

/** The longest that all questions together may take (ms). */
const LIMIT_MS = 120_000;

/**
 * @typedef {object} Figures what was measured; what is missing was not reached
 * @property {import('./database.js').Database} database
 * @property {import('./network.js').Network} [network]
 * @property {import('./feed.js').Feed} [feed]
 * @property {import('./documents.js').Documents} [documents]
 * @property {number} [noBulkGet] the status with which the server refuses `_bulk_get`
 * @property {import('./writes.js').Writes} [writes]
 * @property {{ count: number, perSecond: number } | null} [refused]
 * @property {boolean} [compressed]
 *
 * @typedef {object} Options
 * @property {any} [scratch]
 * @property {AbortSignal} [signal]
 * @property {(progress: { step: number, steps: number, doing: string }) => void} [progress]
 * @property {string} [filter]
 * @property {Record<string, any>} [query_params]
 * @property {object} [selector]
 */

/**
 * @param {any} db @param {Options} [options]
 * @throws what `lookAt` throws, or a filter that the server does not know
 */
export async function diagnose(db, { scratch, signal, progress = () => {}, ...filter } = {}) {
  if (typeof db?.fetch !== 'function')
    throw new TypeError('diagnose: expected a remote database, such as new PouchDB(url)');
  const { url, auth } = addressOf(db);
  const stop = new AbortController();
  const onAbort = () => stop.abort(signal?.reason);
  if (signal?.aborted) onAbort();
  signal?.addEventListener('abort', onAbort);
  const timer = setTimeout(
    () => stop.abort(new Error(`it took longer than ${LIMIT_MS / 1000} s`)),
    LIMIT_MS,
  );
  const requests = new Requests(db, stop.signal);
  try {
    const database = await lookAt(requests, url.href, auth);
    /** @type {Figures} */
    const figures = { database };
    const skipped =
      database.living + database.deleted === 0
        ? []
        : await measure(requests, figures, { url, scratch, filter, progress });
    Object.assign(figures, { refused: requests.refused, compressed: requests.compressed > 0 });
    return conclude(url.href, figures, { skipped, requests: requests.count });
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', onAbort);
    requests.close();
  }
}

/** @param {any} db @returns {{ url: URL, auth?: import('./database.js').Auth }} the URL without a password */
function addressOf({ name, __opts: { prefix = '', auth } = {} }) {
  const url = new URL(escapePassword(/^https?:/.test(name) ? name : `${prefix}${name}`));
  const [username, password] = [url.username, url.password].map(decodeURIComponent);
  url.username = url.password = '';
  return { url, auth: auth ?? (username ? { username, password } : undefined) };
}

/**
 * Fills the figures, as far as it gets.
 * @param {Requests} requests @param {Figures} figures
 * @param {{ url: URL, scratch: any, filter: import('./feed.js').Filter, progress: NonNullable<Options['progress']> }} options
 * @returns {Promise<string[]>} what was left out, and why
 */
async function measure(requests, figures, { url, scratch, filter, progress }) {
  /** @type {import('./feed.js').Revision[][]} */
  let parts = [];
  /** @type {any[]} */
  let docs = [];
  const isCouch = () => Boolean(figures.network?.version);
  /** @type {[doing: string, run: () => Promise<void>][]} */
  const steps = [
    [
      'the network',
      async () => {
        figures.network = await askNetwork(requests, url);
      },
    ],
    [
      'the changes feed',
      async () => {
        const isFiltered = Boolean(filter.filter || filter.selector);
        ({ parts, ...figures.feed } = await askFeed(requests, figures.database, {
          isCouch: isCouch(),
          filter: isFiltered ? filter : undefined,
        }));
      },
    ],
    [
      'documents',
      async () => {
        if (parts.flat().length === 0) return;
        const answer = await askDocuments(requests, parts, isCouch());
        if (typeof answer === 'number') figures.noBulkGet = answer;
        else ({ docs, ...figures.documents } = answer);
      },
    ],
    [
      'the local database',
      async () => {
        if (scratch && docs.length > 0)
          figures.writes = await writeDocuments(scratch, docs, requests.signal);
      },
    ],
  ];
  const skipped = [];
  for (const [at, [doing, run]] of steps.entries()) {
    progress({ step: at + 1, steps: steps.length, doing });
    try {
      await run();
    } catch (/** @type {any} */ error) {
      if (error.code === 'filter') throw error;
      skipped.push(
        `${doing}: ${requests.signal.aborted ? (requests.signal.reason?.message ?? 'stopped') : reason(error)}`,
      );
      if (requests.signal.aborted) break;
    }
  }
  return skipped;
}

/**
 * @param {string} url @param {Figures} figures
 * @param {{ skipped: string[], requests: number }} course
 */
export function conclude(url, figures, { skipped, requests }) {
  const found = findings(figures);
  const costs = costsOf(figures);
  const isEmpty = costs.rows === 0;
  const seconds = (/** @type {import('./model.js').Who} */ who) => time[who](costs) / 1000;
  return {
    url,
    summary: isEmpty
      ? 'The database is empty: there is nothing to sync.'
      : (found[0]?.text ??
        (figures.documents
          ? 'Nothing stands out: the server, the network and the documents look fine.'
          : 'Not enough was measured to draw a conclusion.')),
    findings: found,
    prediction: figures.documents
      ? { builtin: seconds('builtin'), tuned: seconds('tuned'), plugin: seconds('plugin') }
      : null,
    figures,
    requests,
    skipped,
  };
}
