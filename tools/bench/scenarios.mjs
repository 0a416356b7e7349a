// What the benchmark measures: its variants, scenarios and targets.
//
// A scenario has one or more rows, and a row has one cell per variant. All cells of a scenario are
// measured in turn, so only ratios within a scenario are free from changes in the machine's speed.
import { formatCount } from '../shared/format.js';
import { VARIANTS as SHARED_VARIANTS } from '../shared/variants.js';

/** Runs per cell. The median of five is not affected by two outliers. */
export const DEFAULT_RUNS = 5;

/** Runs per cell with distant cluster nodes. Such a run can take minutes, but mostly waits. */
const SLOW_RUNS = 3;

/** The round-trip time between the cluster's nodes in the report of the `r=1` recipe, in ms. */
const DISTANT_NODES_RTT_MS = 166;

/** From this size on, a scale scenario runs only once, because a run takes minutes. */
const SINGLE_RUN_MIN_DOCS = 100_000;

/** The largest size at which the scale scenarios also run the built-in replicator. */
const TUNED_MAX_DOCS = 100_000;

/**
 * The connections of the first visits. Slow 4G is Lighthouse's default for mobile devices.
 *
 * @satisfies {Record<string, Scenario['link']>}
 */
const LINKS = {
  'slow-4g': {
    label: 'slow 4G',
    downBytesPerSecond: 200_000,
    upBytesPerSecond: 94_000,
    rttMs: 150,
  },
  '4g': { label: '4G', downBytesPerSecond: 1_125_000, upBytesPerSecond: 190_000, rttMs: 70 },
  cable: { label: 'cable', downBytesPerSecond: 6_250_000, upBytesPerSecond: 1_250_000, rttMs: 20 },
};

/**
 * @typedef {object} Variant
 * @property {string} label - In Markdown.
 * @property {boolean} usesPlugin
 * @property {object} options - Replication options.
 * @property {boolean} [withoutWasm] - Remove the global `WebAssembly` before loading the plugin.
 * @property {boolean} [usesRecipe] - Send `_bulk_get` with `r=1`, and without `revs` and `latest`.
 * @property {boolean} [usesMinimalPull] - Run app/minimal-pull.mjs instead of a replicator.
 */

/** @type {Record<string, Variant>} */
export const VARIANTS = {
  builtin: { ...SHARED_VARIANTS.builtin, label: 'PouchDB' },
  tuned: { ...SHARED_VARIANTS.tuned, label: '`batch_size: 1000`' },
  recipe: { ...SHARED_VARIANTS.builtin, label: '`r=1` recipe', usesRecipe: true },
  plugin: { ...SHARED_VARIANTS.plugin, label: 'Plugin' },
  noWasm: { ...SHARED_VARIANTS.plugin, label: 'Plugin without WebAssembly', withoutWasm: true },
  compressed: {
    label: 'Plugin with `compressUploads`',
    usesPlugin: true,
    options: { fastSync: { compressUploads: true } },
  },
  filesLast: {
    label: 'Plugin with `filesLast`',
    usesPlugin: true,
    options: { fastSync: { filesLast: true } },
  },
  minimal: { label: 'Minimal pull', usesPlugin: false, options: {}, usesMinimalPull: true },
  storage: { label: '`bulkDocs` alone', usesPlugin: false, options: {} },
};

/**
 * @typedef {object} Row
 * @property {string} title - In Markdown.
 * @property {string[]} variants - Keys of `VARIANTS`.
 * @property {'visit' | 'pull' | 'push' | 'edit' | 'live' | 'reopen' | 'localToLocal'
 *   | 'remoteToRemote'} [task] - Unset in the scale scenarios.
 * @property {number} [tabs] - Default: 1.
 * @property {boolean} [isRoundRobin] - In a cluster: the nodes take turns with the requests. By
 *   default, the load balancer is sticky.
 * @property {string[]} [mayFail] - Variants whose failure is a result rather than an error.
 */

/**
 * @typedef {object} Scenario
 * @property {string} id
 * @property {'visits' | 'browser' | 'node' | 'scale' | 'reports'} group - `reports` reproduces two
 *   published reports of slow replication, in Node, and has its own section in the docs.
 * @property {keyof typeof import('./datasets.mjs').DATASETS} dataset
 * @property {number} docCount
 * @property {string} [adapter] - The local adapter in Chromium. Node uses LevelDB.
 * @property {number} [rttMs] - The round-trip time to the server. Default: 0.
 * @property {number} [bytesPerSecond] - The bandwidth in each direction. Default: unlimited.
 * @property {import('./link.mjs').LinkLimits & { label: string }} [link] - The connection of a
 *   first visit, instead of `rttMs` and `bytesPerSecond`.
 * @property {{ version: string, rttMs: number }} [cluster] - Use a three-node cluster of this
 *   CouchDB version, with this round-trip time between its nodes.
 * @property {number} [maxRuns] - Limits the runs per cell.
 * @property {Record<string, Row>} rows
 */

