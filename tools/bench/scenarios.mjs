// What the benchmark measures: its variants, scenarios and targets.
//
// A scenario has one or more rows, and a row has one cell per variant. All cells of a scenario are
// measured in turn, so only ratios within a scenario are free from changes in the machine's speed.
import { formatCount } from '../shared/format.js';
import { VARIANTS as SHARED_VARIANTS } from '../shared/variants.js';

/** Runs per cell. The median of five is not affected by two outliers. */
export const DEFAULT_RUNS = 5;

/** Runs per cell if a run can take minutes. It then mostly waits for the network, and varies little. */
const SLOW_RUNS = 3;

/** The round-trip time between the cluster's nodes in the report of the `r=1` recipe, in ms. */
const DISTANT_NODES_RTT_MS = 166;

/** Browsers only report a task that takes at least this long, in ms (W3C Long Tasks API). */
export const LONG_TASK_MS = 50;

/**
 * The connections of a new device. Slow 4G is Lighthouse's default for mobile devices.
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
  first: {
    label: 'Plugin with `first`',
    usesPlugin: true,
    options: { fastSync: { first: { limit: 200 } } },
  },
  minimal: { label: 'Minimal pull', usesPlugin: false, options: {}, usesMinimalPull: true },
  storage: { label: '`bulkDocs` alone', usesPlugin: false, options: {} },
};

/**
 * How the app with an index gets its list of the newest notes.
 *
 * @typedef {object} List
 * @property {keyof typeof import('./app/queries.mjs').QUERIES} query
 * @property {{ adapter?: string, view_update_changes_batch_size?: number }} [databaseOptions]
 */

/**
 * @typedef {object} Row
 * @property {string} title - In Markdown.
 * @property {string[]} variants - Keys of `VARIANTS`. A row without `COMPARED_VARIANTS` only serves
 *   a target, or the advice on indexes.
 * @property {'visit' | 'pull' | 'push' | 'live' | 'reopen' | 'firstEdit' | 'localToLocal'
 *   | 'remoteToRemote'} [task] - Unset in the scale scenario.
 * @property {List} [list] - For a visit: open the app with an index.
 * @property {number} [tabs] - Default: 1.
 * @property {boolean} [isRoundRobin] - In a cluster: the nodes take turns with the requests. By
 *   default, the load balancer is sticky.
 */

/**
 * @typedef {object} Scenario
 * @property {string} id
 * @property {'lists' | 'visits' | 'browser' | 'node' | 'scale' | 'reports'} group - `lists` has the
 *   app with an index. `reports` reproduces two published reports of slow replication, in Node.
 * @property {keyof typeof import('../sample-data/datasets.mjs').DATASETS} dataset
 * @property {number} docCount
 * @property {number} [rttMs] - The round-trip time to the server. Default: 0.
 * @property {number} [bytesPerSecond] - The bandwidth in each direction. Default: unlimited.
 * @property {{ label: string, downBytesPerSecond: number, upBytesPerSecond: number, rttMs: number }}
 *   [link] - A named connection, instead of `rttMs` and `bytesPerSecond`.
 * @property {{ version: string, rttMs: number }} [cluster] - Use a three-node cluster of this
 *   CouchDB version, with this round-trip time between its nodes.
 * @property {number} [maxRuns] - Limits the runs per cell.
 * @property {Record<string, Row>} rows
 */

/** The columns of every published comparison. */
export const COMPARED_VARIANTS = ['builtin', 'tuned', 'plugin'];

