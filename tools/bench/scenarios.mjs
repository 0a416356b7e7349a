// What the benchmark measures: its variants, scenarios and targets.
//
// A scenario has one or more rows, and a row has one cell per variant. All cells of a scenario are
// measured in turn, so only ratios within a scenario are free from changes in the machine's speed.
import { formatCount } from '../doctor/runner/format.js';
import { VARIANTS as SHARED_VARIANTS } from '../doctor/runner/variants.js';

/** Runs per cell. The median of five is not affected by two outliers. */
export const DEFAULT_RUNS = 5;

/** From this size on, a scale scenario runs only once, because a run takes minutes. */
const SINGLE_RUN_MIN_DOCS = 100_000;

/** The largest size at which the scale scenarios also run the built-in replicator. */
const TUNED_MAX_DOCS = 100_000;

/**
 * @typedef {object} Variant
 * @property {string} label - In Markdown.
 * @property {boolean} usesPlugin
 * @property {object} options - Replication options.
 * @property {boolean} [withoutWasm] - Remove the global `WebAssembly` before loading the plugin.
 */

/** @type {Record<string, Variant>} */
export const VARIANTS = {
  builtin: { ...SHARED_VARIANTS.builtin, label: 'PouchDB' },
  tuned: { ...SHARED_VARIANTS.tuned, label: '`batch_size: 1000`' },
  plugin: { ...SHARED_VARIANTS.plugin, label: 'Plugin' },
  noWasm: { ...SHARED_VARIANTS.plugin, label: 'Plugin without WebAssembly', withoutWasm: true },
  compressed: {
    label: 'Plugin with `compressUploads`',
    usesPlugin: true,
    options: { fastSync: { compressUploads: true } },
  },
  storage: { label: '`bulkDocs` alone', usesPlugin: false, options: {} },
};

/**
 * @typedef {object} Row
 * @property {string} title - In Markdown.
 * @property {string[]} variants - Keys of `VARIANTS`.
 * @property {'pull' | 'push' | 'live' | 'reopen'} [task] - Unset in the scale scenarios.
 * @property {number} [tabs] - Default: 1.
 * @property {string[]} [mayFail] - Variants whose failure is a result rather than an error.
 */

/**
 * @typedef {object} Scenario
 * @property {string} id
 * @property {'browser' | 'node' | 'scale'} group
 * @property {keyof typeof import('./datasets.mjs').DATASETS} dataset
 * @property {number} docCount
 * @property {string} [adapter] - The local adapter in Chromium. Node uses LevelDB.
 * @property {number} [rttMs] - The round-trip time to the server. Default: 0.
 * @property {number} [bytesPerSecond] - The bandwidth in each direction. Default: unlimited.
 * @property {boolean} [isSingleRun]
 * @property {Record<string, Row>} rows
 */

const MAIN_VARIANTS = ['builtin', 'tuned', 'plugin', 'noWasm'];

/** For rows in which the default batch size would take long, and show nothing new. */
const TUNED_VARIANTS = ['tuned', 'plugin', 'noWasm'];

/** @type {Scenario[]} */
export const SCENARIOS = [
  {
    id: 'notes-browser',
    group: 'browser',
    adapter: 'idb',
    dataset: 'notes',
    docCount: 10_000,
    rttMs: 45,
    rows: {
      pull: { title: 'First pull of 10,000 notes of 1 kB', task: 'pull', variants: MAIN_VARIANTS },
    },
  },
  {
    id: 'notes-node',
    group: 'node',
    dataset: 'notes',
    docCount: 10_000,
    rttMs: 45,
    rows: {
      pull: { title: 'First pull of 10,000 notes of 1 kB', task: 'pull', variants: TUNED_VARIANTS },
    },
  },
  {
    id: 'attachments-browser',
    group: 'browser',
    adapter: 'idb',
    dataset: 'attachments',
    docCount: 400,
    rttMs: 45,
    rows: {
      pull: {
        title: 'First pull of 400 documents with attachments',
        task: 'pull',
        variants: TUNED_VARIANTS,
      },
    },
  },
  {
    id: 'attachments-node',
    group: 'node',
    dataset: 'attachments',
    docCount: 400,
    rttMs: 45,
    rows: {
      pull: {
        title: 'First pull of 400 documents with attachments',
        task: 'pull',
        variants: MAIN_VARIANTS,
      },
    },
  },
  {
    id: 'reopen',
    group: 'node',
    dataset: 'notes',
    docCount: 1000,
    rttMs: 166,
    rows: {
      sync: { title: 'Reopened app with 12 new notes', task: 'reopen', variants: MAIN_VARIANTS },
    },
  },
  {
    id: 'tabs-idb',
    group: 'browser',
    adapter: 'idb',
    dataset: 'small',
    docCount: 10_000,
    rows: {
      pull: {
        title: 'First pull of 10,000 documents',
        task: 'pull',
        variants: ['tuned', 'plugin', 'storage'],
      },
      oneTab: {
        title: 'Live sync of 10,000 documents, one tab',
        task: 'live',
        variants: ['tuned', 'plugin'],
      },
      fourTabs: {
        title: 'Live sync of 10,000 documents, four tabs',
        task: 'live',
        tabs: 4,
        variants: ['tuned', 'plugin'],
      },
    },
  },
  {
    id: 'tabs-indexeddb',
    group: 'browser',
    adapter: 'indexeddb',
    dataset: 'small',
    docCount: 10_000,
    rows: {
      fourTabs: {
        title: 'Live sync of 10,000 documents, four tabs',
        task: 'live',
        tabs: 4,
        variants: ['tuned', 'plugin'],
        // This adapter can assign the same sequence to the writes of two tabs.
        mayFail: ['tuned'],
      },
    },
  },
  {
    id: 'upload',
    group: 'node',
    dataset: 'notes',
    docCount: 2000,
    bytesPerSecond: 250_000,
    rows: {
      push: {
        title: 'Push of 2,000 notes of 1 kB',
        task: 'push',
        variants: ['tuned', 'plugin', 'compressed'],
      },
    },
  },
  ...[1000, 10_000, 100_000, 1_000_000].map(createScaleScenario),
];

