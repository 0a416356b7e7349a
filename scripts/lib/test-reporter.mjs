// A reporter for `node --test`. It reduces a run to what a contributor needs to see, as JSON.
import { relative } from 'node:path';
import { inspect } from 'node:util';

/** @import { TestEvent } from 'node:test/reporters' */

/**
 * @typedef {object} TestReport
 * @property {number} passedCount
 * @property {number} skippedCount
 * @property {string} details The failures, and whatever the tests have printed, such as the error
 *   of a crashed file.
 */

/**
 * @param {AsyncIterable<TestEvent>} events
 * @returns {AsyncGenerator<string>} One {@link TestReport}, after the last event.
 */
export default async function* report(events) {
  let passedCount = 0;
  let skippedCount = 0;
  let details = '';
  /**
   * The names of the test that is being reported, and of the groups around it.
   *
   * @type {string[]}
   */
  let names = [];

  for await (const { type, data } of events) {
    switch (type) {
      case 'test:start':
        names = [...names.slice(0, data.nesting), data.name];
        break;
      case 'test:pass':
        if (data.details.type === 'suite') break;
        if (data.skip === undefined) passedCount += 1;
        else skippedCount += 1;
        break;
      case 'test:fail':
        details += describeFailure(data, names.slice(0, data.nesting));
        break;
      case 'test:diagnostic':
        details += `${data.message}\n`;
        break;
      case 'test:stdout':
      case 'test:stderr':
        details += data.message;
        break;
    }
  }
  yield JSON.stringify({ passedCount, skippedCount, details });
}

/**
 * @param {Extract<TestEvent, { type: 'test:fail' }>['data']} failure
 * @param {string[]} groupNames
 * @returns {string} Nothing for a group that has only failed because one of its tests has.
 */
function describeFailure({ name, file = '', line, details: { error } }, groupNames) {
  if ('failureType' in error && error.failureType === 'subtestsFailed') return '';
  const location = `${relative(process.cwd(), file)}:${line}`;
  const title = [...groupNames, name].join(' > ');
  // Node wraps what a test has thrown. Its own failures, such as a timeout, have a text as cause.
  const cause = error.cause instanceof Error ? error.cause : error;
  return `\n✖ ${title} (${location})\n${inspect(cause)}\n\n`;
}
