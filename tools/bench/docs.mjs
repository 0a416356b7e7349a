// Generates the charts, and the figures in the README and docs/benchmarks.md. In those two files,
// only the text between `<!-- NAME:begin -->` and `<!-- NAME:end -->` is replaced.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CliError, root } from '../../scripts/lib/run.mjs';
import { formatKilobytes } from '../shared/format.js';
import { renderBarChart, renderScaleChart } from './charts.mjs';
import { isReport, isVisit, SCENARIOS } from './scenarios.mjs';
import {
  formatAllDocuments,
  formatDetails,
  formatFirstDocuments,
  formatNotebook,
  formatScale,
  formatSpeedups,
  formatTargets,
  formatTimes,
  isScaleRow,
  listRows,
} from './tables.mjs';

const BAR_CHART_FILE = 'benchmark-chart.svg';
const SCALE_CHART_FILE = 'benchmark-scale.svg';

/** The first visits in the bar chart: one of each size. */
const BAR_CHART_SCENARIOS = ['visit-slow-4g-50', 'visit-4g-500', 'visit-4g-5000'];

/** The rows in the README, as scenario and row. */
const README_ROWS = [
  ...SCENARIOS.filter(isVisit).map(({ id }) => `${id} visit`),
  'notes-browser pull',
  'notes-node pull',
  'attachments-node pull',
  'reopen sync',
  'tabs-idb fourTabs',
  'photo-edit edit',
];

/** @typedef {import('./results.mjs').Results} Results */

/** @param {Results} results */
export function writeDocs(results) {
  const files = generateDocs(results);
  for (const [path, content] of Object.entries(files)) writeFileSync(join(root, path), content);
  console.log(`Updated ${Object.keys(files).join(', ')}`);
}

/**
 * @param {Results} allResults
 * @returns {Record<string, string>} The content of each file, by its path in the repository.
 */
export function generateDocs(allResults) {
  const results = filterResults(allResults, (scenario) => !isReport(scenario));
  const rows = listRows(results);
  const scaleRows = rows.filter(isScaleRow);
  const barChartRows = rows.filter(({ scenario }) => BAR_CHART_SCENARIOS.includes(scenario.id));
  const barChart = barChartRows.length > 0 ? renderBarChart(barChartRows) : undefined;
  const scaleChart = scaleRows.length > 0 ? renderScaleChart(scaleRows) : undefined;

  return {
    'README.md': fillSections('README.md', {
      chart: formatImage(barChart, `docs/${BAR_CHART_FILE}`),
      measured: formatReadmeTable(rows),
      sizes: formatSizes(results),
    }),
    'docs/benchmarks.md': fillSections('docs/benchmarks.md', {
      chart: formatImage(barChart, BAR_CHART_FILE),
      'all-documents': formatAllDocuments(results),
      'first-documents': formatFirstDocuments(results),
      notebook: formatNotebook(results),
      times: formatTimes(rows.filter((row) => !isScaleRow(row) && !row.scenario.link)),
      targets: formatTargets(results),
      'scale-chart': formatImage(scaleChart, SCALE_CHART_FILE),
      scale: formatScale(results),
      details: formatDetails(results),
      ...formatReportSections(filterResults(allResults, isReport)),
      environment: formatEnvironments(allResults),
    }),
    ...(barChart && { [`docs/${BAR_CHART_FILE}`]: barChart.svg }),
    ...(scaleChart && { [`docs/${SCALE_CHART_FILE}`]: scaleChart.svg }),
  };
}

/**
 * @param {Results} results
 * @param {(scenario: import('./scenarios.mjs').Scenario) => boolean} predicate
 * @returns {Results}
 */
function filterResults(results, predicate) {
  const ids = SCENARIOS.filter(predicate).map(({ id }) => id);
  const entries = Object.entries(results.scenarios).filter(([id]) => ids.includes(id));
  return { ...results, scenarios: Object.fromEntries(entries) };
}

/** @param {Results} results - Those of the group `reports`. */
function formatReportSections(results) {
  const rows = listRows(results);
  const clusterRows = rows.filter(({ scenario }) => scenario.cluster);
  const directionRows = rows.filter(({ scenario }) => !scenario.cluster);
  return {
    cluster: formatSpeedups(clusterRows, ['recipe', 'plugin']),
    directions: formatSpeedups(directionRows, ['plugin']),
    'report-targets': formatTargets(results),
  };
}

/**
 * Returns the content of a Markdown file with the given sections replaced.
 *
 * @param {string} path
 * @param {Record<string, string>} sections
 */
function fillSections(path, sections) {
  let markdown = readFileSync(join(root, path), 'utf8');
  for (const [name, content] of Object.entries(sections)) {
    const begin = `<!-- ${name}:begin -->`;
    const end = `<!-- ${name}:end -->`;
    const pattern = new RegExp(`${begin}[^]*?${end}`);
    if (!pattern.test(markdown)) throw new CliError(`${path} lacks ${begin} and ${end}`);
    markdown = markdown.replace(pattern, () => [begin, content, end].filter(Boolean).join('\n'));
  }
  return markdown;
}

/**
 * @param {import('./charts.mjs').Chart | undefined} chart
 * @param {string} url
 */
function formatImage(chart, url) {
  return chart ? `![${chart.altText}](${url})` : '';
}

/** @param {import('./tables.mjs').MeasuredRow[]} allRows */
function formatReadmeTable(allRows) {
  const rows = allRows.filter((row) => README_ROWS.includes(`${row.scenario.id} ${row.rowId}`));
  if (rows.length === 0) return '';
  const runCounts = new Set(rows.map(({ cells }) => cells.plugin.runs.length));
  const method =
    `Medians of ${[...runCounts].join(' or ')} interleaved runs against CouchDB, with the ` +
    'fastest and the slowest in parentheses. Each run starts in a new process or browser ' +
    'profile, and its result is checked against the server. A first visit lasts from opening ' +
    'the app until all notes are stored, and includes downloading the app and the plugin. ' +
    'A dash means not measured.';
  return `${formatTimes(rows)}\n\n${method}`;
}

/** @param {Results} results */
function formatSizes({ sizes }) {
  if (!sizes) return '';
  return (
    `A minimal Vite app ships ${formatKilobytes(sizes.withoutPlugin)} of gzipped JavaScript with ` +
    `PouchDB alone, and ${formatKilobytes(sizes.withPlugin)} with the plugin and its engine.`
  );
}

/**
 * Lists each distinct environment with the scenarios that were measured in it.
 *
 * @param {Results} results
 */
function formatEnvironments({ scenarios }) {
  /** @type {Map<string, string[]>} */
  const idsByEnvironment = new Map();
  for (const [id, { date, hardware, versions }] of Object.entries(scenarios)) {
    const products = Object.entries(versions).map((entry) => entry.join(' '));
    const environment = `${date}, on ${hardware}, with ${products.join(', ')}`;
    idsByEnvironment.set(environment, [...(idsByEnvironment.get(environment) ?? []), `\`${id}\``]);
  }
  const items = [...idsByEnvironment].map(([text, ids]) => `- ${text}: ${ids.join(', ')}`);
  return items.join('\n');
}