/**
 * A limit for the ratio of two cells in the same scenario.
 *
 * @typedef {object} Target
 * @property {string} title
 * @property {string} scenario - An ID.
 * @property {[row: string, variant: string]} numerator
 * @property {[row: string, variant: string]} denominator
 * @property {'ms' | 'bytesDown'} [metric] - Default: `ms`.
 * @property {number} [atMost]
 * @property {number} [atLeast]
 */

/** @type {Target[]} */
export const TARGETS = [
  {
    title: 'Time of four tabs / one tab',
    scenario: 'tabs-idb',
    numerator: ['fourTabs', 'plugin'],
    denominator: ['oneTab', 'plugin'],
    atMost: 1.3,
  },
  {
    title: 'Download of four tabs / one tab',
    scenario: 'tabs-idb',
    numerator: ['fourTabs', 'plugin'],
    denominator: ['oneTab', 'plugin'],
    metric: 'bytesDown',
    atMost: 1.2,
  },
  {
    title: 'Time of a live sync with a `status` listener / a pull',
    scenario: 'tabs-idb',
    numerator: ['oneTab', 'plugin'],
    denominator: ['pull', 'plugin'],
    atMost: 1.1,
  },
  {
    title: 'Time of a pull / `bulkDocs` alone',
    scenario: 'tabs-idb',
    numerator: ['pull', 'plugin'],
    denominator: ['pull', 'storage'],
    atMost: 1.2,
  },
  {
    title: 'Time for attachments without WebAssembly / `batch_size: 1000`, in Chromium',
    scenario: 'attachments-browser',
    numerator: ['pull', 'noWasm'],
    denominator: ['pull', 'tuned'],
    atMost: 1,
  },
  {
    title: 'Time for attachments without WebAssembly / `batch_size: 1000`, in Node',
    scenario: 'attachments-node',
    numerator: ['pull', 'noWasm'],
    denominator: ['pull', 'tuned'],
    atMost: 1,
  },
  {
    title: 'Time of a push without / with `compressUploads`',
    scenario: 'upload',
    numerator: ['push', 'plugin'],
    denominator: ['push', 'compressed'],
    atLeast: 2.5,
  },
];

/** The limit for the peak memory of every operation in the largest scale scenario, in bytes. */
export const MEMORY_TARGET_BYTES = 400e6;

/**
 * Describes a scenario's connection and platform: "45 ms latency, Chromium with `idb`".
 *
 * @param {Scenario} scenario
 */
export function describeSetup({ group, docCount, adapter, rttMs, bytesPerSecond }) {
  if (group === 'scale') return `${formatCount(docCount)} documents, Node`;
  const limits = [];
  if (rttMs) limits.push(`${rttMs} ms latency`);
  if (bytesPerSecond) limits.push(`${bytesPerSecond / 1000} kB/s`);
  const platform = group === 'browser' ? `Chromium with \`${adapter}\`` : 'Node';
  return `${limits.join(', ') || 'local server'}, ${platform}`;
}

/**
 * @param {number} docCount
 * @returns {Scenario}
 */
function createScaleScenario(docCount) {
  return {
    id: `scale-${docCount}`,
    group: 'scale',
    dataset: 'small',
    docCount,
    isSingleRun: docCount >= SINGLE_RUN_MIN_DOCS,
    rows: {
      firstSync: {
        title: 'First sync',
        variants: docCount <= TUNED_MAX_DOCS ? ['tuned', 'plugin'] : ['plugin'],
      },
      pendingUploads: { title: '`pendingUploads()`', variants: ['plugin'] },
      secondSync: { title: 'Second sync', variants: ['plugin'] },
      verify: { title: '`verify()`', variants: ['plugin'] },
    },
  };
}
