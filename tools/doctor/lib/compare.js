// `pouchdb-doctor compare URL`: runs a first sync with each variant, and checks that the resulting
// databases are equal.
import { join } from 'node:path';
import PouchDB from 'pouchdb';
import { withChild } from '../../shared/child-process.js';
import { CliError, ExitCode } from '../../shared/cli-error.js';
import { formatApproximateDuration, pluralize } from '../../shared/format.js';
import { diffSnapshots, takeSnapshot } from '../../shared/snapshot.js';
import { withTempDir } from '../../shared/temp-dir.js';
import { runVariants } from '../../shared/variants.js';
import { connect } from './connect.js';
import { toReplicationOptions } from './options.js';
import {
  clearStatus,
  formatProgressBar,
  formatTable,
  onInterrupt,
  showStatus,
  VARIANT_LABELS,
} from './terminal.js';

const CHILD_SCRIPT = new URL('./compare-child.js', import.meta.url);
const LABEL_WIDTH = Math.max(...Object.values(VARIANT_LABELS).map((label) => label.length));

/**
 * @typedef {object} Result
 * @property {import('../../shared/variants.js').Variant} variant
 * @property {number} seconds
 * @property {number} differingDocs - Documents that differ from the built-in replicator's copy.
 */

/**
 * @param {string[]} operands
 * @param {import('./options.js').Flags} flags
 * @returns {Promise<number>} The exit code.
 */
export async function runCompare([url], flags) {
  const options = toReplicationOptions(flags);
  const { address, totalDocs } = await connect(url);
  const controller = new AbortController();
  const { signal } = controller;
  onInterrupt(() => controller.abort(new CliError('Stopped.', ExitCode.INTERRUPTED)));

  /** @type {Result[]} */
  const results = [];
  /** @type {import('../../shared/snapshot.js').Snapshot | undefined} */
  let builtinSnapshot;
  try {
    await withTempDir((tempDir) =>
      runVariants(async (variant) => {
        const directory = join(tempDir, variant);
        const ms = await pullInChild({ variant, address, options, directory }, totalDocs, signal);
        showStatus(`${VARIANT_LABELS[variant]}: reading the local copy …`);
        const snapshot = await readSnapshot(directory, signal);
        // The built-in replicator runs first.
        builtinSnapshot ??= snapshot;
        const differingIds = new Set(diffSnapshots(builtinSnapshot, snapshot).map(({ id }) => id));
        const result = { variant, seconds: ms / 1000, differingDocs: differingIds.size };
        results.push(result);
        clearStatus();
        if (!flags.json) console.log(formatResult(result));
      }),
    );
  } catch (error) {
    clearStatus();
    // With --json, an interrupted comparison still prints its partial results.
    if (!flags.json || !signal.aborted) throw error;
  }

  const equal = results.every(({ differingDocs }) => differingDocs === 0);
  if (flags.json) {
    console.log(JSON.stringify({ complete: !signal.aborted, results, equal }, null, 2));
  } else {
    console.log(`\n${formatSummary(results, Object.keys(builtinSnapshot).length)}`);
  }
  if (signal.aborted) return ExitCode.INTERRUPTED;
  return equal ? ExitCode.SUCCESS : ExitCode.DATABASES_DIFFER;
}

/**
 * @param {import('./compare-child.js').PullParams} params
 * @param {number} totalDocs
 * @param {AbortSignal} signal
 * @returns {Promise<number>} The duration in ms.
 */
async function pullInChild(params, totalDocs, signal) {
  const label = VARIANT_LABELS[params.variant];
  try {
    return await withChild(CHILD_SCRIPT, (child) => child.call('pull', params), {
      signal,
      onEvent: ({ docsWritten }) =>
        showStatus(`${label}: ${formatProgressBar(docsWritten, totalDocs)}`),
    });
  } catch (error) {
    // Ctrl-C also kills the child. Report the interruption rather than the child's exit.
    signal.throwIfAborted();
    throw new CliError(`${label} failed: ${error.message}`);
  }
}

/**
 * @param {string} directory
 * @param {AbortSignal} signal
 */
async function readSnapshot(directory, signal) {
  const db = new PouchDB(directory);
  try {
    return await takeSnapshot(db, () => signal.throwIfAborted());
  } finally {
    await db.close();
  }
}

/** @param {Result} result */
function formatResult({ variant, seconds }) {
  const label = VARIANT_LABELS[variant].padEnd(LABEL_WIDTH);
  return formatTable([[label, formatApproximateDuration(seconds)]]);
}

/**
 * @param {Result[]} results
 * @param {number} totalDocs
 */
function formatSummary(results, totalDocs) {
  const mismatches = results.filter(({ differingDocs }) => differingDocs > 0);
  if (mismatches.length === 0) {
    return `The three databases are equal: ${pluralize(totalDocs, 'document')}.`;
  }
  const lines = mismatches.map(
    ({ variant, differingDocs }) =>
      `The sync ${VARIANT_LABELS[variant]} differs from ${VARIANT_LABELS.builtin} in ${pluralize(differingDocs, 'document')}.`,
  );
  return [...lines, 'The remote database may have changed during the comparison.'].join('\n');
}
