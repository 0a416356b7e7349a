// Records the events and the outcome of a replication, and waits for events and conditions.

import { trackWait } from './pending-waits.mjs';

/**
 * @typedef {object} EventRecord
 * @property {string[]} events The names of the emitted events, in order. A `paused` event with an
 *   error is recorded as `paused with error`.
 * @property {any[]} changes The payloads of the `change` events, with `docs` replaced by its
 *   length.
 * @property {string[]} docs The documents in the `change` events, as `"id rev"`.
 * @property {string[]} requestErrorCodes The error code of each `requestError` event. There is
 *   one for each failed attempt that is going to be retried.
 * @property {any} result The result, once the replication has completed.
 * @property {any} error The error, once the replication has failed.
 * @property {any} replication
 */

const RECORDED_EVENTS = ['active', 'paused', 'denied', 'complete', 'error', 'change'];

/**
 * Starts recording the events of a replication.
 *
 * @param {any} replication The return value of `replicate()` or `sync()`.
 * @returns {EventRecord & { ended: Promise<EventRecord> }} A record that is updated as events
 *   occur. `ended` resolves with it when the replication ends, even if the replication fails.
 */
export function recordEvents(replication) {
  /** @type {EventRecord} */
  const record = {
    events: [],
    changes: [],
    docs: [],
    requestErrorCodes: [],
    result: undefined,
    error: undefined,
    replication,
  };
  for (const name of RECORDED_EVENTS) {
    replication.on(name, (payload) => {
      record.events.push(name === 'paused' && payload ? 'paused with error' : name);
      if (name === 'change') {
        // `sync()` wraps the payload in `{ direction, change }`.
        const change = payload.change ?? payload;
        record.changes.push({ ...change, docs: change.docs.length });
        record.docs.push(...change.docs.map((doc) => `${doc._id} ${doc._rev}`));
      }
    });
  }
  replication.on('requestError', ({ code }) => record.requestErrorCodes.push(code));
  const ended = replication.then(
    (result) => Object.assign(record, { result }),
    (error) => Object.assign(record, { error }),
  );
  return Object.assign(record, { ended });
}

/**
 * Resolves with the payload of the next event that satisfies the predicate. Unlike `events.once`,
 * it does not reject on an `error` event.
 *
 * @param {any} emitter
 * @param {string} eventName
 * @param {(payload: any) => boolean} [predicate]
 */
export function waitForEvent(emitter, eventName, predicate) {
  const description = `the event "${eventName}"${predicate ? ` with ${predicate}` : ''}`;
  const event = new Promise((resolve) => {
    emitter.on(eventName, function listener(payload) {
      if (predicate && !predicate(payload)) return;
      emitter.removeListener(eventName, listener);
      resolve(payload);
    });
  });
  return trackWait(description, () => event);
}

/**
 * Returns a replication's result without the timestamps and sequences, which differ between runs.
 *
 * @param {any} result
 */
export function summarizeResult(result) {
  const { ok, docs_read, docs_written, doc_write_failures, errors, status } = result;
  return { ok, docs_read, docs_written, doc_write_failures, errors, status };
}

/**
 * Polls until a condition holds, and rejects if the test ends first. The interval grows, so that
 * waiting for minutes of virtual time needs few polls.
 *
 * @param {import('node:test').TestContext} t
 * @param {() => unknown} condition May return a promise.
 */
export function waitFor(t, condition) {
  return trackWait(String(condition), async () => {
    for (let intervalMs = 5; !(await condition()); intervalMs *= 1.02) {
      t.signal.throwIfAborted();
      await new Promise((resolve) => {
        setTimeout(resolve, intervalMs);
      });
    }
  });
}
