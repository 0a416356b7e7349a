// Runs a replication and notes what its caller can see: events in order, documents of `change`
// events, the result or the error.

/**
 * @typedef {{ events: string[], changes: any[], docs: string[], result: any, error: any, replication: any,
 *   failures: string[] }} EventRecord `failures`: codes, one for each attempt that was to be repeated
 */

const EVENTS = ['active', 'paused', 'denied', 'complete', 'error', 'change'];

/**
 * Notes events from now on.
 * @param {any} replication one direction's
 * @returns {EventRecord & { ended: Promise<EventRecord> }}
 */
export function recordEvents(replication) {
  /** @type {any} */
  const seen = {
    events: [],
    changes: [],
    docs: [],
    result: undefined,
    error: undefined,
    replication,
    failures: [],
  };
  for (const name of EVENTS) {
    replication.on(name, (/** @type {any} */ value) => {
      seen.events.push(name === 'paused' && value ? 'paused with error' : name);
      if (name === 'change') {
        const change = value.change ?? value;
        seen.changes.push({ ...change, docs: change.docs.length });
        seen.docs.push(...change.docs.map((/** @type {any} */ doc) => `${doc._id} ${doc._rev}`));
      }
    });
  }
  replication.on('requestError', (/** @type {any} */ { code }) => seen.failures.push(code));
  seen.ended = replication.then(
    (/** @type {any} */ result) => Object.assign(seen, { result }),
    (/** @type {any} */ error) => Object.assign(seen, { error }),
  );
  return seen;
}

/**
 * Until an emitter emits.
 * @param {any} emitter
 * @param {string} name
 * @param {(value: any) => boolean} [fits]
 */
export function waitForEvent(emitter, name, fits = () => true) {
  return new Promise((resolve) => {
    emitter.on(name, function listener(/** @type {any} */ value) {
      if (!fits(value)) return;
      emitter.removeListener(name, listener);
      resolve(value);
    });
  });
}

/** What a result tells, without times and seqs. @param {any} result */
export function summarizeResult(result) {
  const { ok, docs_read, docs_written, doc_write_failures, errors, status } = result;
  return { ok, docs_read, docs_written, doc_write_failures, errors, status };
}

/**
 * Polls until a condition holds, or the test ends. The interval grows, so that minutes of virtual time need few polls.
 * @param {import('node:test').TestContext} t
 * @param {() => unknown} condition may return a promise
 */
export async function waitFor(t, condition) {
  for (let intervalMs = 5; !(await condition()); intervalMs *= 1.02) {
    t.signal.throwIfAborted();
    await new Promise((resolve) => {
      setTimeout(resolve, intervalMs);
    });
  }
}
