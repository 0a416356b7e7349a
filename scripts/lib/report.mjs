// Prints the progress and the summary of a test run, and writes its log.
import { appendFileSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { root, say, tail } from './run.mjs';

const LOG = join(root, 'target', 'test.log');
const MAX_FAILURE_LINES = 150;
const PROGRESS_INTERVAL_MS = 10_000;

/** @typedef {import('./suite.mjs').JobResult & { suite: string, name: string }} SuiteJobResult */

export class Report {
  #jobCount;
  /** @type {SuiteJobResult[]} */
  #results = [];
  #testCount = 0;
  #progressPrintedAt = performance.now();

  /** @param {number} jobCount */
  constructor(jobCount) {
    this.#jobCount = jobCount;
    writeFileSync(LOG, '');
    console.log(`Running the tests. Their full output is in ${relative(process.cwd(), LOG)}\n`);
  }

  get hasFailures() {
    return this.#results.some(({ error }) => error);
  }

  /** Counts a finished test, and prints the total from time to time. */
  countTest() {
    this.#testCount += 1;
    if (performance.now() - this.#progressPrintedAt < PROGRESS_INTERVAL_MS) return;
    this.#progressPrintedAt = performance.now();
    console.log(`${this.#testCount} tests finished after ${Math.round(process.uptime())} s`);
  }

  /** @param {SuiteJobResult} result */
  add(result) {
    const { suite, name, error, output, durationMs } = result;
    this.#results.push(result);
    const line = `${error ? 'FAIL' : 'ok  '} ${suite.padEnd(9)} ${name} (${(durationMs / 1000).toFixed(1)} s)${error ? ` ${error}` : ''}`;
    const position = String(this.#results.length).padStart(String(this.#jobCount).length);
    appendFileSync(LOG, `== ${line}\n${output}\n`);
    console.log(`[${position}/${this.#jobCount}] ${line}`);
    if (error) console.log(`\n${tail(output, MAX_FAILURE_LINES)}\n`);
  }

  /** @param {string} suite */
  printSummary(suite) {
    const results = this.#results.filter((result) => result.suite === suite);
    const counts = ['passed', 'failed', 'skipped']
      .map((status) => ({ status, count: testsWithStatus(results, status).length }))
      .filter(({ count }) => count > 0)
      .map(({ status, count }) => `${count} ${status}`);
    const failures = results.filter(({ error }) => error);
    say(
      `${suite.padEnd(10)} ${failures.length > 0 ? 'FAILED' : 'ok'}${counts.length > 0 ? `: ${counts.join(', ')}` : ''}`,
    );
    for (const { name, reason } of testsWithStatus(results, 'skipped'))
      console.log(`  skipped "${name}": ${reason}`);
    for (const failure of failures) {
      console.log(`  ${failure.name} ${failure.error}`);
      for (const { name } of testsWithStatus([failure], 'failed'))
        console.log(`    failed "${name}"`);
    }
  }
}

/**
 * @param {SuiteJobResult[]} results
 * @param {string} status
 */
function testsWithStatus(results, status) {
  return results.flatMap(({ tests }) => tests).filter((test) => test.status === status);
}