/** @type {Scenario[]} */
export const SCENARIOS = [
  createListScenario('list-cable', 'cable', {
    find: createListRow('a pouchdb-find index', { query: 'find' }),
    indexeddb: createListRow('a pouchdb-find index in `indexeddb`', {
      query: 'find',
      databaseOptions: { adapter: 'indexeddb' },
    }),
    largeBatches: createListRow(
      'a pouchdb-find index in batches of 250',
      { query: 'find', databaseOptions: { view_update_changes_batch_size: 250 } },
      ['plugin'],
    ),
    memory: createListRow('a list sorted in memory', { query: 'memory' }, ['plugin']),
  }),
  createListScenario('list-4g', '4g', {
    find: createListRow('a pouchdb-find index', { query: 'find' }),
  }),
  createListScenario('list-view-cable', 'cable', {
    view: createListRow('a map/reduce view', { query: 'view' }),
  }),
  createVisitScenario('slow-4g', 50),
  createVisitScenario('4g', 500),
  createVisitScenario('4g', 5000, ['noWasm', 'minimal']),
  createVisitScenario('cable', 5000, ['minimal']),
  {
    id: 'notebook',
    group: 'visits',
    dataset: 'notebook',
    docCount: 2050,
    link: LINKS['4g'],
    maxRuns: SLOW_RUNS,
    rows: {
      visit: {
        title: 'First visit with 2,000 notes and 50 MB of files',
        task: 'visit',
        variants: [...COMPARED_VARIANTS, 'filesLast'],
      },
    },
  },
  {
    id: 'first-edit',
    group: 'browser',
    dataset: 'randomIdNotes',
    docCount: 10_000,
    link: LINKS['4g'],
    maxRuns: SLOW_RUNS,
    rows: {
      edit: {
        title: 'First edit after a first pull of 10,000 notes',
        task: 'firstEdit',
        variants: COMPARED_VARIANTS,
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
        variants: [...COMPARED_VARIANTS, 'noWasm'],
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
      sync: {
        title: 'Reopened app with 12 new notes',
        task: 'reopen',
        variants: COMPARED_VARIANTS,
      },
    },
  },
  {
    id: 'tabs-idb',
    group: 'browser',
    dataset: 'small',
    docCount: 10_000,
    rows: {
      pull: {
        title: 'First pull of 10,000 documents',
        task: 'pull',
        variants: ['plugin', 'storage'],
      },
      oneTab: {
        title: 'Live sync of 10,000 documents, one tab',
        task: 'live',
        variants: ['plugin'],
      },
      fourTabs: {
        title: 'Live sync of 10,000 documents, four tabs',
        task: 'live',
        tabs: 4,
        variants: COMPARED_VARIANTS,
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
        variants: [...COMPARED_VARIANTS, 'compressed'],
      },
    },
  },
  {
    id: 'scale-1000000',
    group: 'scale',
    dataset: 'small',
    docCount: 1_000_000,
    rows: {
      firstSync: { title: 'First sync', variants: ['plugin'] },
      pendingUploads: { title: '`pendingUploads()`', variants: ['plugin'] },
      secondSync: { title: 'Second sync', variants: ['plugin'] },
      verify: { title: '`verify()`', variants: ['plugin'] },
    },
  },
  createRecipeScenario('3.2.2'),
  createRecipeScenario('3.3.1'),
  {
    id: 'cluster-balancers',
    group: 'reports',
    dataset: 'notes',
    docCount: 10_000,
    cluster: { version: '3.3.1', rttMs: DISTANT_NODES_RTT_MS },
    maxRuns: SLOW_RUNS,
    rows: {
      sticky: { title: '10,000 notes, sticky', task: 'pull', variants: ['plugin'] },
      roundRobin: {
        title: '10,000 notes, round robin',
        task: 'pull',
        isRoundRobin: true,
        variants: ['plugin'],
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
      localToLocal: {
        title: '1,000 documents, local to local',
        task: 'localToLocal',
        variants: COMPARED_VARIANTS,
      },
      push: {
        title: '1,000 documents, local to remote',
        task: 'push',
        variants: COMPARED_VARIANTS,
      },
      pull: {
        title: '1,000 documents, remote to local',
        task: 'pull',
        variants: COMPARED_VARIANTS,
      },
      remoteToRemote: {
        title: '1,000 documents, remote to remote',
        task: 'remoteToRemote',
        variants: COMPARED_VARIANTS,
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
 * @property {keyof import('./results.mjs').Run} [metric] - Default: `ms`.
 * @property {number} [floor] - A lower value of the metric counts as this one. Default: 0.
 * @property {number} [atMost]
 * @property {number} [atLeast]
 * @property {boolean} [isHiddenIfMet]
 */

/** @type {Target[]} */
export const TARGETS = [
  ...SCENARIOS.filter(({ group }) => group === 'lists').flatMap(createListTargets),
  // With few notes, or until the first ones, the time saved barely pays for the plugin's download.
  createVisitTarget('visit-slow-4g-50', 'builtin', 1.05),
  createVisitTarget('visit-slow-4g-50', 'tuned', 1.05),
  createVisitTarget('visit-4g-500', 'builtin', 1),
  createVisitTarget('visit-4g-500', 'builtin', 1.05, 'firstMs'),
  createVisitTarget('visit-4g-5000', 'builtin', 1),
  createVisitTarget('visit-4g-5000', 'noWasm', 0.9),
  createVisitTarget('visit-4g-5000', 'minimal', 1.15),
  createVisitTarget('visit-4g-5000', 'builtin', 1, 'firstMs'),
  createVisitTarget('visit-cable-5000', 'builtin', 1),
  createVisitTarget('visit-cable-5000', 'minimal', 1.15),
  createVisitTarget('visit-cable-5000', 'builtin', 1, 'firstMs'),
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
  ...SCENARIOS.filter(({ id }) => id !== 'visit-slow-4g-50').flatMap(createTunedTargets),
];

/** The limit for the peak memory of every operation in the scale scenario, in bytes. */
export const MEMORY_TARGET_BYTES = 400e6;

/**
 * Returns a row's title with its scenario's setup.
 *
 * @param {Scenario} scenario
 * @param {Row} row
 */
export function describeRow(scenario, row) {
  return `${row.title} (${describeSetup(scenario)})`;
}

/**
 * Describes a scenario's connection and platform: "45 ms latency, Chromium with `idb`".
 *
 * @param {Scenario} scenario
 */
function describeSetup({ group, docCount, rttMs, bytesPerSecond, link, cluster }) {
  if (link) return `${link.label}, Chromium`;
  if (cluster) return `CouchDB ${cluster.version}, ${cluster.rttMs} ms between the nodes`;
  if (group === 'scale') return `${formatCount(docCount)} documents, Node`;
  const limits = [];
  if (rttMs) limits.push(`${rttMs} ms latency`);
  if (bytesPerSecond) limits.push(`${formatCount(bytesPerSecond / 1000)} kB/s`);
  const platform = group === 'browser' ? 'Chromium with `idb`' : 'Node';
  return `${limits.join(', ') || 'local server'}, ${platform}`;
}

/**
 * @param {string} id
 * @param {keyof typeof LINKS} linkId
 * @param {Record<string, Row>} rows
 * @returns {Scenario}
 */
function createListScenario(id, linkId, rows) {
  return {
    id,
    group: 'lists',
    dataset: 'editedNotes',
    docCount: 5000,
    link: LINKS[linkId],
    rows,
  };
}

/**
 * @param {string} description - What the app has, in Markdown.
 * @param {List} list
 * @param {string[]} [variants]
 * @returns {Row}
 */
function createListRow(description, list, variants = [...COMPARED_VARIANTS, 'first']) {
  return { title: `5,000 notes with ${description}`, task: 'visit', list, variants };
}

/**
 * @param {Scenario} scenario - Of the app with an index.
 * @returns {Target[]}
 */
function createListTargets(scenario) {
  /** @type {(Partial<Target> & { name: string, of: string, to: string })[]} */
  const limits = [
    { name: 'list is right', metric: 'rightListMs', of: 'first', to: 'builtin', atMost: 0.1 },
    { name: 'all stored', metric: 'ms', of: 'plugin', to: 'tuned', atMost: 0.75 },
    { name: 'list has rows', metric: 'rowsMs', of: 'plugin', to: 'builtin', atMost: 1 },
    {
      name: 'longest task',
      metric: 'longestTaskMs',
      of: 'plugin',
      to: 'builtin',
      atMost: 1,
      floor: LONG_TASK_MS,
    },
  ];
  const rows = Object.entries(scenario.rows).filter(([, row]) => row.variants.includes('builtin'));
  return rows.flatMap(([rowId, row]) =>
    limits.map(({ name, of, to, ...limit }) => ({
      title: `${describeRow(scenario, row)}, ${name}: ${VARIANTS[of].label} / ${VARIANTS[to].label}`,
      scenario: scenario.id,
      numerator: [rowId, of],
      denominator: [rowId, to],
      ...limit,
    })),
  );
}

/**
 * @param {keyof typeof LINKS} linkId
 * @param {number} docCount
 * @param {string[]} [otherVariants]
 * @returns {Scenario}
 */
function createVisitScenario(linkId, docCount, otherVariants = []) {
  return {
    id: `visit-${linkId}-${docCount}`,
    group: 'visits',
    dataset: 'randomIdNotes',
    docCount,
    link: LINKS[linkId],
    rows: {
      visit: {
        title: `First visit with ${formatCount(docCount)} notes`,
        task: 'visit',
        variants: [...COMPARED_VARIANTS, ...otherVariants],
      },
    },
  };
}

/**
 * @param {string} scenarioId - A first visit.
 * @param {string} variantId - What the plugin is compared with.
 * @param {number} atMost
 * @param {'ms' | 'firstMs'} [metric]
 * @returns {Target}
 */
function createVisitTarget(scenarioId, variantId, atMost, metric = 'ms') {
  const { docCount, link } = SCENARIOS.find(({ id }) => id === scenarioId);
  const notes = `${metric === 'firstMs' ? 'First of' : 'All'} ${formatCount(docCount)} notes`;
  return {
    title: `${notes} on ${link.label}: Plugin / ${VARIANTS[variantId].label}`,
    scenario: scenarioId,
    numerator: ['visit', 'plugin'],
    denominator: ['visit', variantId],
    metric,
    atMost,
  };
}

/**
 * With its engine, the plugin should never be slower than `batch_size: 1000`.
 *
 * @param {Scenario} scenario
 * @returns {Target[]}
 */
function createTunedTargets(scenario) {
  const rows = Object.entries(scenario.rows).filter(([, row]) => row.variants.includes('tuned'));
  return rows.flatMap(([rowId, row]) =>
    row.variants
      .filter((id) => VARIANTS[id].usesPlugin && !VARIANTS[id].withoutWasm)
      .map((id) => ({
        title: `${describeRow(scenario, row)}: ${VARIANTS[id].label} / ${VARIANTS.tuned.label}`,
        scenario: scenario.id,
        numerator: [rowId, id],
        denominator: [rowId, 'tuned'],
        atMost: 1,
        isHiddenIfMet: true,
      })),
  );
}

/**
 * @param {string} version - Of CouchDB.
 * @returns {Scenario}
 */
function createRecipeScenario(version) {
  return {
    id: `cluster-${version}-${DISTANT_NODES_RTT_MS}ms`,
    group: 'reports',
    dataset: 'notes',
    docCount: 1000,
    cluster: { version, rttMs: DISTANT_NODES_RTT_MS },
    maxRuns: SLOW_RUNS,
    rows: {
      pull: {
        title: '1,000 notes from a cluster',
        task: 'pull',
        variants: [...COMPARED_VARIANTS, 'recipe'],
      },
    },
  };
}
