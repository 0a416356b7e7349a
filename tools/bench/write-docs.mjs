// Implements `--write`: generates docs/benchmarks.md and its chart, and updates the results in the
// README. Sections that are updated separately are delimited by `<!-- NAME:begin -->` and
// `<!-- NAME:end -->`.
import { readFile, writeFile } from 'node:fs/promises';
import os from 'node:os';
import { captureOutput } from '../../scripts/lib/run.mjs';
import { findOrInstallChromium } from '../../scripts/lib/setup.mjs';
import { loadedBy } from '../../scripts/lib/sizes.mjs';
import { PLUGIN_PATH } from '../demo/load-pouchdb.mjs';
import {
  formatCount,
  formatKilobytes,
  formatRatio,
  formatSeconds,
  pluralize,
} from '../doctor/runner/format.js';
import { VARIANT_NAMES } from '../doctor/runner/variants.js';
import { renderChart } from './chart.mjs';
import { formatMarkdownTable } from './markdown.mjs';
import { BOTTLENECK_FRACTION, formatMetric } from './report.mjs';
import { describeScenario, runsInBrowser } from './scenarios.mjs';
import { FIRST_OPTION_COLUMN, formatStartupResults } from './startup.mjs';

const PROJECT_ROOT = new URL('../../', import.meta.url);
const README_URL = new URL('README.md', PROJECT_ROOT);
const BENCHMARKS_URL = new URL('docs/benchmarks.md', PROJECT_ROOT);
const CHART_FILE_NAME = 'benchmark-chart.svg';

/** How many scenarios, counted from the first, appear in the README. */
const README_SCENARIOS = 3;

/** Latency is the bottleneck of a sync that takes fewer than this many round-trip times. */
const LATENCY_BOUND_ROUND_TRIPS = 12;

const COLUMN_TITLES = {
  builtin: 'PouchDB',
  tuned: '`batch_size: 1000`',
  plugin: 'with the plugin',
};

const CHART_LABELS = {
  builtin: 'PouchDB',
  tuned: 'with batch_size 1000',
  plugin: 'with pouchdb-fast-sync',
};

/** @typedef {import('./report.mjs').Summary} Summary */
/** @typedef {{ serverName: string, rounds: number, warmupRuns: number, args: string[] }} RunInfo */

/**
 * Writes the results of the main suite.
 *
 * @param {Summary[]} summaries - Must not include failed runs.
 * @param {RunInfo} runInfo
 */
export async function writeMainResults(summaries, runInfo) {
  const hasAllVariants = summaries.every(({ byMethod }) =>
    VARIANT_NAMES.every((variant) => byMethod[variant]?.ms),
  );
  if (!hasAllVariants) {
    console.log(`Nothing was written: --write needs the results of ${VARIANT_NAMES.join(', ')}.`);
    return;
  }
  const { svg, altText } = createChart(summaries[0]);
  await replaceSection(README_URL, 'measured', formatReadmeSection(summaries, altText));
  await writeFile(new URL(`docs/${CHART_FILE_NAME}`, PROJECT_ROOT), svg);
  await writeFile(BENCHMARKS_URL, await formatBenchmarksPage(summaries, runInfo, altText));
  console.log(`Updated docs/benchmarks.md, docs/${CHART_FILE_NAME} and README.md`);
}

/**
 * Writes the results of `--network`.
 *
 * @param {string} table - The Markdown table that the suite returned.
 */
export async function writeNetworkResults(table) {
  const intro =
    "Readable documents after 10%, 25%, 50% and 100% of the run's duration, out of 10,000 notes " +
    `of 1 kB. Measured in Node with \`live\` and \`retry\`, on ${getToday()}.`;
  await replaceSection(BENCHMARKS_URL, 'network', `${intro}\n\n${applyColumnTitles(table)}`);
  console.log('Updated docs/benchmarks.md');
}

/**
 * Writes the results of `--startup`.
 *
 * @param {import('./startup.mjs').StartupResult[]} results
 */
export async function writeStartupResults(results) {
  const intro =
    `Measured in Node with LevelDB, each run in a new process, on ${getToday()}. ` +
    'In parentheses: the time until the sync has completed in both directions.';
  const table = applyColumnTitles(formatStartupResults(results));
  await replaceSection(BENCHMARKS_URL, 'startup', `${intro}\n\n${table}`);

  const readmeRows = results
    .filter(({ scenario }) => scenario.readmeName)
    .map(({ scenario, byColumn }) => [
      `${scenario.readmeName}, ${scenario.rttMs} ms latency`,
      formatSeconds(byColumn.builtin.readableMs),
      formatSeconds(byColumn.tuned.readableMs),
      formatSeconds((byColumn[FIRST_OPTION_COLUMN] ?? byColumn.plugin).readableMs),
    ]);
  const header = ['Time until readable', ...Object.values(COLUMN_TITLES)];
  await replaceSection(README_URL, 'startup', formatMarkdownTable(header, readmeRows));
  console.log('Updated docs/benchmarks.md and README.md');
}

/**
 * Returns a section of a Markdown file, including its markers.
 *
 * @param {URL} file
 * @param {string} name
 */
