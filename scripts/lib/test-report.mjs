// Collects the results of the test suites, and describes them in a few lines.
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runWithWatchdog } from './watchdog.mjs';

const REPORTER_URL = new URL('./test-reporter.mjs', import.meta.url);

/** @typedef {'passed' | 'FAILED' | 'SKIPPED'} SuiteStatus */
/** @typedef {import('./test-reporter.mjs').TestReport} TestReport */

/**
 * Runs the command of a suite.
 *
 * @param {import('./watchdog.mjs').Command} command
 * @param {AbortSignal} signal
 * @returns {Promise<{ hasPassed: boolean, output: string, report?: TestReport }>} There is only a
 *   report if the command is `node --test`, and has run to its end.
 */
export async function runAndReport(command, signal) {
  if (!command.args.includes('--test')) return runWithWatchdog(command, signal);

  const directory = mkdtempSync(join(tmpdir(), 'fast-sync-report-'));
  const reportFile = join(directory, 'report.json');
  const reporterFlags = [
    '--test-reporter=spec',
    '--test-reporter-destination=stdout',
    `--test-reporter=${REPORTER_URL}`,
    `--test-reporter-destination=${reportFile}`,
  ];
  try {
    const args = [...reporterFlags, ...command.args];
    const { hasPassed, wasInterrupted, output } = await runWithWatchdog(
      { ...command, args },
      signal,
    );
    return { hasPassed, output, report: wasInterrupted ? undefined : readReport(reportFile) };
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/**
 * @param {string} file
 * @returns {TestReport | undefined} Nothing if Node's test runner has crashed before writing it.
 */
function readReport(file) {
  const json = existsSync(file) ? readFileSync(file, 'utf8') : '';
  return json === '' ? undefined : JSON.parse(json);
}

/**
 * @param {TestReport} report
 * @returns {string} Such as `(120 tests, 2 skipped)`.
 */
export function describeCounts({ passedCount, skippedCount }) {
  if (skippedCount > 0) return `(${passedCount} tests, ${skippedCount} skipped)`;
  return `(${passedCount} tests)`;
}

/**
 * Returns the last line of a run, which names every suite that has not passed.
 *
 * @param {Map<string, SuiteStatus>} statusBySuite
 * @param {number} seconds
 */
export function summarize(statusBySuite, seconds) {
  const suites = [...statusBySuite.keys()];
  /** @param {SuiteStatus} status */
  const suitesWith = (status) => suites.filter((suite) => statusBySuite.get(suite) === status);

  const sentences = [
    `${suitesWith('passed').length} of ${suites.length} suites passed in ${seconds} s.`,
  ];
  for (const status of /** @type {const} */ (['FAILED', 'SKIPPED'])) {
    const names = suitesWith(status);
    if (names.length > 0) sentences.push(`${status}: ${names.join(', ')}.`);
  }
  return sentences.join(' ');
}
