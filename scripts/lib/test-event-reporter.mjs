// A `node:test` reporter that sends test events to the parent process (see test-job.mjs), as one
// line of JSON per event.
import { writeSync } from 'node:fs';

/** The file descriptor of the pipe that the parent process opens for the events. */
const EVENTS_FD = 3;

/**
 * @typedef {object} TestEvent
 * @property {'started' | 'passed' | 'failed' | 'skipped'} status
 * @property {string} name The title of the test.
 * @property {boolean} [isSuite] Whether a passed or failed entry is a `describe` block.
 * @property {string} [reason] Why the test was skipped.
 */

/**
 * The fields that this reporter reads from the data of a `node:test` event.
 *
 * @typedef {object} NodeEventData
 * @property {string} name
 * @property {string | boolean} [skip]
 * @property {string | boolean} [todo]
 * @property {{ type?: string }} [details]
 */

/**
 * Writes a {@link TestEvent} whenever a test starts or finishes. Produces no reporter output.
 *
 * @param {AsyncIterable<{ type: string, data: NodeEventData }>} nodeEvents
 */
export default async function* reportTestEvents(nodeEvents) {
  for await (const { type, data } of nodeEvents) {
    const event = toTestEvent(type, data);
    if (event) writeSync(EVENTS_FD, `${JSON.stringify(event)}\n`);
  }
  yield '';
}

/**
 * @param {string} type
 * @param {NodeEventData} data
 * @returns {TestEvent | undefined} `undefined` unless the event is the start or end of a test.
 */
function toTestEvent(type, { name, skip, todo, details }) {
  if (type === 'test:dequeue') return { status: 'started', name };
  if (type !== 'test:pass' && type !== 'test:fail') return undefined;
  const reason = skip || todo;
  if (reason) {
    return { status: 'skipped', name, reason: reason === true ? 'no reason given' : reason };
  }
  return {
    status: type === 'test:pass' ? 'passed' : 'failed',
    name,
    isSuite: details?.type === 'suite',
  };
}
