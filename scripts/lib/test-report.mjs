// Shortens the output of `node --test` and `cargo test` to what a contributor needs to see.
import { stripVTControlCharacters } from 'node:util';

/** Matches the number of passed tests of Node, and that of each of Cargo's test programs. */
const PASSED_COUNT_PATTERN = /(?<=^ℹ pass |^test result: ok\. )\d+/gm;

const SKIPPED_COUNT_PATTERN = /(?<=^ℹ skipped )\d+/gm;

/** Matches the lines of Node's spec reporter for a passed or skipped test, and for a group. */
const UNREMARKABLE_LINE_PATTERN = /^ *[✔﹣▶] .*\n/gm;

/** @typedef {'passed' | 'FAILED' | 'SKIPPED'} SuiteStatus */

/**
 * @param {string} output The output of a suite that has passed.
 * @returns {string} Such as `(120 tests, 2 skipped)`, or nothing if the output has no counts.
 */
export function describeCounts(output) {
  const passedCount = sumMatches(output, PASSED_COUNT_PATTERN);
  const skippedCount = sumMatches(output, SKIPPED_COUNT_PATTERN);
  if (skippedCount > 0) return `(${passedCount} tests, ${skippedCount} skipped)`;
  return passedCount > 0 ? `(${passedCount} tests)` : '';
}

/**
 * Keeps the failures, and whatever the tests have printed, such as the error of a crashed file.
 *
 * @param {string} output
 */
export function omitPassedTests(output) {
  return stripVTControlCharacters(output).replace(UNREMARKABLE_LINE_PATTERN, '').trim();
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

/**
 * @param {string} output
 * @param {RegExp} pattern
 */
function sumMatches(output, pattern) {
  const counts = stripVTControlCharacters(output).match(pattern) ?? [];
  return counts.map(Number).reduce((sum, count) => sum + count, 0);
}
