// Importing this module puts the timers, `Date` and `performance.now()` of the process on a virtual clock.
// The clock stands still while code runs or I/O is pending, and otherwise jumps to the next timer. So waiting
// is free, machine load cannot trigger a timeout, and `await sleep(1)` lets everything happen that needs no timer.
// The timeouts of node:test and fast-check remain real.

import { syncBuiltinESMExports } from 'node:module';
import { beforeEach } from 'node:test';
import FakeTimers from '@sinonjs/fake-timers';
// It keeps the timer functions that it finds when it loads.
import 'fast-check';
import { hasPendingIO } from './pending-io.mjs';

/** Event loop turns after which pending I/O is polled with a timer instead, to save CPU time. */
const MAX_SPIN_TURNS = 10;

const { setTimeout: setRealTimeout } = globalThis;

const clock = FakeTimers.install({
  now: Date.now(),
  toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'Date', 'performance'],
  shouldClearNativeTimers: true,
});
syncBuiltinESMExports();

// Node's minimum delay. Without it, a loop that waits for a fraction of a millisecond would never end.
const { setTimeout: setFakeTimeout } = clock;
clock.setTimeout = (callback, delay, ...args) =>
  setFakeTimeout(callback, Math.max(1, delay || 0), ...args);

let runningTests = 0;
let isPolling = false;

// The clock only runs during tests, so that a leftover interval does not keep the process alive.
beforeEach((t) => {
  runningTests += 1;
  t.signal.addEventListener('abort', () => {
    runningTests -= 1;
  });
  if (isPolling) return;
  isPolling = true;
  setImmediate(poll, 0);
});

/** @param {number} turns since the last timer fired */
function poll(turns) {
  if (runningTests === 0) {
    isPolling = false;
  } else if (!hasPendingIO() && clock.countTimers() > 0) {
    setImmediate(poll, 0);
    clock.next();
  } else if (turns < MAX_SPIN_TURNS) {
    setImmediate(poll, turns + 1);
  } else {
    setRealTimeout(poll, 1, turns);
  }
}

/** The number of scheduled timeouts and intervals. */
export const countTimers = () => clock.countTimers();