const MAIN_VARIANTS = ['builtin', 'tuned', 'plugin', 'noWasm'];

/** For rows in which the default batch size would take long, and show nothing new. */
const TUNED_VARIANTS = ['tuned', 'plugin', 'noWasm'];

/** @type {Scenario[]} */
export const SCENARIOS = [
  createVisitScenario('slow-4g', 50),
  createVisitScenario('slow-4g', 500),
  createVisitScenario('4g', 500),
  createVisitScenario('4g', 5000),
  createVisitScenario('cable', 5000),
  {
    id: 'notebook',
    group: 'browser',
    adapter: 'idb',
    dataset: 'notebook',
    docCount: 2050,
    link: LINKS['4g'],
    rows: {
      visit: {
        title: 'First visit with 2,000 notes and 50 MB of files',
        task: 'visit',
        variants: ['builtin', 'tuned', 'plugin', 'filesLast'],
      },
    },
  },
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
  {
    id: 'photo-edit',
    group: 'node',
    dataset: 'photoNotes',
    docCount: 1,
    rttMs: LINKS.cable.rttMs,
    bytesPerSecond: LINKS.cable.upBytesPerSecond,
    rows: {
      edit: {
        title: 'Five edits of a note with a 2 MB photo',
        task: 'edit',
        variants: ['builtin', 'plugin'],
      },
    },
  },
  ...[1000, 10_000, 100_000, 1_000_000].map(createScaleScenario),
  ...['3.2.2', '3.3.1'].flatMap((version) =>
    [0, DISTANT_NODES_RTT_MS].map((rttMs) => createRecipeScenario({ version, rttMs })),
  ),
  {
    id: 'cluster-balancers',
    group: 'reports',
    dataset: 'notes',
    docCount: 10_000,
    cluster: { version: '3.3.1', rttMs: DISTANT_NODES_RTT_MS },
    maxRuns: SLOW_RUNS,
    rows: {
      sticky: { title: '10,000 notes, sticky', task: 'pull', variants: TUNED_VARIANTS },
      roundRobin: {
        title: '10,000 notes, round robin',
        task: 'pull',
        isRoundRobin: true,
        variants: TUNED_VARIANTS,
      },
    },
  },
  {
    id: 'couchdb-160',
    group: 'reports',
    dataset: 'medium',
    docCount: 1000,
    rttMs: 45,
    rows: {
      localToLocal: { title: 'Local to local', task: 'localToLocal', variants: MAIN_VARIANTS },
      push: { title: 'Local to remote', task: 'push', variants: MAIN_VARIANTS },
      pull: { title: 'Remote to local', task: 'pull', variants: MAIN_VARIANTS },
      remoteToRemote: {
        title: 'Remote to remote',
        task: 'remoteToRemote',
        variants: MAIN_VARIANTS,
      },
    },
  },
];

/**
 * A limit for the ratio of two cells in the same scenario.
 *
 * @typedef {object} Target
 * @property {string} title
 * @property {string} scenario - An ID.
 * @property {[row: string, variant: string]} numerator
 * @property {[row: string, variant: string]} denominator
 * @property {'ms' | 'firstMs' | 'notesMs' | 'bytesDown' | 'bytesUp'} [metric] - Default: `ms`.
 * @property {number} [atMost]
 * @property {number} [atLeast]
 */

/** @type {Target[]} */
export const TARGETS = [
  ...SCENARIOS.filter(isVisit).flatMap(createVisitTargets),
  {
    title: 'Notebook, all notes readable: PouchDB / Plugin with `filesLast`',
    scenario: 'notebook',
    numerator: ['visit', 'builtin'],
    denominator: ['visit', 'filesLast'],
    metric: 'notesMs',
    atLeast: 10,
  },
  {
    title: 'Notebook, everything stored: with / without `filesLast`',
    scenario: 'notebook',
    numerator: ['visit', 'filesLast'],
    denominator: ['visit', 'plugin'],
    atMost: 1.05,
  },
  {
    title: 'Upload for five edits of a note with a photo: PouchDB / Plugin',
    scenario: 'photo-edit',
    numerator: ['edit', 'builtin'],
    denominator: ['edit', 'plugin'],
    metric: 'bytesUp',
    // This leaves about 10 kB for each push, including its checkpoints and all headers.
    atLeast: 250,
  },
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
    title: 'Time of a push without / with `compressUploads`',
    scenario: 'upload',
    numerator: ['push', 'plugin'],
    denominator: ['push', 'compressed'],
    atLeast: 2.5,
  },
  {
    title: 'Time with a round-robin / a sticky load balancer',
    scenario: 'cluster-balancers',
    numerator: ['roundRobin', 'plugin'],
    denominator: ['sticky', 'plugin'],
    atMost: 1.5,
  },
];

