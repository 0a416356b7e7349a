// Generates the chart, and the figures in the README, docs/benchmarks.md and docs/usage.md. In those
// files, only the text between `<!-- NAME:begin -->` and `<!-- NAME:end -->` is replaced.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CliError, root } from '../../scripts/lib/run.mjs';
import { renderBarChart } from './charts.mjs';
import { formatLoadTimes, formatSizes, formatSummary } from './prose.mjs';
import {
  formatIndexAdvice,
  formatLists,
  formatMedians,
  formatScale,
  formatTargets,
  formatTimes,
  listRows,
} from './tables.mjs';

/** The files that are generated, wholly or in part, by their paths in the repository. */
export const DOC_PATHS = {
  readme: 'README.md',
  page: 'docs/benchmarks.md',
  usage: 'docs/usage.md',
  chart: 'docs/benchmark-chart.svg',
};

/** The rows in the bar chart, as scenario and row. It has a first visit of each size. */
const CHART_ROWS = [
  'list-cable find',
  'visit-slow-4g-50 visit',
  'visit-4g-500 visit',
  'visit-4g-5000 visit',
];

/** The rows in the README, as scenario and row. */
const README_ROWS = [
  'list-cable find',
  'visit-slow-4g-50 visit',
  'visit-4g-5000 visit',
  'notebook visit',
  'first-edit edit',
  'reopen sync',
  'cluster-3.3.1-166ms pull',
  'couchdb-160 pull',
];

/** @typedef {import('./results.mjs').Results} Results */
/** @typedef {import('./results.mjs').ScenarioResult} ScenarioResult */

/** @param {Results} results */
export function writeDocs(results) {
  const files = generateDocs(results);
  for (const [path, content] of Object.entries(files)) writeFileSync(join(root, path), content);
  console.log(`Updated ${Object.keys(files).join(', ')}`);
}

/**
 * @param {Results} results
 * @returns {Record<string, string>} The content of each file, by its path in the repository.
 */
export function generateDocs(results) {
  const rows = listRows(results);
  const getRowsOf = (/** @type {string[]} */ ...groups) =>
    rows.filter(({ scenario }) => groups.includes(scenario.group));
  const selectRows = (/** @type {string[]} */ names) =>
    rows.filter(({ scenario, rowId }) => names.includes(`${scenario.id} ${rowId}`));
  const chart = renderBarChart(selectRows(CHART_ROWS));

  return {
    [DOC_PATHS.readme]: fillSections(DOC_PATHS.readme, {
      chart: `![${chart.altText}](${DOC_PATHS.chart})`,
      measured: formatMedians(selectRows(README_ROWS)) + formatSeriesWarning(results),
      sizes: formatSizes(results),
      summary: formatSummary(results),
    }),
    [DOC_PATHS.page]: fillSections(DOC_PATHS.page, {
      environment: listSeries(results).map(formatSeries).join('\n') + formatSeriesWarning(results),
      lists: formatLists(results),
      loading: formatLoadTimes(results),
      visits: [
        formatTimes(getRowsOf('visits'), 'Until everything is stored'),
        formatTimes(rows, 'Until all notes are readable', 'notesMs'),
      ].join('\n\n'),
      times: formatTimes(getRowsOf('browser', 'node'), ''),
      reports: formatTimes(getRowsOf('reports'), ''),
      scale: formatScale(results),
      targets: formatTargets(results),
    }),
    [DOC_PATHS.usage]: fillSections(DOC_PATHS.usage, { indexes: formatIndexAdvice(results) }),
    [DOC_PATHS.chart]: chart.svg,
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
 * Groups the scenarios that were measured on the same machine and at the same commit.
 *
 * @param {Results} results
 * @returns {ScenarioResult[][]}
 */
function listSeries({ scenarios }) {
  /** @type {Record<string, ScenarioResult[]>} */
  const series = {};
  for (const result of Object.values(scenarios)) {
    const key = `${result.commit} ${result.hardware}`;
    series[key] ??= [];
    series[key].push(result);
  }
  return Object.values(series);
}

/** @param {ScenarioResult[]} series */
function formatSeries(series) {
  const [{ commit, hardware }] = series;
  const listDistinct = (/** @type {string[]} */ texts) => [...new Set(texts)].sort().join(', ');
  const dates = listDistinct(series.map(({ date }) => date));
  const versions = series.flatMap((result) => Object.entries(result.versions));
  const products = listDistinct(versions.map((entry) => entry.join(' ')));
  return `- Commit ${commit}, measured on ${dates}: ${hardware}, ${products}.`;
}

/** @param {Results} results */
function formatSeriesWarning(results) {
  if (listSeries(results).length <= 1) return '';
  return '\n\nThe rows come from different machines or commits, so only compare times within a row.';
}
