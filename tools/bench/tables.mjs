// Formats results as Markdown tables. Scenarios without results are left out, and a table without
// rows is an empty string.
import { formatCount, formatMegabytes, formatSeconds } from '../shared/format.js';
import { median, summarize } from '../shared/statistics.js';
import {
  COMPARED_VARIANTS,
  describeRow,
  LONG_TASK_MS,
  MEMORY_TARGET_BYTES,
  SCENARIOS,
  TARGETS,
  VARIANTS,
} from './scenarios.mjs';

const COMPARED_LABELS = COMPARED_VARIANTS.map((id) => VARIANTS[id].label);

const LIST_HEADINGS = [
  'List has rows',
  'List is right',
  'All stored',
  'Index caught up',
  'Longest task',
];

/** The rows of the scenario `list-cable` that docs/usage.md compares, with their labels there. */
const INDEX_ADVICE_LABELS = {
  find: 'A pouchdb-find index',
  largeBatches: 'The index in batches of 250',
  memory: 'A list sorted in memory',
  indexeddb: 'The index in `indexeddb`',
};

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
    Object.entries(scenario.rows).flatMap(([rowId, row]) => {
      const cells = results.scenarios[scenario.id]?.cells[rowId];
      if (!cells) return [];
      return { scenario, rowId, cells, title: describeRow(scenario, row) };
    }),
  );
}

/** @param {MeasuredRow} row */
function isScaleRow({ scenario }) {
  return scenario.group === 'scale';
}

/**
 * @param {Cell} cell
 * @param {Metric} metric
 */
export function getMedian({ runs }, metric) {
  return median(runs.map((run) => run[metric]));
}

/**
 * Formats plain medians. A row that has `first` is preceded by the times of its list, and one that
 * has `filesLast` is followed by the times of its notes.
 *
 * @param {MeasuredRow[]} rows
 */
export function formatMedians(rows) {
  const lines = rows.flatMap(({ title, cells }) => {
    const format = (/** @type {string[]} */ variantIds, /** @type {Metric} */ metric) =>
      variantIds.map((id) => formatSeconds(getMedian(cells[id], metric)));
    const times = format(COMPARED_VARIANTS, 'ms');
    if (cells.first) {
      const listTimes = format(['builtin', 'tuned', 'first'], 'rightListMs');
      return [
        [`${title} until the newest are listed, plugin with \`first\``, ...listTimes],
        ['The same until all notes are stored, without `first`', ...times],
      ];
    }
    const line = [title, ...times];
    if (!cells.filesLast) return [line];
    const noteTimes = format(['builtin', 'tuned', 'filesLast'], 'notesMs');
    return [line, ['The same until all notes are readable, plugin with `filesLast`', ...noteTimes]];
  });
  return formatTable(['', ...COMPARED_LABELS], lines);
}

/**
 * Formats medians with their ranges, for the rows that compare the replicators by this metric.
 *
 * @param {MeasuredRow[]} rows
 * @param {string} heading
 * @param {Metric} [metric]
 */
export function formatTimes(rows, heading, metric = 'ms') {
  const comparisons = rows.filter(({ cells }) => cells.tuned && metric in cells.tuned.runs[0]);
  const lines = comparisons.map(({ title, cells }) => {
    const times = COMPARED_VARIANTS.map((id) => formatTime(cells[id], metric));
    const otherTimes = Object.keys(cells)
      .filter((id) => !COMPARED_VARIANTS.includes(id))
      .map((id) => `${VARIANTS[id].label}: ${formatTime(cells[id], metric)}`);
    return [title, ...times, otherTimes.join('<br>')];
  });
  return formatTable([heading, ...COMPARED_LABELS, 'Other variants'], lines);
}

/**
 * Formats the time and the traffic of every cell.
 *
 * @param {Results} results
 */
export function formatDetails(results) {
  const rows = listRows(results).filter((row) => !isScaleRow(row));
  const lines = rows.flatMap(({ title, cells }) =>
    Object.entries(cells).map(([variantId, cell], index) => [
      index === 0 ? title : '',
      VARIANTS[variantId].label,
      formatTime(cell),
      formatCount(getMedian(cell, 'requests')),
      formatMegabytes(getMedian(cell, 'bytesDown'), 2),
      formatMegabytes(getMedian(cell, 'bytesUp'), 2),
    ]),
  );
  return formatTable(['', 'Variant', 'Time', 'Requests', 'Download', 'Upload'], lines);
}

/**
 * Formats a table for each row of the app with an index.
 *
 * @param {Results} results
 */
export function formatLists(results) {
  const rows = listRows(results).filter(({ scenario }) => scenario.group === 'lists');
  const tables = rows.map(({ scenario, rowId, title, cells }) => {
    const { list } = scenario.rows[rowId];
    const lines = Object.entries(cells).map(([variantId, cell]) => [
      VARIANTS[variantId].label,
      ...formatListCell(cell, list),
    ]);
    return formatTable([title, ...LIST_HEADINGS], lines);
  });
  return tables.join('\n\n');
}

/**
 * Formats the plugin's medians with each way to get a list.
 *
 * @param {Results} results
 */
