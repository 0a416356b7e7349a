// Prints the progress and the summary of a test run, and writes the full output to target/test.log.
import { appendFileSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { lastLines, printBold, root } from './run.mjs';

const LOG_FILE = join(root, 'target', 'test.log');

/** Maximum number of output lines to print for a failed job. The log file has all of them. */
const MAX_FAILURE_LINES = 150;

/** Minimum time between two progress messages, in milliseconds. */
const PROGRESS_INTERVAL_MS = 10_000;

/** Width of the column of suite names, in characters. It fits the longest name. */
const SUITE_COLUMN_WIDTH = 9;

/** @typedef {import('./test-job.mjs').JobResult & { suite: string, name: string }} SuiteJobResult */

/** Collects and prints the results of the jobs in a test run. */
export class TestReport {
  #jobCount;
  /** @type {SuiteJobResult[]} */
  #results = [];
  #finishedTestCount = 0;
  #lastProgressTime = performance.now();

  /**
   * Clears the log file and prints its location.
   *
   * @param {number} jobCount The total number of jobs in the run.
   */
  constructor(jobCount) {
    this.#jobCount = jobCount;
    writeFileSync(LOG_FILE, '');
    const logPath = relative(process.cwd(), LOG_FILE);
    console.log(`Running the tests. The full output is in ${logPath}\n`);
  }

  /** Whether any job has failed so far. */
  get hasFailures() {
    return this.#results.some(({ error }) => error);
  }

  /** Counts a finished test, and periodically prints the total. */
  countFinishedTest() {
    this.#finishedTestCount += 1;
    if (performance.now() - this.#lastProgressTime < PROGRESS_INTERVAL_MS) return;
    this.#lastProgressTime = performance.now();
    const elapsedSeconds = Math.round(process.uptime());
    console.log(`${this.#finishedTestCount} tests finished after ${elapsedSeconds} s`);
  }

  /**
   * Records a finished job and prints its status. For a failed job, also prints the end of its
   * output.
   *
   * @param {SuiteJobResult} result
   */
  addResult(result) {
    this.#results.push(result);
    const statusLine = formatStatusLine(result);
    const jobNumber = String(this.#results.length).padStart(String(this.#jobCount).length);
    appendFileSync(LOG_FILE, `== ${statusLine}\n${result.output}\n`);
    console.log(`[${jobNumber}/${this.#jobCount}] ${statusLine}`);
    if (result.error) console.log(`\n${lastLines(result.output, MAX_FAILURE_LINES)}\n`);
  }

  /**
   * Prints a suite's test counts, followed by its skipped tests and its failures.
   *
   * @param {string} suite
   */
  printSummary(suite) {
    const results = this.#results.filter((result) => result.suite === suite);
    const failedJobs = results.filter(({ error }) => error);
    const suiteStatus = failedJobs.length > 0 ? 'FAILED' : 'ok';
    const counts = formatTestCounts(results);
    printSuiteHeading(suite, counts ? `${suiteStatus}: ${counts}` : suiteStatus);

    for (const { name, reason } of selectTests(results, 'skipped')) {
      console.log(`  skipped "${name}": ${reason}`);
    }
    for (const job of failedJobs) {
      console.log(`  ${job.name} ${job.error}`);
      for (const { name } of selectTests([job], 'failed')) console.log(`    failed "${name}"`);
    }
  }

  /**
   * Prints the summary line of a suite that did not run.
   *
   * @param {string} suite
   * @param {string} reason
   */
  printSkippedSuite(suite, reason) {
    printSuiteHeading(suite, `SKIPPED: ${reason}`);
  }
}

/**
 * @param {string} suite
 * @param {string} summary
 */
function printSuiteHeading(suite, summary) {
  printBold(`${suite.padEnd(SUITE_COLUMN_WIDTH)}  ${summary}`);
}

/** @param {SuiteJobResult} result */
function formatStatusLine({ suite, name, error, durationMs }) {
  const seconds = (durationMs / 1000).toFixed(1);
  const description = `${suite.padEnd(SUITE_COLUMN_WIDTH)} ${name} (${seconds} s)`;
  return error ? `FAIL ${description} ${error}` : `ok   ${description}`;
}

/**
 * Returns text such as "12 passed, 1 skipped", or an empty string if no tests were reported.
 *
 * @param {SuiteJobResult[]} results
 */
function formatTestCounts(results) {
  return ['passed', 'failed', 'skipped']
    .map((status) => ({ status, count: selectTests(results, status).length }))
    .filter(({ count }) => count > 0)
    .map(({ status, count }) => `${count} ${status}`)
    .join(', ');
}

/**
 * Returns the tests in `results` that have the given status.
 *
 * @param {SuiteJobResult[]} results
 * @param {string} status
 */
function selectTests(results, status) {
  return results.flatMap(({ tests }) => tests).filter((test) => test.status === status);
}
