// A `node:test` reporter that sends test events to suite.mjs, as JSON lines on file descriptor 3.
import { writeSync } from 'node:fs';

const EVENTS_FD = 3;

/**
 * @typedef {object} TestEvent
 * @property {'started' | 'passed' | 'failed' | 'skipped'} status
 * @property {string} name
 * @property {boolean} [isSuite] whether this is a `describe` block
 * @property {string} [reason] why the test was skipped
 */

/** @param {AsyncIterable<{ type: string, data: any }>} source */
export default async function* reporter(source) {
  for await (const { type, data } of source) {
    const event = toTestEvent(type, data);
    if (event) writeSync(EVENTS_FD, `${JSON.stringify(event)}\n`);
  }
  yield '';
}

/**
 * @param {string} type
 * @param {{ name: string, skip?: string | boolean, todo?: string | boolean, details?: { type?: string } }} data
 * @returns {TestEvent | undefined}
 */
function toTestEvent(type, { name, skip, todo, details }) {
  if (type === 'test:dequeue') return { status: 'started', name };
  if (type !== 'test:pass' && type !== 'test:fail') return undefined;
  const reason = skip || todo;
  if (reason)
    return { status: 'skipped', name, reason: reason === true ? 'no reason given' : reason };
  return {
    status: type === 'test:pass' ? 'passed' : 'failed',
    name,
    isSuite: details?.type === 'suite',
  };
}
