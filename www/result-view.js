// Shows the result of a comparison: a summary, any differences between the databases, and a table.
import { ENOUGH_DOCS_FOR_FAILURE } from '../tools/demo/pull-modes.mjs';
import { formatCount, formatRatio, pluralize } from '../tools/shared/format.js';
import { formatDifference } from '../tools/shared/snapshot.js';
import { byId, createElement } from './dom.js';
import { formatSize, formatTime, VARIANT_LABELS, VARIANT_ORDER } from './format.js';
import { RECENT_DOC_COUNT } from './readable-docs.js';

const MAX_LISTED_DIFFERENCES = 10;

/** @typedef {import('../tools/shared/variants.js').Variant} Variant */
/** @typedef {import('./worker.js').PullResult} PullResult */

/**
 * @typedef {object} Report
 * @property {Record<Variant, PullResult | undefined>} results - Only `tuned` may be missing.
 * @property {import('./comparison.js').Verification} [verification] - Unset if it was cancelled.
 * @property {Record<Variant, number>} [preflightCounts]
 * @property {boolean} sourceChanged - Whether the source was modified during the comparison.
 * @property {import('../tools/demo/pull-modes.mjs').PullMode} mode
 */

/** Hides the result of the previous run. */
export function hideResult() {
  byId('result').hidden = true;
}

/**
 * Shows the result and moves the focus to it.
 *
 * @param {Report} report
 */
export function showResult(report) {
  const { results, verification, sourceChanged, mode } = report;
  // After an injected failure, differences are expected. The summary counts the missing documents.
  const differences = results.builtin.hasMetFailure ? [] : (verification?.differences ?? []);
  const summary = mode === 'failure' ? createFailureSummary(report) : createSpeedupSummary(report);
  byId('summary').replaceChildren(...summary);
  byId('summary').classList.toggle('error', differences.length > 0);
  showEngineWarning(results.plugin.withoutEngine);
  showDifferences(differences, sourceChanged);
  showTable(createTableRows(report));

  const section = byId('result');
  section.hidden = false;
  section.focus({ preventScroll: true });
  // On a narrow screen, the result is below the form and the bars.
  byId('result-table').scrollIntoView({ block: 'nearest' });
  byId('summary').scrollIntoView({ block: 'nearest' });
}

/** @param {Report} report */
function createSpeedupSummary({ results: { builtin, tuned, plugin }, verification, mode }) {
  if (verification?.differences.length > 0) return ['The databases are not the same.'];
  const metric = mode === 'notebook' ? 'readableMs' : 'ms';
  const scope = mode === 'notebook' ? ' until all notes are readable' : '';
  const formatSpeedup = (/** @type {PullResult} */ other) =>
    `${formatRatio(other[metric] / plugin[metric])}×`;
  const overTuned = tuned
    ? `, and ${formatSpeedup(tuned)} as fast as with a batch_size of 1000`
    : '';
  const equality = verification ? 'The databases are equal.' : 'The databases were not compared.';
  return [
    createElement('b', {}, formatSpeedup(builtin)),
    `as fast as PouchDB${scope}${overTuned}. ${equality}`,
  ];
}

/** @param {Report} report */
function createFailureSummary({ results: { builtin, plugin } }) {
  if (!builtin.hasMetFailure) {
    return [
      'None of PouchDB’s requests failed, because it finished too soon. ' +
        `Try a database with at least ${formatCount(ENOUGH_DOCS_FOR_FAILURE)} documents.`,
    ];
  }
  const missingDocs = plugin.docs - builtin.docs;
  const pluginResult =
    `The plugin received ${pluralize(plugin.docs, 'document')}` +
    (plugin.hasMetFailure ? '' : ' without meeting the failure');
  if (missingDocs <= 0) {
    return [`One request failed. ${pluginResult}, and PouchDB ${formatCount(builtin.docs)}.`];
  }
  return [
    createElement('b', {}, formatCount(missingDocs)),
    'documents are missing with PouchDB alone, because one request failed. ' +
      `A second sync did not fetch them either. ${pluginResult}.`,
  ];
}

