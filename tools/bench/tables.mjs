// Formats results as Markdown tables. Scenarios without results are left out, and a table without
// rows is an empty string.
import { isDeepStrictEqual } from 'node:util';
import { formatCount, formatMegabytes, formatSeconds } from '../shared/format.js';
import { median, summarize } from '../shared/statistics.js';
import {
  describeSetup,
  isVisit,
  MEMORY_TARGET_BYTES,
  SCENARIOS,
  TARGETS,
  VARIANTS,
} from './scenarios.mjs';

/** The columns of the table of times. The other variants appear in the details. */
const TIME_COLUMNS = ['builtin', 'tuned', 'plugin', 'noWasm'];

const VISIT_COLUMNS = [...TIME_COLUMNS, 'minimal'];

const NOT_MEASURED = '–';

/** @typedef {import('./results.mjs').Cell} Cell */
/** @typedef {import('./results.mjs').Results} Results */
/** @typedef {keyof import('./results.mjs').Run} Metric */

/**
 * @typedef {object} MeasuredRow
 * @property {import('./scenarios.mjs').Scenario} scenario
 * @property {string} rowId
 * @property {string} title - Including the scenario's setup.
 * @property {Record<string, Cell>} cells - By variant.
 */

/**
 * Lists the rows that have results, in the order of `SCENARIOS`.
 *
 * @param {Results} results
 * @returns {MeasuredRow[]}
 */
export function listRows(results) {
  return SCENARIOS.flatMap((scenario) =>
    Object.entries(scenario.rows).flatMap(([rowId, { title }]) => {
      const cells = results.scenarios[scenario.id]?.cells[rowId];
      if (!cells) return [];
      return { scenario, rowId, cells, title: `${title} (${describeSetup(scenario)})` };
    }),
  );
}

/** @param {MeasuredRow} row */
export function isScaleRow({ scenario }) {
  return scenario.group === 'scale';
}

/**
 * @param {Cell} cell
 * @param {Metric} metric
 */
export function getMedian({ runs }, metric) {
  return median(runs.map((run) => run[metric]));
}

/** @param {MeasuredRow[]} rows */
export function formatTimes(rows) {
  return formatTable(
    ['', ...TIME_COLUMNS.map((id) => VARIANTS[id].label)],
    rows.map(({ title, cells }) => [title, ...TIME_COLUMNS.map((id) => formatTime(cells[id]))]),
  );
}

/**
 * Formats how long the first visits took to store all documents.
 *
 * @param {Results} results
 */
export function formatAllDocuments(results) {
  return formatVisits(results, 'Until all notes are stored', 'ms');
}

/**
 * Formats how long the first visits took to store the first documents.
 *
 * @param {Results} results
 */
export function formatFirstDocuments(results) {
  return formatVisits(results, 'Until the first notes are stored', 'firstMs');
}

/**
 * @param {Results} results
 * @param {string} heading
 * @param {Metric} metric
 */
function formatVisits(results, heading, metric) {
  const rows = listRows(results).filter(({ scenario }) => isVisit(scenario));
  return formatTable(
    [heading, ...VISIT_COLUMNS.map((id) => VARIANTS[id].label)],
    rows.map(({ title, cells }) => [
      title,
      ...VISIT_COLUMNS.map((id) => formatTime(cells[id], metric)),
    ]),
  );
}

/**
 * Formats how long the notebook took until its notes, and its files too, were stored.
 *
 * @param {Results} results
 */
export function formatNotebook(results) {
  const row = listRows(results).find(({ scenario }) => scenario.id === 'notebook');
  if (!row) return '';
  return formatTable(
    [row.title, 'All notes readable', 'Everything stored'],
    Object.entries(row.cells).map(([variantId, cell]) => [
      VARIANTS[variantId].label,
      formatMedian(cell, 'notesMs', formatSeconds),
      formatMedian(cell, 'ms', formatSeconds),
    ]),
  );
}

/**
 * Formats the times of all variants that the rows have, and how many times faster than the built-in
 * replicator some of them are.
 *
 * @param {MeasuredRow[]} rows
 * @param {string[]} comparedIds - Keys of `VARIANTS`.
 */
