// Gives every test and hook without a `timeout` a limit in real time, and makes a test that times out
// name what it was waiting for.
//
// `node --test-timeout` cannot do that: in Node 20, it limits a whole process, which many files may
// share. There is no public default either, so this module extends the class of Node's tests.
// tests/tools/test-runner.test.mjs checks that this still works.

import { createHook } from 'node:async_hooks';
import { beforeEach } from 'node:test';
import { pendingWaits } from './pending-waits.mjs';

/** Many times as long as a test of the default suites takes on a busy machine. */
const DEFAULT_TIMEOUT_MS = 120_000;

const timeoutMs = Number(process.env.TEST_TIMEOUT_MS ?? DEFAULT_TIMEOUT_MS);

const rootTest = createRootTest();
const testPrototype = Object.getPrototypeOf(rootTest);
const { run } = testPrototype;

// A `describe()` has a `run` of its own, so the limit does not apply to the sum of its tests.
testPrototype.run = function (...args) {
  if (this !== rootTest) this.timeout ??= timeoutMs;
  // A hook has no parent.
  if (this.parent) nameWaitOnTimeout(this);
  return run.apply(this, args);
};

/** Node does not export the class. The first hook creates the root test, an async resource. */
function createRootTest() {
  let root;
  const hook = createHook({
    init(_id, type, _triggerId, resource) {
      if (type === 'Test') root ??= resource;
    },
  }).enable();
  beforeEach(() => {});
  hook.disable();
  return root;
}

/** @param {{ signal: AbortSignal, cancelled: boolean, error: Error }} test */
function nameWaitOnTimeout(test) {
  const earlierWaits = new Set(pendingWaits);
  test.signal.addEventListener('abort', () => {
    if (!test.cancelled) return;
    const waits = [...pendingWaits].filter((wait) => !earlierWaits.has(wait));
    for (const wait of waits) pendingWaits.delete(wait);
    if (waits.length === 1) test.error.cause = waits[0];
    if (waits.length > 1) test.error.cause = new AggregateError(waits, 'The test timed out');
  });
}
