// The only respects in which the plugin may do noticeably worse than the built-in replicator. None
// may concern data. docs/differences.md has the same table, which a test checks.

import { MAINTENANCE_RETRY_AFTER_MS } from './gateway.mjs';

/** The default of the `stallTimeout` option. */
const STALL_TIMEOUT_MS = 20_000;
/** The status counts the pending uploads when a push starts, is under way, and has caught up. */
const STATUS_COUNTS = 3;
/** `RESTORE_SAMPLE_ROWS` in js/pending/remote-state.ts. */
const RESTORE_SAMPLE_ROWS = 100;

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
    respects: ['first-document-later', 'last-document-later', 'resumes-later'],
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
    difference:
      'A call that cannot read its checkpoint has already downloaded documents, which it discards',
    reason: 'Starting from the local checkpoint saves a healthy call two or three round trips',
    respects: ['downloads-more', 'searches-more'],
    getAllowance({ scenario, respect, plugin, builtin }) {
      if (!scenario.steps.some(({ endpoint }) => endpoint === '_local')) return 0;
      const backlog =
        respect === 'downloads-more' ? builtin.downloadedBytes : builtin.searchedChanges;
      return plugin.calls * backlog;
    },
  },
  {
    difference:
      'Local changes are read more often if the app observes the status, or has only one checkpoint',
    reason:
      'Pending uploads have to be counted, and each attempt has to look for a restore. PouchDB does neither',
    respects: ['more-local-operations'],
    getAllowance({ scenario: { steps }, plugin }) {
      const imports = steps.filter(({ type, writer }) => type === 'import' && writer !== 'server');
      const changeCount = imports.reduce((sum, { count }) => sum + count, 0);
      const counts = steps.some(({ observesStatus }) => observesStatus) ? STATUS_COUNTS : 0;
      const samples = steps.some(({ options }) => options?.checkpoint) ? plugin.failedRequests : 0;
      return counts * changeCount + samples * RESTORE_SAMPLE_ROWS;
    },
  },
  {
    difference: 'With `filesLast`, the last file arrives up to two round trips later',
    reason: 'Files and the deletions behind them get a diff of their own, after the notes',
    respects: ['last-document-later'],
    getAllowance: ({ scenario: { apps, deployment } }) =>
      apps[0].fastSync.filesLast ? 2 * deployment.roundTripMs : 0,
  },
];

/** @param {any} scenario */
function holdsBeyondTimeout({ apps: [app], steps }) {
  const { options } = steps.findLast(({ type }) => type === 'replicate');
  const timeoutMs = Math.max(app.fastSync.stallTimeout ?? STALL_TIMEOUT_MS, options.timeout ?? 0);
  return steps.some(({ type, durationMs }) => type === 'holdRequests' && durationMs >= timeoutMs);
}
