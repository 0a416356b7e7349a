// `npm run bench -- --startup`: measures how long users wait after starting an app until the
// documents that they care about are readable. Each run is a two-way sync in a new process, with
// its own LevelDB database.
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { loadPouchDB } from '../demo/load-pouchdb.mjs';
import { median } from '../doctor/diagnose/statistics.js';
import { withTempDir } from '../doctor/lib/temp-dir.js';
import { serveParent, withChild } from '../doctor/runner/child-process.js';
import { formatSeconds } from '../doctor/runner/format.js';
import { measureReplication } from '../doctor/runner/measure.js';
import { runVariants, VARIANT_NAMES } from '../doctor/runner/variants.js';
import { DATASETS } from './datasets.mjs';
import { formatMarkdownTable } from './markdown.mjs';

/** How many recent notes a new device waits for. */
const RECENT_DOCS = 200;

/** The title of the extra column in which the plugin runs with its `first` option. */
export const FIRST_OPTION_COLUMN = 'with `first`';

/** @type {Record<string, Pick<SyncParams, 'variant' | 'options'>>} */
const COLUMNS = {
  builtin: { variant: 'builtin' },
  tuned: { variant: 'tuned' },
  plugin: { variant: 'plugin' },
  [FIRST_OPTION_COLUMN]: {
    variant: 'plugin',
    options: { fastSync: { first: { limit: RECENT_DOCS } } },
  },
};

/** @typedef {import('./environment.mjs').Environment} Environment */
/** @typedef {import('../demo/sample-notes.mjs').Leaf} Leaf */

/**
 * @typedef {object} SyncParams
 * @property {import('../doctor/runner/variants.js').Variant} variant
 * @property {object} [options] - Replication options to add to those of the variant.
 * @property {string} [pluginPath]
 * @property {string} url
 * @property {string} directory - The local database.
 * @property {string[]} awaitedIds - The documents that the user is waiting for.
 * @property {number} [requiredCount] - How many of them must be readable. Default: all.
 * @property {boolean} [runToCompletion] - Continue after they are readable, and report `totalMs`.
 * @property {object[]} [localEdits] - Documents to write locally after the sync has completed.
 */

/** @typedef {{ readableMs: number, totalMs?: number }} SyncTimes */
/** @typedef {Omit<SyncParams, 'url' | 'awaitedIds'>} RunParams */

/**
 * @typedef {object} StartupScenario
 * @property {string} name
 * @property {string} [readmeName] - Set if the scenario appears in the README.
 * @property {number} rttMs
 * @property {number} docs - The number of notes on the server.
 * @property {string[]} columns - Keys of `COLUMNS`.
 * @property {(environment: Environment, notes: Leaf[], params: RunParams) => Promise<SyncTimes>} run
 */

/** @typedef {{ scenario: StartupScenario, byColumn: Record<string, SyncTimes> }} StartupResult */

const REOPEN_SCENARIO = {
  name: 'Reopened app: 10 new notes on the server, 2 on the device',
  docs: 1000,
  columns: VARIANT_NAMES,
  run: runReopenedApp,
};

/** @type {StartupScenario[]} */
const SCENARIOS = [
  { ...REOPEN_SCENARIO, rttMs: 166, readmeName: 'New changes when the app is reopened' },
  { ...REOPEN_SCENARIO, rttMs: 45 },
  {
    name: `New device: ${RECENT_DOCS} recent notes of 10,000`,
    readmeName: `[${RECENT_DOCS} recent notes](docs/usage.md#recent-notes-first) of 10,000, on a new device`,
    rttMs: 45,
    docs: 10_000,
    columns: Object.keys(COLUMNS),
    run: runRecentNotes,
  },
  {
    name: 'New device: 100 notes among 9,900 deleted ones',
    rttMs: 45,
    docs: 10_000,
    columns: VARIANT_NAMES,
    run: runMostlyDeleted,
  },
];

/**
 * @param {Environment} environment
 * @param {import('./options.mjs').BenchOptions} options
 * @returns {Promise<StartupResult[]>} The median times of each scenario.
 */
export async function runStartupSuite(environment, { rounds, pluginPath }) {
  const results = [];
  for (const scenario of SCENARIOS) {
    const notes = await DATASETS.notes.generate(scenario.docs);
    await environment.proxy.setRtt(scenario.rttMs);

    /** @param {string} column */
    const runColumn = (column) =>
      withTempDir(async (tempDir) => {
        const params = { ...COLUMNS[column], pluginPath, directory: path.join(tempDir, 'local') };
        const times = await scenario.run(environment, notes, params);
        console.error(`  ${scenario.name}, ${scenario.rttMs} ms, ${column}: ${formatTimes(times)}`);
        return times;
      });
    const roundResults = [];
    for (let round = 0; round < rounds; round++) {
      roundResults.push(await runVariants(runColumn, { names: scenario.columns, rotateBy: round }));
    }

    const medians = scenario.columns.map((column) => {
      const runs = roundResults.map((byColumn) => byColumn[column]);
      const readableMs = median(runs.map((run) => run.readableMs));
      const totalMs = median(runs.flatMap((run) => run.totalMs ?? []));
      return [column, { readableMs, totalMs }];
    });
    results.push({ scenario, byColumn: Object.fromEntries(medians) });
  }
  return results;
}

