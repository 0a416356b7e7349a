// Summarizes the runs of the main benchmark, and formats them for the terminal.
import { median } from '../doctor/diagnose/statistics.js';
import { formatCount, formatMegabytes, formatSeconds } from '../doctor/runner/format.js';
import { VARIANT_NAMES } from '../doctor/runner/variants.js';
import { formatMarkdownTable } from './markdown.mjs';
import { formatScenario, runsInBrowser } from './scenarios.mjs';
import { BASELINE_NAMES } from './workload.mjs';

/** A component counts as the bottleneck if it takes more than this fraction of a run's time. */
export const BOTTLENECK_FRACTION = 0.5;

/** @typedef {import('./benchmark.mjs').Run} Run */
/** @typedef {ReturnType<typeof summarizeRuns>} MethodSummary */

/**
 * @typedef {object} Summary
 * @property {import('./scenarios.mjs').Scenario} scenario
 * @property {Partial<Record<import('./workload.mjs').Method, MethodSummary>>} byMethod
 * @property {number} [speedupOverBuiltin] - The built-in replicator's time divided by the plugin's
 *   time.
 * @property {number} [speedupOverTuned]
 */

/**
 * @param {import('./benchmark.mjs').ScenarioResult} result
 * @returns {Summary}
 */
export function summarizeScenario({ scenario, runs }) {
  /** @type {Summary['byMethod']} */
  const byMethod = {};
  for (const method of [...VARIANT_NAMES, ...BASELINE_NAMES]) {
    const methodRuns = runs.filter((run) => run.method === method);
    if (methodRuns.length > 0) byMethod[method] = summarizeRuns(methodRuns);
  }
  const { builtin, tuned, plugin } = byMethod;
  const getSpeedup = (other) => (other?.ms && plugin?.ms ? other.ms / plugin.ms : undefined);
  return {
    scenario,
    byMethod,
    speedupOverBuiltin: getSpeedup(builtin),
    speedupOverTuned: getSpeedup(tuned),
  };
}

/**
 * Formats one metric of all variants as a table cell, such as "54 / 9 / 8". A missing value is
 * shown as a dash. If no variant has a value, the cell is empty.
 *
 * @template {keyof MethodSummary} Metric
 * @param {Summary} summary
 * @param {Metric} metric
 * @param {(value: MethodSummary[Metric], methodSummary: MethodSummary) => string} format
 */
export function formatMetric({ byMethod }, metric, format) {
  const variants = VARIANT_NAMES.map((variant) => byMethod[variant]).filter(Boolean);
  if (variants.every((variant) => variant[metric] === undefined)) return '';
  return variants
    .map((variant) => (variant[metric] === undefined ? '–' : format(variant[metric], variant)))
    .join(' / ');
}

/**
 * Formats the results as a Markdown table, followed by notes on failures and bottlenecks.
 *
 * @param {Summary[]} summaries
 */
export function formatResults(summaries) {
  const header = [
    '',
    ...VARIANT_NAMES,
    'plugin vs builtin',
    'plugin vs tuned',
    'baseline / baseline1000',
    'first 100 documents',
    'requests',
    'of which preflights',
    'traffic (MB)',
    'peak memory (MB)',
    'long tasks (longest, ms)',
    'equal',
  ];
  const table = formatMarkdownTable(header, summaries.map(formatResultRow));
  const notes = summaries.flatMap(getNotes);
  return notes.length > 0 ? `${table}\n\n${notes.join('\n')}` : table;
}

/**
 * Formats one run as a log line.
 *
 * @param {Run} run
 */
export function formatRun(run) {
  const round = run.round > 0 ? `round ${run.round}` : 'untimed';
  const prefix = `  ${round}  ${run.method.padEnd(12)}`;
  if (run.error) return `${prefix} failed: ${run.error}`;

  const { ms, docsWritten, firstScreenMs, counters, peakMemoryBytes, longestTaskMs, serverCpuMs } =
    run;
  const parts = [formatTime(ms), `${formatCount(docsWritten)} documents`];
  if (firstScreenMs) parts.push(`first 100 after ${formatTime(firstScreenMs)}`);
  if (counters) {
    const traffic = formatMegabytes(counters.bytesUp + counters.bytesDown);
    parts.push(`${counters.requests} requests`, traffic);
  }
  if (peakMemoryBytes) parts.push(`${formatMegabytes(peakMemoryBytes, 0)} of memory`);
  if (longestTaskMs !== undefined) parts.push(`longest task ${formatCount(longestTaskMs)} ms`);
  if (serverCpuMs !== undefined) parts.push(`server CPU ${formatTime(serverCpuMs)}`);
  if (!run.equal) parts.push('NOT EQUAL');
  return `${prefix} ${parts.join(', ')}`;
}

