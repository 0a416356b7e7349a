// The scenarios of the main benchmark. A scenario is one row of the results: a direction, a
// dataset, a latency and a platform.
import { formatCount } from '../doctor/runner/format.js';
import { DATASETS } from './datasets.mjs';

/** The directions, each with the suffix that it adds to a scenario's title. */
export const DIRECTIONS = {
  // From a remote database into an empty local one.
  pull: '',
  // A second pull, when there are no new changes.
  resync: ', already up to date',
  // From a local database into an empty remote one.
  push: ', to the server',
  // From a remote database into an empty remote one.
  remote: ', from server to server',
  // In both directions between a remote database and an empty local one.
  sync: ', both ways',
};

/** The combinations of runtime and local adapter, with their labels in Markdown. */
export const PLATFORMS = {
  'node-memory': 'Node, in memory',
  'node-leveldb': 'Node, LevelDB',
  'chromium-indexeddb': 'Chromium, `indexeddb`',
  'chromium-idb': 'Chromium, `idb`',
};

/**
 * @typedef {object} Scenario
 * @property {keyof typeof DIRECTIONS} direction
 * @property {string} dataset - A key of `DATASETS`.
 * @property {number} docs
 * @property {number} rttMs - Round-trip time to the server.
 * @property {number} clusterRttMs - Round-trip time between cluster nodes. 0 for a single node.
 * @property {keyof typeof PLATFORMS} platform
 */

/**
 * The scenarios of `--quick`: the three in the README, of which the first is also its chart, and a
 * cluster.
 */
export const QUICK_SCENARIOS = [
  createScenario({ dataset: 'notes', platform: 'chromium-idb' }),
  createScenario({ dataset: 'notes' }),
  createScenario({ dataset: 'attachments', platform: 'chromium-indexeddb' }),
  createScenario({ rttMs: 0, clusterRttMs: 166 }),
];

/** The scenarios in docs/benchmarks.md. */
export const ALL_SCENARIOS = [
  ...QUICK_SCENARIOS,
  ...[0, 45, 166].map((rttMs) => createScenario({ rttMs })),
  createScenario({ docs: 10_000 }),
  ...[0, 166].map((rttMs) => createScenario({ dataset: 'notes', rttMs })),
  createScenario({ platform: 'node-leveldb' }),
  createScenario({ dataset: 'notes', platform: 'node-leveldb' }),
  createScenario({ platform: 'chromium-idb' }),
  createScenario({ platform: 'chromium-indexeddb' }),
  createScenario({ dataset: 'notes', platform: 'chromium-indexeddb' }),
  createScenario({ direction: 'resync' }),
  createScenario({ dataset: 'attachments-1mb' }),
  createScenario({ dataset: 'attachments-2kb' }),
  createScenario({ dataset: 'attachments' }),
  createScenario({ direction: 'push' }),
  createScenario({ direction: 'push', dataset: 'notes' }),
  createScenario({ direction: 'remote' }),
  createScenario({ direction: 'remote', dataset: 'notes' }),
  createScenario({ direction: 'sync', dataset: 'notes' }),
];

/**
 * Fills in the defaults for the fields that are not specified.
 *
 * @param {Partial<Scenario>} fields
 * @returns {Scenario}
 */
export function createScenario({
  direction = 'pull',
  dataset = 'small',
  docs = DATASETS[dataset].defaultDocs,
  rttMs = 45,
  clusterRttMs = 0,
  platform = 'node-memory',
}) {
  return { direction, dataset, docs, rttMs, clusterRttMs, platform };
}

/** @param {Scenario} scenario */
export function runsInBrowser({ platform }) {
  return platform.startsWith('chromium');
}

/**
 * Returns the Markdown table cells that identify a scenario.
 *
 * @param {Scenario} scenario
 */
export function describeScenario({ direction, dataset, docs, rttMs, clusterRttMs, platform }) {
  const latencies = [];
  if (rttMs) latencies.push(`${rttMs} ms`);
  if (clusterRttMs) latencies.push(`${clusterRttMs} ms between nodes`);
  return {
    title: `${formatCount(docs)} ${DATASETS[dataset].label}${DIRECTIONS[direction]}`,
    latency: latencies.join(', ') || 'none',
    localDatabase: direction === 'remote' ? '–' : PLATFORMS[platform],
  };
}

/**
 * Describes a scenario in one line of plain text.
 *
 * @param {Scenario} scenario
 */
export function formatScenario(scenario) {
  return Object.values(describeScenario(scenario)).join('; ').replaceAll('`', '');
}
