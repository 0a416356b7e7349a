// The only respects in which the plugin may do noticeably worse than the built-in replicator. None
// may concern data. docs/differences.md has the same table, which a test checks.

import { MAINTENANCE_RETRY_AFTER_MS } from './gateway.mjs';
import { hasServerFilter } from './scenario.mjs';

/** The default of the `stallTimeout` option. */
const STALL_TIMEOUT_MS = 20_000;
/** For each direction, two more tries, and a probe or a try on a new connection. */
const EXTRA_REQUESTS_PER_FAILED_CALL = 6;
/** Raises the limit to three times PouchDB's bytes, for three tries. */
const EXTRA_BYTES_FACTOR = 1;
/** The status counts the pending uploads when a push starts, is under way, and has caught up. */
const STATUS_COUNTS = 3;
/** Those of a count that only reads the latest edit. */
const LOCAL_OPERATIONS_PER_COUNT = 25;
/** A diff and a lookup of the files for each edit, and an upload and checkpoints for some. */
const REQUESTS_PER_EDIT = 4;
/** With their headers. */
const RESPONSE_BYTES = 500;

const ARRIVALS = ['first-document-later', 'last-document-later', 'deletion-later'];

/** What it costs to download a backlog. The IDs in the requests count as uploaded bytes. */
const BACKLOG_MEASURES = {
  'downloads-more': 'downloadedBytes',
  'uploads-more': 'uploadedBytes',
  'searches-more': 'searchedChanges',
  'more-local-operations': 'localOperations',
};

/**
 * @typedef {object} Case
 * @property {any} scenario
 * @property {string} respect
 * @property {import('./measurement.mjs').Measures} plugin
 * @property {import('./measurement.mjs').Measures} builtin
 */

/**
 * @typedef {object} AcceptedDifference
 * @property {string} difference
 * @property {string} reason
 * @property {string[]} respects The kinds of violations that it can excuse. See comparison.mjs.
 * @property {(input: Case) => number} getAllowance Returns what is added to the limit.
 */

/** @type {AcceptedDifference[]} */
export const ACCEPTED_DIFFERENCES = [
  {
    difference: 'Work pauses for as long as responses with `Retry-After` ask',
    reason: 'The server needs the pause. PouchDB ignores the header',
    respects: [...ARRIVALS, 'resumes-later'],
    getAllowance({ scenario, respect }) {
      const maintenance = scenario.steps.find(({ fault }) => fault === 'maintenance');
      if (!maintenance) return 0;
      // The time until work resumes only counts from the end of the fault.
      const faultMs = respect === 'resumes-later' ? 0 : maintenance.durationMs;
      return faultMs + MAINTENANCE_RETRY_AFTER_MS;
    },
  },
  {
    difference:
      'A request that gets no response within `stallTimeout` and `timeout` is sent again, and can fail a replication without `retry`',
    reason: 'It looks like a dead connection, on which PouchDB waits forever',
    respects: ['fails', 'more-requests', 'uploads-more', 'searches-more'],
    getAllowance: ({ scenario }) => (holdsBeyondTimeout(scenario) ? Infinity : 0),
  },
  {
    difference: 'Without `retry`, a call repeats or divides a failed request before it fails',
    reason:
      "Most failures affect a single request, and the plugin's parallel requests may have caused one",
    respects: ['more-requests', 'more-failed-requests', 'uploads-more'],
    getAllowance({ respect, plugin, builtin }) {
      if (builtin.failedCalls === 0) return 0;
      if (respect === 'uploads-more') return builtin.uploadedBytes * EXTRA_BYTES_FACTOR;
      return plugin.failedCalls * EXTRA_REQUESTS_PER_FAILED_CALL;
    },
  },
  {
    difference:
      'A call that cannot read its checkpoint has already downloaded documents, which it discards',
    reason: 'Starting from the local checkpoint saves a healthy call two or three round trips',
    respects: Object.keys(BACKLOG_MEASURES),
    getAllowance({ scenario, respect, plugin, builtin }) {
      if (!scenario.steps.some(({ endpoint }) => endpoint === '_local')) return 0;
      return plugin.calls * builtin[BACKLOG_MEASURES[respect]];
    },
  },
  {
    difference: 'Local changes are read more often if the app observes the status',
    reason: 'Pending uploads have to be counted, which PouchDB does not do',
    respects: ['more-local-operations'],
    getAllowance({ scenario: { steps } }) {
      if (!steps.some(({ observesStatus }) => observesStatus)) return 0;
      // Pulled documents count too if a cancelled pull has not recorded them.
      const isCancelled = steps.some(({ type }) => type === 'cancel');
      const isCounted = ({ writer }) => writer !== 'server' || isCancelled;
      const imports = steps.filter((step) => step.type === 'import' && isCounted(step));
      const changeCount = imports.reduce((sum, { count }) => sum + count, 0);
      const editOperations = countAutosaves(steps) * LOCAL_OPERATIONS_PER_COUNT;
      return STATUS_COUNTS * changeCount + editOperations;
    },
  },
  {
    difference:
      'With `first`, the other documents wait for a search of the feed. With `filesLast`, the files wait for two round trips, and edits are compared while files are on their way',
    reason: 'The app has asked for that order. PouchDB does nothing else during an upload',
    respects: [
      ...ARRIVALS,
      'resumes-later',
      'more-requests',
      'downloads-more',
      'more-local-operations',
    ],
    getAllowance({ scenario: { apps, deployment, steps }, respect, plugin }) {
      const { first, filesLast } = apps[0].fastSync;
      const editCount = filesLast && steps.some(hasPhoto) ? countAutosaves(steps) : 0;
      if (respect === 'more-requests') return editCount * REQUESTS_PER_EDIT;
      if (respect === 'downloads-more') return editCount * REQUESTS_PER_EDIT * RESPONSE_BYTES;
      if (respect === 'more-local-operations') return editCount * 2 * LOCAL_OPERATIONS_PER_COUNT;
      const searchMs = plugin.searchedChanges * (deployment.filterMs ?? 0);
      if (first && (first.doc_ids || steps.some(hasServerFilter))) return searchMs;
      if (!filesLast || respect !== 'last-document-later') return 0;
      // The second pass has a diff and a download of its own.
      return 2 * deployment.roundTripMs;
    },
  },
];

/** @param {any} scenario */
function holdsBeyondTimeout({ apps: [app], steps }) {
  const { options } = steps.findLast(({ type }) => type === 'replicate');
  const timeoutMs = Math.max(app.fastSync.stallTimeout ?? STALL_TIMEOUT_MS, options.timeout ?? 0);
  return steps.some(({ type, durationMs }) => type === 'holdRequests' && durationMs >= timeoutMs);
}

/** @param {any} step */
function hasPhoto({ writer, photoBytes, bytes }) {
  return writer === 0 && Boolean(photoBytes ?? bytes);
}

/** @param {any[]} steps */
function countAutosaves(steps) {
  const autosaves = steps.filter(({ type, writer }) => type === 'autosave' && writer === 0);
  return autosaves.reduce((sum, { count }) => sum + count, 0);
}