/**
 * Takes the median of each metric over the successful runs of one method. A metric is `undefined`
 * if no run has it. One failed or unequal run marks the whole summary.
 *
 * @param {Run[]} runs
 */
function summarizeRuns(runs) {
  const timedRuns = runs.filter(({ round, error }) => round > 0 && !error);
  const getValues = (metric) => timedRuns.flatMap((run) => run[metric] ?? []);
  const counters = runs.flatMap((run) => run.counters ?? []);
  const longestTasksMs = getValues('longestTaskMs');
  return {
    ms: median(getValues('ms')),
    firstScreenMs: median(getValues('firstScreenMs')),
    requests: median(counters.map(({ requests }) => requests)),
    preflights: median(counters.map(({ preflights }) => preflights)),
    bytes: median(counters.map(({ bytesUp, bytesDown }) => bytesUp + bytesDown)),
    connections: median(counters.map(({ connections }) => connections)),
    peakMemoryBytes: median(getValues('peakMemoryBytes')),
    longTasks: median(getValues('longTasks')),
    // This is the worst case over all runs, not a median.
    longestTaskMs: longestTasksMs.length > 0 ? Math.max(...longestTasksMs) : undefined,
    serverCpuMs: median(getValues('serverCpuMs')),
    equal: runs.every(({ equal }) => equal),
    error: runs.find(({ error }) => error)?.error,
  };
}

/** @param {Summary} summary */
function formatResultRow(summary) {
  const { scenario, byMethod, speedupOverBuiltin, speedupOverTuned } = summary;
  const baselines = BASELINE_NAMES.map((baseline) => byMethod[baseline]).filter(Boolean);
  return [
    formatScenario(scenario),
    ...VARIANT_NAMES.map((variant) =>
      byMethod[variant]?.error ? 'failed' : formatTime(byMethod[variant]?.ms),
    ),
    formatSpeedup(speedupOverBuiltin),
    formatSpeedup(speedupOverTuned),
    baselines.map(({ ms }) => formatTime(ms)).join(' / '),
    formatMetric(summary, 'firstScreenMs', formatTime),
    formatMetric(summary, 'requests', formatCount),
    runsInBrowser(scenario) ? formatMetric(summary, 'preflights', formatCount) : '',
    formatMetric(summary, 'bytes', (bytes) => (bytes / 1e6).toFixed(1)),
    formatMetric(summary, 'peakMemoryBytes', (bytes) => formatCount(bytes / 1e6)),
    formatMetric(
      summary,
      'longTasks',
      (count, { longestTaskMs }) => `${formatCount(count)} (${formatCount(longestTaskMs)})`,
    ),
    formatMetric(summary, 'equal', (equal) => (equal ? 'yes' : 'NO')),
  ];
}

/** @param {Summary} summary */
function getNotes({ scenario, byMethod }) {
  const notes = VARIANT_NAMES.filter((variant) => byMethod[variant]?.error).map(
    (variant) => `${variant} failed: ${byMethod[variant].error}`,
  );
  const { serverCpuMs, ms } = byMethod.plugin ?? {};
  if (serverCpuMs > ms * BOTTLENECK_FRACTION) {
    notes.push(
      `the embedded server was the bottleneck, busy for ${formatTime(serverCpuMs)} of the plugin's ${formatTime(ms)}`,
    );
  }
  return notes.map((note) => `- ${formatScenario(scenario)}: ${note}`);
}

/** @param {number | undefined} ms */
function formatTime(ms) {
  return ms === undefined ? '' : formatSeconds(ms, 2);
}

/** @param {number | undefined} ratio */
function formatSpeedup(ratio) {
  return ratio === undefined ? '' : `${ratio.toFixed(1)}x`;
}