async function readSection(file, name) {
  const pattern = new RegExp(`<!-- ${name}:begin -->\\n[^]*<!-- ${name}:end -->`);
  const match = pattern.exec(await readFile(file, 'utf8'));
  if (!match) throw new Error(`${file} lacks the markers ${name}:begin and ${name}:end`);
  return match[0];
}

/**
 * @param {URL} file
 * @param {string} name
 * @param {string} content
 */
async function replaceSection(file, name, content) {
  const oldSection = await readSection(file, name);
  const newSection = `<!-- ${name}:begin -->\n${content}\n<!-- ${name}:end -->`;
  const markdown = await readFile(file, 'utf8');
  // A replacer function keeps `$` in the new section from being interpreted.
  await writeFile(
    file,
    markdown.replace(oldSection, () => newSection),
  );
}

/**
 * Replaces the variant names in a table's header with the titles used in the documentation.
 *
 * @param {string} table
 */
function applyColumnTitles(table) {
  return VARIANT_NAMES.reduce(
    (text, variant) => text.replace(`| ${variant} |`, `| ${COLUMN_TITLES[variant]} |`),
    table,
  );
}

/** @param {Summary} summary */
function createChart({ scenario, byMethod }) {
  const title = `First sync of ${formatFullTitle(scenario)}`.replaceAll('`', '');
  const bars = VARIANT_NAMES.map((variant) => ({
    variant,
    label: CHART_LABELS[variant],
    ms: byMethod[variant].ms,
  }));
  const times = bars.map(({ label, ms }) => `${label} ${formatSeconds(ms)}`);
  return { svg: renderChart(title, bars), altText: `${title}: ${times.join(', ')}` };
}

/**
 * @param {Summary[]} summaries
 * @param {string} chartAltText
 */
function formatReadmeSection(summaries, chartAltText) {
  const rows = summaries
    .slice(0, README_SCENARIOS)
    .map((summary) => [formatFullTitle(summary.scenario), ...formatVariantTimes(summary)]);
  const { eager, lazy } = loadedBy(PLUGIN_PATH);
  const formatSize = (bytes) => formatKilobytes(bytes, bytes < 10_000 ? 1 : 0);
  return `![${chartAltText}](docs/${CHART_FILE_NAME})

${formatMarkdownTable(['First sync of', ...Object.values(COLUMN_TITLES)], rows)}

The plugin adds ${formatSize(eager)} to your app, and loads another ${formatSize(lazy)} when the first replication starts (gzipped).`;
}

/**
 * Formats docs/benchmarks.md. The sections of the other suites are copied from the current file.
 *
 * @param {Summary[]} summaries
 * @param {RunInfo} runInfo
 * @param {string} chartAltText
 */
async function formatBenchmarksPage(summaries, runInfo, chartAltText) {
  const { serverName, rounds, warmupRuns, args } = runInfo;
  const pulls = summaries.filter(({ scenario }) => scenario.direction === 'pull');
  const others = summaries.filter(({ scenario }) => scenario.direction !== 'pull');
  const otherSyncs = others.length > 0 ? `\n## Other syncs\n\n${formatTimesTable(others)}\n` : '';
  const sampling = rounds === 1 ? 'One run per variant' : `Medians of ${rounds} runs per variant`;
  const isolation = warmupRuns
    ? `each after ${pluralize(warmupRuns, 'warm-up run')} in the same process`
    : "each in a new process or browser, so the time includes loading the plugin's engine";
  const argsToRepeat = args.join(' ').replace(/ ?--write| ?--json \S+/g, '');

  return `<!-- Generated by npm run bench -- --write. To change the text, edit tools/bench/write-docs.mjs. -->
# Benchmarks

How long a sync takes with plain PouchDB, with \`batch_size: 1000\` (the best-known way to tune it), and with pouchdb-fast-sync.

![${chartAltText}](${CHART_FILE_NAME})

## First syncs

From a server into an empty local database. In browsers, \`idb\` is PouchDB's default adapter; \`indexeddb\` is the newer one.

${formatTimesTable(pulls)}
${otherSyncs}
"Speedup" is how many times as fast the plugin is as plain PouchDB / as \`batch_size: 1000\`. "Latency" is the round-trip time to the server. Latency between nodes is simulated with a single CouchDB: each request is delayed by one round trip between nodes, or by two if it needs a quorum.

"Bottleneck" is what takes most of the plugin's time. For "local writes", the time in parentheses is what \`bulkDocs\` alone needs for the same documents. "Latency" means that the whole sync takes only a few round trips. All other cases are attributed to "the server".

## App startup

${await readSection(BENCHMARKS_URL, 'startup')}

## Bad connections

${await readSection(BENCHMARKS_URL, 'network')}

## First documents, requests, traffic and memory

${formatResourcesTable(summaries)}

Each cell shows PouchDB / \`batch_size: 1000\` / the plugin. "First 100 documents" is the time until they are readable. Requests in browsers include CORS preflights. Memory is the peak of the Node process. Long tasks block the page's main thread for more than 50 ms; the longest is in parentheses.

## How it was measured

- ${getToday()}, on ${describeMachine()}
- ${(await getVersions(summaries, serverName)).join(', ')}
- The server, the browser and Node run on the same machine. A proxy adds the latency.
- ${sampling}. The variants run in turn, ${isolation}.
- After every run, the source and the target were compared and found to be equal.

## Run it yourself

In a clone of the repository:

\`\`\`sh
npm run bench -- ${argsToRepeat} --write
npm run bench -- --help
\`\`\`

The benchmark installs and starts CouchDB 3.3.1 with \`micromamba\` (Linux on x86-64). For another server or version, set \`COUCH_URL=http://admin:password@localhost:5984\`. Databases named \`fast-sync-bench-*\` are created there, and deleted at the end. If no CouchDB is available, the benchmark uses an embedded server, which is single-threaded and slower.
`;
}