export function formatIndexAdvice(results) {
  const cells = results.scenarios['list-cable']?.cells;
  if (!cells) return '';
  /** @type {Metric[]} */
  const metrics = ['rowsMs', 'rightListMs', 'ms'];
  const lines = Object.entries(INDEX_ADVICE_LABELS).map(([rowId, label]) => [
    label,
    ...metrics.map((metric) => formatSeconds(getMedian(cells[rowId].plugin, metric))),
  ]);
  return formatTable(['', ...LIST_HEADINGS.slice(0, metrics.length)], lines);
}

/**
 * @param {Cell} cell
 * @param {import('./scenarios.mjs').List} list
 * @returns {string[]} The columns of `LIST_HEADINGS`.
 */
function formatListCell(cell, { query }) {
  return [
    formatTime(cell, 'rowsMs'),
    formatTime(cell, 'rightListMs'),
    formatTime(cell, 'ms'),
    query === 'memory' ? 'no index' : formatTime(cell, 'indexedMs'),
    formatLongestTask(cell),
  ];
}

/**
 * Formats the median, and the maximum if that is longer: "under 50 ms (up to 82)".
 *
 * @param {Cell} cell
 */
function formatLongestTask({ runs }) {
  const times = summarize(runs.map((run) => run.longestTaskMs));
  const isLong = times.median >= LONG_TASK_MS;
  const text = isLong ? `${formatCount(times.median)} ms` : `under ${LONG_TASK_MS} ms`;
  return times.max > times.median ? `${text} (up to ${formatCount(times.max)})` : text;
}

/** @param {Results} results */
export function formatScale(results) {
  const rows = listRows(results).filter(isScaleRow);
  const lines = rows.map(({ scenario, rowId, cells }) => [
    scenario.rows[rowId].title,
    formatTime(cells.plugin),
    formatMemory(getMedian(cells.plugin, 'allocatedBytes')),
    formatMemory(getMedian(cells.plugin, 'rssBytes')),
  ]);
  return formatTable(['', 'Time', 'Peak allocated', 'Peak RSS'], lines);
}

/** @param {Results} results */
export function formatTargets(results) {
  const ratioRows = TARGETS.flatMap((target) => {
    const cells = results.scenarios[target.scenario]?.cells;
    if (!cells) return [];
    const [numerator, denominator] = [target.numerator, target.denominator].map(
      ([rowId, variantId]) => cells[rowId][variantId],
    );
    const { title, atMost, atLeast, isHiddenIfMet } = target;
    const ratios = getRatios(numerator, denominator, target);
    const isMet = atMost ? ratios.median <= atMost : ratios.median >= atLeast;
    if (isMet && isHiddenIfMet) return [];
    const limit = atMost ? `at most ${atMost}` : `at least ${atLeast}`;
    return [[title, limit, formatRatios(ratios), formatVerdict(isMet)]];
  });
  const rows = [...ratioRows, ...formatMemoryTargets(results)];
  return formatTable(['', 'Target', 'Measured', 'Result'], rows);
}

/** @param {Results} results */
function formatMemoryTargets(results) {
  const rows = listRows(results).filter(isScaleRow);
  if (rows.length === 0) return [];
  /** @type {[Metric, string][]} */
  const metrics = [
    ['allocatedBytes', 'Peak allocated memory'],
    ['rssBytes', 'Peak RSS, including mapped files,'],
  ];
  return metrics.map(([metric, name]) => {
    const bytes = Math.max(...rows.map(({ cells }) => getMedian(cells.plugin, metric)));
    return [
      `${name} of any operation on ${formatCount(rows[0].scenario.docCount)} documents`,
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
 * @param {import('./scenarios.mjs').Target} target
 */
function getRatios(numerator, denominator, { metric = 'ms', floor = 0 }) {
  const getValue = (/** @type {import('./results.mjs').Run} */ run) => Math.max(run[metric], floor);
  return summarize(
    numerator.runs.map((run, round) => getValue(run) / getValue(denominator.runs[round])),
  );
}

/** @param {ReturnType<typeof summarize>} ratios */
function formatRatios(ratios) {
  const { min, max } = ratios;
  const spread = min === max ? '' : ` (${min.toFixed(2)}–${max.toFixed(2)})`;
  return ratios.median.toFixed(2) + spread;
}

/** @param {boolean} isMet */
function formatVerdict(isMet) {
  return isMet ? 'met' : '**missed**';
}

/**
 * Formats the median with the minimum and the maximum: "6.42 s (6.30–6.91)".
 *
 * @param {Cell} cell
 * @param {Metric} [metric]
 */
function formatTime(cell, metric = 'ms') {
  const times = summarize(cell.runs.map((run) => run[metric]));
  if (cell.runs.length === 1) return formatSeconds(times.median);
  const [min, max] = [times.min, times.max].map((ms) => formatSeconds(ms).replace(' s', ''));
  return `${formatSeconds(times.median)} (${min}–${max})`;
}

/** @param {number} bytes */
function formatMemory(bytes) {
  return `${formatCount(bytes / 1e6)} MB`;
}

/**
 * @param {string[]} header
 * @param {string[][]} rows
 */
function formatTable(header, rows) {
  if (rows.length === 0) return '';
  const alignments = header.map((_, column) => (column === 0 ? '---' : '---:'));
  return [header, alignments, ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