/** The limit for the peak memory of every operation in the largest scale scenario, in bytes. */
export const MEMORY_TARGET_BYTES = 400e6;

/**
 * Describes a scenario's connection and platform: "45 ms latency, Chromium with `idb`".
 *
 * @param {Scenario} scenario
 */
export function describeSetup({ group, docCount, adapter, rttMs, bytesPerSecond, link, cluster }) {
  if (link) return `${link.label}, Chromium`;
  if (cluster) return `CouchDB ${cluster.version}, ${cluster.rttMs} ms between the nodes`;
  if (group === 'scale') return `${formatCount(docCount)} documents, Node`;
  const limits = [];
  if (rttMs) limits.push(`${rttMs} ms latency`);
  if (bytesPerSecond) limits.push(`${formatCount(bytesPerSecond / 1000)} kB/s`);
  const platform = group === 'browser' ? `Chromium with \`${adapter}\`` : 'Node';
  return `${limits.join(', ') || 'local server'}, ${platform}`;
}

/** @param {Scenario} scenario */
export function isReport({ group }) {
  return group === 'reports';
}

/** @param {Scenario} scenario */
export function isVisit({ group }) {
  return group === 'visits';
}

/**
 * @param {keyof typeof LINKS} linkId
 * @param {number} docCount
 * @returns {Scenario}
 */
function createVisitScenario(linkId, docCount) {
  return {
    id: `visit-${linkId}-${docCount}`,
    group: 'visits',
    adapter: 'idb',
    dataset: 'randomIdNotes',
    docCount,
    link: LINKS[linkId],
    rows: {
      visit: {
        title: `First visit with ${formatCount(docCount)} notes`,
        task: 'visit',
        variants: [...MAIN_VARIANTS, 'minimal'],
      },
    },
  };
}

/**
 * @param {Scenario} scenario - A first visit.
 * @returns {Target[]}
 */
function createVisitTargets({ id, docCount, link, rows }) {
  /**
   * @param {string} variantId
   * @param {number} atMost
   * @param {'ms' | 'firstMs'} [metric]
   * @returns {Target}
   */
  function compareWith(variantId, atMost, metric = 'ms') {
    const notes = metric === 'firstMs' ? 'first notes' : 'all notes';
    return {
      title: `${rows.visit.title} on ${link.label}, ${notes}: Plugin / ${VARIANTS[variantId].label}`,
      scenario: id,
      numerator: ['visit', 'plugin'],
      denominator: ['visit', variantId],
      metric,
      atMost,
    };
  }

  const isSmall = docCount < 500;
  const isLarge = docCount >= 5000;
  const shouldEngineGain = isLarge && link === LINKS['4g'];
  // With few notes, or until the first ones, the time saved barely pays for the plugin's download.
  const maxRatio = isSmall ? 1.05 : 1;
  const maxFirstRatio = !isLarge && link === LINKS['4g'] ? 1.05 : 1;
  const targets = [
    compareWith('builtin', maxRatio),
    compareWith('tuned', maxRatio),
    compareWith('noWasm', shouldEngineGain ? 0.9 : 1.05),
  ];
  if (isLarge) targets.push(compareWith('minimal', 1.15));
  if (!isSmall) targets.push(compareWith('builtin', maxFirstRatio, 'firstMs'));
  return targets;
}

/**
 * @param {Scenario['cluster']} cluster
 * @returns {Scenario}
 */
function createRecipeScenario(cluster) {
  return {
    id: `cluster-${cluster.version}-${cluster.rttMs}ms`,
    group: 'reports',
    dataset: 'notes',
    docCount: 1000,
    cluster,
    maxRuns: cluster.rttMs > 0 ? SLOW_RUNS : undefined,
    rows: {
      pull: {
        title: '1,000 notes, sticky',
        task: 'pull',
        variants: ['builtin', 'tuned', 'recipe', 'plugin', 'noWasm'],
      },
    },
  };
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
    maxRuns: docCount >= SINGLE_RUN_MIN_DOCS ? 1 : undefined,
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