/** @param {Summary[]} summaries */
function formatTimesTable(summaries) {
  const header = [
    '',
    'Latency',
    'Local database',
    ...Object.values(COLUMN_TITLES),
    'Speedup',
    'Bottleneck',
  ];
  const rows = summaries.map((summary) => [
    ...Object.values(describeScenario(summary.scenario)),
    ...formatVariantTimes(summary),
    `${formatRatio(summary.speedupOverBuiltin)} / ${formatRatio(summary.speedupOverTuned)}`,
    describeBottleneck(summary),
  ]);
  return formatMarkdownTable(header, rows, ['Latency', 'Local database', 'Bottleneck']);
}

/** @param {Summary[]} summaries */
function formatResourcesTable(summaries) {
  const header = [
    '',
    'Latency',
    'Local database',
    'First 100 documents',
    'Requests',
    'Traffic (MB)',
    'Memory (MB)',
    'Long tasks',
  ];
  const rows = summaries.map((summary) => [
    ...Object.values(describeScenario(summary.scenario)),
    formatMetric(summary, 'firstScreenMs', (ms) => formatSeconds(ms)),
    formatMetric(summary, 'requests', formatCount),
    formatMetric(summary, 'bytes', (bytes) => (bytes / 1e6).toFixed(1)),
    formatMetric(summary, 'peakMemoryBytes', (bytes) => formatCount(bytes / 1e6)),
    formatMetric(summary, 'longTasks', (count, { longestTaskMs }) =>
      count > 0 ? `${formatCount(count)} (${formatCount(longestTaskMs)} ms)` : '0',
    ),
  ]);
  return formatMarkdownTable(header, rows, ['Latency', 'Local database']);
}

/** @param {Summary} summary */
function formatVariantTimes({ byMethod }) {
  return VARIANT_NAMES.map((variant) => formatSeconds(byMethod[variant].ms));
}

/**
 * Names what takes most of the plugin's time.
 *
 * @param {Summary} summary
 */
function describeBottleneck({ scenario, byMethod }) {
  const { ms } = byMethod.plugin;
  const writesMs = byMethod.baseline1000?.ms ?? byMethod.baseline?.ms;
  if (writesMs > ms * BOTTLENECK_FRACTION) return `local writes (${formatSeconds(writesMs)})`;
  const roundTrips = ms / (scenario.rttMs + scenario.clusterRttMs);
  if (roundTrips < LATENCY_BOUND_ROUND_TRIPS) {
    return `latency (${Math.round(roundTrips)} round trips)`;
  }
  return 'the server';
}

/**
 * For example: "10,000 notes of 1 kB, 45 ms latency (Node, in memory)".
 *
 * @param {import('./scenarios.mjs').Scenario} scenario
 */
function formatFullTitle(scenario) {
  const { title, latency, localDatabase } = describeScenario(scenario);
  if (scenario.clusterRttMs) return `${title}, ${latency} (${localDatabase})`;
  return `${title}, ${scenario.rttMs ? latency : 'no'} latency (${localDatabase})`;
}

function describeMachine() {
  const cpus = os.cpus();
  const gigabytes = Math.round(os.totalmem() / 2 ** 30);
  return `${cpus.length} cores (${cpus[0].model.trim()}), ${gigabytes} GB of memory, ${os.type()}`;
}

/**
 * @param {Summary[]} summaries
 * @param {string} serverName
 */
async function getVersions(summaries, serverName) {
  const readVersion = async (/** @type {string} */ manifest) =>
    JSON.parse(await readFile(new URL(manifest, PROJECT_ROOT), 'utf8')).version;
  const versions = [
    `pouchdb-fast-sync ${await readVersion('package.json')}`,
    `PouchDB ${await readVersion('node_modules/pouchdb/package.json')}`,
    serverName,
    `Node ${process.versions.node}`,
  ];
  if (summaries.some(({ scenario }) => runsInBrowser(scenario))) {
    const chromium = captureOutput((await findOrInstallChromium()) ?? '', ['--version']);
    if (chromium) versions.push(/^Chromium [\d.]+/.exec(chromium)?.[0] ?? chromium);
  }
  return versions;
}

function getToday() {
  return new Date().toISOString().slice(0, 10);
}