/** @param {PullResult['withoutEngine']} withoutEngine */
function showEngineWarning(withoutEngine) {
  byId('engine-warning').hidden = !withoutEngine;
  if (!withoutEngine) return;
  const reason = withoutEngine.isWasmBlocked
    ? "the Content-Security-Policy of this page blocks WebAssembly. Add 'wasm-unsafe-eval' to script-src."
    : withoutEngine.reason;
  byId('engine-warning').textContent =
    `The plugin ran without its WebAssembly engine, which is slower: ${reason}`;
}

/**
 * @param {import('../tools/shared/snapshot.js').Difference[]} differences
 * @param {boolean} sourceChanged
 */
function showDifferences(differences, sourceChanged) {
  byId('differences').replaceChildren();
  if (differences.length === 0) return;
  const lines = differences.slice(0, MAX_LISTED_DIFFERENCES).map(formatDifference);
  if (differences.length > MAX_LISTED_DIFFERENCES) {
    lines.push(`and ${formatCount(differences.length - MAX_LISTED_DIFFERENCES)} more`);
  }
  if (differences.every(({ kind, isLosingLeaf }) => kind === 'attachments' && isLosingLeaf)) {
    lines.push('PouchDB is known to store the winning revision’s attachments on a losing one.');
  }
  if (sourceChanged) {
    lines.push('The database changed during the comparison, which may explain the differences.');
  }
  const items = lines.map((line) => createElement('li', {}, line));
  byId('differences').append(createElement('ul', {}, ...items));
}

/** @param {{ header: string, cells: string[] }[]} rows - A single cell spans all variants. */
function showTable(rows) {
  const columnHeaders = VARIANT_ORDER.map((variant) =>
    createElement('th', { scope: 'col', className: variant }, VARIANT_LABELS[variant]),
  );
  const rowElements = rows.map(({ header, cells }) => {
    const properties = cells.length === 1 ? { colSpan: VARIANT_ORDER.length } : {};
    return createElement(
      'tr',
      {},
      createElement('th', { scope: 'row' }, header),
      ...cells.map((text) => createElement('td', properties, text)),
    );
  });
  const table = byId('result-table');
  table.tHead.replaceChildren(createElement('tr', {}, createElement('td'), ...columnHeaders));
  table.tBodies[0].replaceChildren(...rowElements);
}

/** @param {Report} report */
function createTableRows({ results, verification, preflightCounts, mode }) {
  const rows = [];
  /**
   * @param {string} header
   * @param {(result: PullResult, variant: Variant) => string} formatCell
   */
  function addRow(header, formatCell) {
    const cells = VARIANT_ORDER.map((variant) =>
      results[variant] ? formatCell(results[variant], variant) : 'failed',
    );
    rows.push({ header, cells });
  }

  const recentDocs = pluralize(Math.min(RECENT_DOC_COUNT, results.plugin.docs), 'recent document');
  addRow(`${mode === 'notebook' ? 'All notes' : recentDocs} readable`, ({ readableMs }) =>
    readableMs === null ? 'missing' : formatTime(readableMs),
  );
  addRow('Everything stored', ({ ms }) => formatTime(ms));
  addRow('Documents', ({ docs }) => formatCount(docs));
  if (mode === 'failure') {
    addRow('Met the failure', ({ hasMetFailure }) => (hasMetFailure ? 'yes' : 'no'));
  }
  addRow('Requests', ({ requests }) => formatCount(requests));
  if (preflightCounts) {
    addRow('Additional CORS preflights', (_, variant) => formatCount(preflightCounts[variant]));
  }
  addRow('Received', ({ receivedBytes }) => formatSize(receivedBytes));
  if (results.builtin.writeFailures || results.plugin.writeFailures) {
    addRow('Failed writes', ({ writeFailures }) => formatCount(writeFailures));
  }
  rows.push({ header: 'Same database', cells: [formatVerification(verification)] });
  return rows;
}

/** @param {Report['verification']} verification */
function formatVerification(verification) {
  if (!verification) return 'not compared';
  const { differences, documents, leaves } = verification;
  if (differences.length > 0) return `No: ${pluralize(differences.length, 'difference')}`;
  return `Yes, equal: ${pluralize(documents, 'document')} with ${pluralize(leaves, 'leaf revision')}`;
}