export function formatSpeedups(rows, comparedIds) {
  const variantIds = Object.keys(VARIANTS).filter((id) => rows.some(({ cells }) => cells[id]));
  const header = [
    '',
    ...variantIds.map((id) => VARIANTS[id].label),
    ...comparedIds.map((id) => `${VARIANTS.builtin.label} / ${VARIANTS[id].label}`),
  ];
  const formatSpeedup = (/** @type {Cell} */ builtin, /** @type {Cell} */ cell) =>
    builtin && cell ? getRatios(builtin, cell).median.toFixed(1) : NOT_MEASURED;
  return formatTable(
    header,
    rows.map(({ title, cells }) => [
      title,
      ...variantIds.map((id) => formatTime(cells[id])),
      ...comparedIds.map((id) => formatSpeedup(cells.builtin, cells[id])),
    ]),
  );
}

/**
 * Formats the time and the traffic of every cell, followed by the reasons for any failures.
 *
 * @param {Results} results
 */
export function formatDetails(results) {
  const rows = [];
  const failures = [];
  for (const { title, cells } of listRows(results).filter((row) => !isScaleRow(row))) {
    for (const [index, [variantId, cell]] of Object.entries(cells).entries()) {
      const { label } = VARIANTS[variantId];
      rows.push([
        index === 0 ? title : '',
        label,
        formatTime(cell),
        formatMedian(cell, 'idleMs', formatSeconds),
        formatMedian(cell, 'requests', formatCount),
        formatMedian(cell, 'bytesDown', (bytes) => formatMegabytes(bytes, 2)),
        formatMedian(cell, 'bytesUp', (bytes) => formatMegabytes(bytes, 2)),
      ]);
      if (cell.failure) {
        failures.push(`${title}: run ${cell.runs.length + 1} of ${label} failed: ${cell.failure}`);
      }
    }
  }
  const header = ['', 'Variant', 'Time', 'Until idle', 'Requests', 'Download', 'Upload'];
  return [formatTable(header, rows, 2), ...failures].join('\n\n');
}

/** @param {Results} results */
export function formatScale(results) {
  const rows = listRows(results)
    .filter(isScaleRow)
    .flatMap(({ scenario, rowId, cells }) =>
      Object.entries(cells).map(([variantId, cell]) => [
        formatCount(scenario.docCount),
        describeOperation(scenario.rows[rowId].title, variantId),
        String(cell.runs.length),
        formatTime(cell),
        formatMedian(cell, 'allocatedBytes', formatMemory),
        formatMedian(cell, 'rssBytes', formatMemory),
      ]),
    );
  const header = ['Documents', 'Operation', 'Runs', 'Time', 'Peak allocated', 'Peak RSS'];
  return formatTable(header, rows, 2);
}

/**
 * Names a cell of a scale scenario.
 *
 * @param {string} rowTitle
 * @param {string} variantId
 */
export function describeOperation(rowTitle, variantId) {
  const { usesPlugin, label } = VARIANTS[variantId];
  return usesPlugin ? rowTitle : `${rowTitle}, PouchDB with ${label}`;
}

/** @param {Results} results */
export function formatTargets(results) {
  const ratioRows = TARGETS.flatMap((target) => {
    const cells = results.scenarios[target.scenario]?.cells;
    if (!cells) return [];
    const [numerator, denominator] = [target.numerator, target.denominator].map(
      ([rowId, variantId]) => cells[rowId][variantId],
    );
    return [formatRatioTarget(target, getRatios(numerator, denominator, target.metric))];
  });
  const rows = [...ratioRows, ...formatTunedTarget(results), ...formatMemoryTargets(results)];
  return formatTable(['', 'Target', 'Measured', 'Result'], rows);
}

/**
 * Formats the target that the plugin is never slower than `batch_size: 1000`, for the cell that
 * comes closest to missing it, and for every cell that does. It leaves out those in `TARGETS`,
 * and those without WebAssembly, which only have to keep up with PouchDB's defaults.
 *
 * @param {Results} results
 */
function formatTunedTarget(results) {
  const comparisons = listRows(results)
    .filter(({ cells }) => cells.tuned && !cells.tuned.failure)
    .flatMap(({ scenario, rowId, title, cells }) =>
      Object.keys(cells)
        .filter((variantId) => VARIANTS[variantId].usesPlugin && !VARIANTS[variantId].withoutWasm)
        .filter((variantId) => !hasTunedTarget(scenario.id, rowId, variantId))
        .map((variantId) => ({
          title: `${title}: ${VARIANTS[variantId].label} / ${VARIANTS.tuned.label}`,
          ratios: getRatios(cells[variantId], cells.tuned),
        })),
    )
    .sort((a, b) => b.ratios.median - a.ratios.median);
  return comparisons
    .filter(({ ratios }, index) => index === 0 || ratios.median > 1)
    .map(({ title, ratios }) => formatRatioTarget({ title, atMost: 1 }, ratios));
}

