// Runs a diagnosis in two phases. First network.js, feed.js, documents.js and writes.js take
// measurements. Then model.js and findings.js, which do no I/O, turn them into predictions and
// advice. The public API is documented in ../index.d.ts.
import { describeRequestError } from '../../shared/request-error.js';
import { escapePassword } from '../../shared/url.js';
import { fetchDatabaseInfo } from './database.js';
import { measureDocuments } from './documents.js';
import { measureFeed } from './feed.js';
import { getFindings } from './findings.js';
import { estimateCosts, predictSyncMs } from './model.js';
import { measureNetwork } from './network.js';
import { TimingClient } from './timing-client.js';
import { measureWrites } from './writes.js';

/** Time limit for the whole diagnosis, in ms. */
const DIAGNOSIS_TIMEOUT_MS = 120_000;

/**
 * @typedef {import('../index.js').DiagnoseOptions} DiagnoseOptions
 * @typedef {import('../index.js').Diagnosis} Diagnosis
 */

/**
 * Everything that was measured. A field is missing if its step failed or did not run.
 *
 * @typedef {object} Measurements
 * @property {import('./database.js').DatabaseInfo} database
 * @property {import('./network.js').NetworkMeasurements} [network]
 * @property {import('./feed.js').FeedMeasurements} [feed]
 * @property {import('./documents.js').DocumentMeasurements} [documents]
 * @property {number} [bulkGetErrorStatus] - Set if the server rejects `_bulk_get`.
 * @property {import('./writes.js').WriteMeasurements} [writes]
 * @property {import('./timing-client.js').RateLimit | null} [rateLimit]
 * @property {boolean} [compressed] - Whether any response was compressed.
 */

/**
 * @param {any} db - A remote PouchDB instance.
 * @param {DiagnoseOptions} [options]
 * @returns {Promise<Diagnosis>}
 */
export async function diagnose(db, { signal, ...options } = {}) {
  if (typeof db?.fetch !== 'function') {
    throw new TypeError('diagnose: expected a remote database, such as new PouchDB(url)');
  }
  const { url, auth } = getAddress(db);
  const controller = new AbortController();
  const onAbort = () => controller.abort(signal?.reason);
  if (signal?.aborted) onAbort();
  signal?.addEventListener('abort', onAbort);
  const timer = setTimeout(
    () => controller.abort(new Error(`timed out after ${DIAGNOSIS_TIMEOUT_MS / 1000} s`)),
    DIAGNOSIS_TIMEOUT_MS,
  );
  const client = new TimingClient(db, controller.signal);
  try {
    const database = await fetchDatabaseInfo(client, url.href, auth);
    /** @type {Measurements} */
    const measurements = { database };
    const isEmpty = database.docCount + database.deletedCount === 0;
    const skipped = isEmpty ? [] : await runSteps(client, url, measurements, options);
    measurements.rateLimit = client.rateLimit;
    measurements.compressed = client.sawCompression;
    return createDiagnosis(url.href, measurements, { skipped, requests: client.requestCount });
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', onAbort);
    client.close();
  }
}

/**
 * Derives the findings and the prediction from the measurements.
 *
 * @param {string} url
 * @param {Measurements} measurements
 * @param {Pick<Diagnosis, 'skipped' | 'requests'>} details - Copied to the result.
 * @returns {Diagnosis}
 */
export function createDiagnosis(url, measurements, { skipped, requests }) {
  const findings = getFindings(measurements);
  return {
    url,
    summary: getSummary(measurements, findings),
    findings,
    prediction: measurements.documents ? predictSeconds(measurements) : null,
    figures: measurements,
    requests,
    skipped,
  };
}

/**
 * Splits a database's address into a URL without credentials, and the credentials.
 *
 * @param {any} db
 * @returns {{ url: URL, auth?: import('./database.js').Auth }}
 */
function getAddress({ name, __opts: { prefix = '', auth } = {} }) {
  const url = new URL(escapePassword(/^https?:/.test(name) ? name : `${prefix}${name}`));
  const username = decodeURIComponent(url.username);
  const password = decodeURIComponent(url.password);
  url.username = '';
  url.password = '';
  return { url, auth: auth ?? (username ? { username, password } : undefined) };
}

/**
 * Runs the measurement steps and adds their results to `measurements`. If a step fails, the
 * remaining steps still run.
 *
 * @param {TimingClient} client
 * @param {URL} url
 * @param {Measurements} measurements
 * @param {DiagnoseOptions} options
 * @returns {Promise<string[]>} The name and the reason of each step that failed.
 */
async function runSteps(client, url, measurements, { scratch, progress, ...filterOptions }) {
  let isCouchDB = false;
  /** @type {import('./feed.js').Revision[][]} */
  let revisionGroups = [];
  let sampleDocs = [];
  const steps = [
    {
      name: 'the network',
      async run() {
        measurements.network = await measureNetwork(client, url);
        isCouchDB = Boolean(measurements.network.version);
      },
    },
    {
      name: 'the changes feed',
      async run() {
        const options = { isCouchDB, filterOptions };
        const result = await measureFeed(client, measurements.database, options);
        measurements.feed = result.feed;
        revisionGroups = result.revisionGroups;
      },
    },
    {
      name: 'documents',
      async run() {
        if (revisionGroups.flat().length === 0) return;
        const result = await measureDocuments(client, revisionGroups, isCouchDB);
        if ('errorStatus' in result) {
          measurements.bulkGetErrorStatus = result.errorStatus;
        } else {
          measurements.documents = result.documents;
          sampleDocs = result.docs;
        }
      },
    },
    {
      name: 'the local database',
      async run() {
        if (!scratch || sampleDocs.length === 0) return;
        measurements.writes = await measureWrites(scratch, sampleDocs, client.signal);
      },
    },
  ];

  const skipped = [];
  for (const [index, { name, run }] of steps.entries()) {
    progress?.({ step: index + 1, steps: steps.length, doing: name });
    try {
      await run();
    } catch (error) {
      if (error.code === 'filter') throw error;
      if (client.signal.aborted) {
        skipped.push(`${name}: ${client.signal.reason?.message ?? 'stopped'}`);
        break;
      }
      skipped.push(`${name}: ${describeRequestError(error)}`);
    }
  }
  return skipped;
}

/** @param {Measurements} measurements */
function predictSeconds(measurements) {
  const costs = estimateCosts(measurements);
  return {
    builtin: predictSyncMs('builtin', costs) / 1000,
    tuned: predictSyncMs('tuned', costs) / 1000,
    plugin: predictSyncMs('plugin', costs) / 1000,
  };
}

/**
 * @param {Measurements} measurements
 * @param {Diagnosis['findings']} findings
 */
function getSummary({ database, documents }, findings) {
  if (database.docCount + database.deletedCount === 0) {
    return 'The database is empty: there is nothing to sync.';
  }
  if (findings.length > 0) return findings[0].text;
  if (documents) return 'No problems found: the server, the network and the documents look fine.';
  return 'Not enough was measured to draw a conclusion.';
}
