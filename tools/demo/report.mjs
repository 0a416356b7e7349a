// Prints the results of the terminal demo.
import { formatCount, formatMegabytes, formatRatio, formatSeconds } from '../shared/format.js';
import { diffSnapshots, formatDifference } from '../shared/snapshot.js';
import { VARIANT_NAMES } from '../shared/variants.js';
import { ENOUGH_DOCS_FOR_FAILURE } from './pull-modes.mjs';
import { applyStyle, formatTable, VARIANT_LABELS } from './terminal.mjs';

const MAX_LISTED_DIFFERENCES = 10;

/** Speedups below this ratio are reported as "about as fast". */
const MIN_SIGNIFICANT_SPEEDUP = 1.05;

/** @typedef {import('../shared/variants.js').Variant} Variant */
/** @typedef {import('../shared/snapshot.js').Difference} Difference */

/**
 * The result of one variant. If it failed, only `error` is set.
 *
 * @typedef {Partial<import('./pull-child.mjs').PullResult> & {
 *   snapshot?: import('../shared/snapshot.js').Snapshot,
 *   error?: string,
 * }} Result
 */

/** @typedef {Record<Variant, Result>} Results */

/** For each mode, the columns of the table, and the time that the headline compares. */
const LAYOUTS = /** @type {const} */ ({
  normal: {
    columns: {
      time: ({ ms }) => formatSeconds(ms),
      requests: ({ requests }) => formatCount(requests),
      traffic: ({ bytes }) => formatMegabytes(bytes),
    },
    metric: 'ms',
    claim: 'was fastest',
  },
  notebook: {
    columns: {
      'notes readable': ({ notesMs }) => formatSeconds(notesMs),
      'everything stored': ({ ms }) => formatSeconds(ms),
    },
    metric: 'notesMs',
    claim: 'had the notes first',
  },
});

/**
 * Returns the fastest variant, or `undefined` if fewer than two succeeded.
 *
 * @param {Results} results
 * @param {'ms' | 'notesMs'} [metric]
 */
export function findFastest(results, metric = 'ms') {
  const succeeded = VARIANT_NAMES.filter((variant) => !results[variant].error);
  if (succeeded.length < 2) return undefined;
  return succeeded.sort((a, b) => results[a][metric] - results[b][metric])[0];
}

/**
 * Prints the measurements of each variant, and how its database differs from the one that the
 * built-in replicator produced.
 *
 * @param {Results} results
 * @param {keyof typeof LAYOUTS} mode
 * @returns {boolean} Whether all variants succeeded and produced equal databases.
 */
export function printComparison(results, mode) {
  const { columns } = LAYOUTS[mode];
  /** @type {Map<Variant, Difference[]>} */
  const differences = new Map();
  for (const variant of VARIANT_NAMES) {
    if (results.builtin.error || results[variant].error) continue;
    differences.set(variant, diffSnapshots(results.builtin.snapshot, results[variant].snapshot));
  }

  const rows = VARIANT_NAMES.map((variant) => {
    const result = results[variant];
    return [
      VARIANT_LABELS[variant],
      ...Object.values(columns).map((format) => (result.error ? 'failed' : format(result))),
      variant === 'builtin' ? '' : formatEquality(differences.get(variant)),
    ];
  });
  // Separate the table from the progress bars.
  if (process.stdout.isTTY) console.log('');
  console.log(`${formatTable(['', ...Object.keys(columns), 'same database'], rows)}\n`);

  printErrors(results);
  printSpeedups(results, mode);
  for (const [variant, variantDifferences] of differences) {
    if (variantDifferences.length > 0) printDifferences(variant, variantDifferences);
  }
  return VARIANT_NAMES.every((variant) => differences.get(variant)?.length === 0);
}

/**
 * Prints how many documents each variant is missing after the injected failure.
 *
 * @param {Results} results
 * @returns {boolean} Whether all variants succeeded, and the plugin is missing none.
 */
export function printMissingDocs(results) {
  const totalDocs = Math.max(...VARIANT_NAMES.map((variant) => results[variant].docs ?? 0));
  const rows = VARIANT_NAMES.map((variant) => {
    const { error, hasMetFailure, docs } = results[variant];
    if (error) return [VARIANT_LABELS[variant], ...Array(3).fill('failed')];
    const counts = [docs, totalDocs - docs].map(formatCount);
    return [VARIANT_LABELS[variant], hasMetFailure ? 'yes' : 'no', ...counts];
  });
  console.log(`
Each variant synced with live and retry, while one _changes request was set to fail with 500.
Then each synced once more, without a failure.

${formatTable(['', 'met the failure', 'documents', 'missing'], rows)}
`);
  if (VARIANT_NAMES.some((variant) => results[variant].error)) {
    printErrors(results);
    return false;
  }
  if (!results.builtin.hasMetFailure) {
    console.log(`None of PouchDB's requests failed, because it finished too soon.
Try a database with at least ${formatCount(ENOUGH_DOCS_FOR_FAILURE)} documents.`);
  } else if (VARIANT_NAMES.every((variant) => results[variant].docs === totalDocs)) {
    console.log('Nothing is missing this time. The result depends on timing, so try again.');
  }
  return results.plugin.docs === totalDocs;
}

/** @param {Results} results */
function printErrors(results) {
  for (const variant of VARIANT_NAMES) {
    const { error } = results[variant];
    if (error) console.log(`${VARIANT_LABELS[variant]} failed: ${error}`);
  }
}

/** @param {Difference[] | undefined} differences - `undefined` if no comparison was possible. */
function formatEquality(differences) {
  if (!differences) return 'unknown';
  return differences.length > 0 ? `NO, ${formatCount(differences.length)} differ` : 'yes';
}

/**
 * @param {Results} results
 * @param {keyof typeof LAYOUTS} mode
 */
function printSpeedups(results, mode) {
  const { metric, claim } = LAYOUTS[mode];
  const fastest = findFastest(results, metric);
  if (!fastest) return;
  const others = VARIANT_NAMES.filter((variant) => variant !== fastest && !results[variant].error);
  const comparisons = others.map((variant) => {
    const ratio = results[variant][metric] / results[fastest][metric];
    const speedup = ratio < MIN_SIGNIFICANT_SPEEDUP ? 'about' : `${formatRatio(ratio)} times`;
    return `${speedup} as fast as ${VARIANT_LABELS[variant]}`;
  });
  const headline = applyStyle('boldGreen', `${VARIANT_LABELS[fastest]} ${claim}`);
  console.log(`${headline}: ${comparisons.join(',\nand ')}.`);
}

/**
 * @param {Variant} variant
 * @param {Difference[]} differences
 */
function printDifferences(variant, differences) {
  console.log(`\nDifferences between ${VARIANT_LABELS[variant]} and plain PouchDB:`);
  for (const difference of differences.slice(0, MAX_LISTED_DIFFERENCES)) {
    console.log(`  ${formatDifference(difference)}`);
  }
  if (differences.length > MAX_LISTED_DIFFERENCES) {
    console.log(`  and ${formatCount(differences.length - MAX_LISTED_DIFFERENCES)} more`);
  }
  if (differences.every(({ kind, isLosingLeaf }) => kind === 'attachments' && isLosingLeaf)) {
    console.log("  PouchDB is known to store the winning revision's attachments on a losing one.");
  }
}