/**
 * Tells whether `TARGETS` compares a cell with `batch_size: 1000`.
 *
 * @param {string} scenarioId
 * @param {string} rowId
 * @param {string} variantId
 */
function hasTunedTarget(scenarioId, rowId, variantId) {
  return TARGETS.some(
    ({ scenario, numerator, denominator }) =>
      scenario === scenarioId &&
      isDeepStrictEqual(numerator, [rowId, variantId]) &&
      isDeepStrictEqual(denominator, [rowId, 'tuned']),
  );
}

/** @param {Results} results */
function formatMemoryTargets(results) {
  const largest = SCENARIOS.findLast(({ group }) => group === 'scale');
  const rows = listRows(results).filter(({ scenario }) => scenario === largest);
  if (rows.length === 0) return [];
  /** @type {[Metric, string][]} */
  const metrics = [
    ['allocatedBytes', 'Peak allocated memory'],
    ['rssBytes', 'Peak RSS, including mapped files,'],
  ];
  return metrics.map(([metric, name]) => {
    const bytes = Math.max(...rows.map(({ cells }) => getMedian(cells.plugin, metric)));
    return [
      `${name} of any operation on ${formatCount(largest.docCount)} documents`,
      `below ${formatMemory(MEMORY_TARGET_BYTES)}`,
      formatMemory(bytes),
      formatVerdict(bytes < MEMORY_TARGET_BYTES),
    ];
  });
}

/**
 * Summarizes the ratios of the runs that belong to the same round.
 *
 * @param {Cell} numerator
 * @param {Cell} denominator
 * @param {Metric} [metric]
 */
function getRatios(numerator, denominator, metric = 'ms') {
  return summarize(
    numerator.runs.map((run, round) => run[metric] / denominator.runs[round][metric]),
  );
}

/**
 * @param {{ title: string, atMost?: number, atLeast?: number }} target
 * @param {ReturnType<typeof summarize>} ratios
 */
function formatRatioTarget({ title, atMost, atLeast }, ratios) {
  const { min, max } = ratios;
  const spread = min === max ? '' : ` (${min.toFixed(2)}–${max.toFixed(2)})`;
  return [
    title,
    atMost ? `at most ${atMost}` : `at least ${atLeast}`,
    ratios.median.toFixed(2) + spread,
    formatVerdict(atMost ? ratios.median <= atMost : ratios.median >= atLeast),
  ];
}

/** @param {boolean} isMet */
function formatVerdict(isMet) {
  return isMet ? 'met' : '**missed**';
}

/**
 * Formats the median with the minimum and the maximum: "6.42 s (6.30–6.91)".
 *
 * @param {Cell | undefined} cell
 * @param {Metric} [metric]
 */
function formatTime(cell, metric = 'ms') {
  if (!cell) return NOT_MEASURED;
  if (cell.failure) return 'failed';
  const times = summarize(cell.runs.map((run) => run[metric]));
  if (cell.runs.length === 1) return formatSeconds(times.median);
  const [min, max] = [times.min, times.max].map((ms) => formatSeconds(ms).replace(' s', ''));
  return `${formatSeconds(times.median)} (${min}–${max})`;
}

/**
 * @param {Cell} cell
 * @param {Metric} metric
 * @param {(value: number) => string} format
 */
function formatMedian(cell, metric, format) {
  if (cell.failure || !(metric in cell.runs[0])) return NOT_MEASURED;
  if (cell.runs.some((run) => run[metric] === null)) return 'not reached';
  return format(getMedian(cell, metric));
}

/** @param {number} bytes */
function formatMemory(bytes) {
  return `${formatCount(bytes / 1e6)} MB`;
}

/**
 * @param {string[]} header
 * @param {string[][]} rows
 * @param {number} [textColumns] - How many columns to align left. The rest are aligned right.
 */
function formatTable(header, rows, textColumns = 1) {
  if (rows.length === 0) return '';
  const alignments = header.map((_, column) => (column < textColumns ? '---' : '---:'));
  return [header, alignments, ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