/**
 * @param {StartupResult[]} results
 * @returns {string} A Markdown table.
 */
export function formatStartupResults(results) {
  const columns = Object.keys(COLUMNS);
  const rows = results.map(({ scenario, byColumn }) => [
    scenario.name,
    `${scenario.rttMs} ms`,
    ...columns.map((column) => (byColumn[column] ? formatTimes(byColumn[column]) : '')),
  ]);
  return formatMarkdownTable(['Time until readable', 'Latency', ...columns], rows, ['Latency']);
}

/** @param {SyncTimes} times */
function formatTimes({ readableMs, totalMs }) {
  const readable = formatSeconds(readableMs, 2);
  return totalMs ? `${readable} (${formatSeconds(totalMs, 2)})` : readable;
}

/**
 * Syncs once, adds documents on both sides, and times the second sync.
 *
 * @type {StartupScenario['run']}
 */
async function runReopenedApp(environment, notes, params) {
  // This scenario writes to the server, so each run needs its own database.
  const dbName = await environment.createDatabase();
  const url = environment.getDatabaseUrl(dbName, { useProxy: true });
  const writeToServer = (/** @type {object[]} */ docs) =>
    environment.request('POST', `/${dbName}/_bulk_docs`, JSON.stringify({ docs }));
  const syncParams = { ...params, url, runToCompletion: true };
  try {
    await writeToServer(notes.map(({ _rev, _revisions, ...doc }) => doc));
    await syncInChild({ ...syncParams, awaitedIds: [], localEdits: createNewDocs('device', 2) });
    const newDocs = createNewDocs('server', 10);
    await writeToServer(newDocs);
    return await syncInChild({ ...syncParams, awaitedIds: getIds(newDocs) });
  } finally {
    await environment.deleteDatabase(dbName);
  }
}

/** @type {StartupScenario['run']} */
async function runRecentNotes(environment, notes, params) {
  const dbName = await environment.getSeededDatabase('recent-notes', notes);
  return syncInChild({
    ...params,
    url: environment.getDatabaseUrl(dbName, { useProxy: true }),
    // CouchDB interleaves the changes of its shards, so the feed is only roughly in write order.
    // Any of the last 1,000 notes therefore counts as recent.
    awaitedIds: getIds(notes.slice(-5 * RECENT_DOCS)),
    requiredCount: RECENT_DOCS,
  });
}

/** @type {StartupScenario['run']} */
async function runMostlyDeleted(environment, notes, params) {
  const isKept = (/** @type {number} */ index) => index % 100 === 99;
  const leaves = notes.map((note, index) => {
    const { _id, _rev, _revisions } = note;
    return isKept(index) ? note : { _id, _rev, _revisions, _deleted: true };
  });
  const dbName = await environment.getSeededDatabase('mostly-deleted', leaves);
  return syncInChild({
    ...params,
    url: environment.getDatabaseUrl(dbName, { useProxy: true }),
    awaitedIds: getIds(notes.filter((_note, index) => isKept(index))),
  });
}

/**
 * @param {string} idPrefix
 * @param {number} count
 */
function createNewDocs(idPrefix, count) {
  return Array.from({ length: count }, (_, index) => ({
    _id: `${idPrefix}-${index}`,
    text: 'new',
  }));
}

/** @param {{ _id: string }[]} docs */
function getIds(docs) {
  return docs.map(({ _id }) => _id);
}

/**
 * @param {SyncParams} params
 * @returns {Promise<SyncTimes>}
 */
function syncInChild(params) {
  return withChild(new URL(import.meta.url), (child) => child.call('sync', params));
}

/**
 * The child process's side of {@link syncInChild}.
 *
 * @param {SyncParams} params
 * @returns {Promise<SyncTimes>}
 */
async function sync(params) {
  const { variant, options, url, awaitedIds, requiredCount = awaitedIds.length } = params;
  const PouchDB = await loadPouchDB(variant, params.pluginPath);
  const db = new PouchDB(params.directory);
  await db.info();

  /** @type {number | undefined} */
  let readableMs;
  /** @type {(times: SyncTimes) => void} */
  let onReadable;
  const readable = new Promise((resolve) => {
    onReadable = resolve;
  });
  const measurement = measureReplication(variant, (syncOptions) => db.sync(url, syncOptions), {
    options,
    observe(replication, elapsedMs) {
      const checkReadable = async () => {
        const { rows } = await db.allDocs({ keys: awaitedIds });
        if (rows.filter((row) => !row.error).length < requiredCount) return;
        readableMs ??= elapsedMs();
        onReadable({ readableMs });
      };
      replication.on('first', checkReadable);
      replication.on('change', checkReadable);
    },
  });
  const completed = measurement.then(async ({ ms }) => {
    if (params.localEdits) await db.bulkDocs(params.localEdits);
    await db.close();
    return { readableMs, totalMs: ms };
  });
  return params.runToCompletion ? completed : Promise.race([readable, completed]);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) serveParent({ sync });
