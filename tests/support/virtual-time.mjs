// Importing this module replaces the timers, `Date` and `performance.now()` of the process with a
// virtual clock. The clock is paused while code runs or I/O is pending, and otherwise jumps to the
// next timer. As a result, waiting takes no real time, machine load cannot trigger a timeout, and
// `await sleep(1)` resolves only after all work that needs no timer has finished.
//
// The timeouts of node:test and fast-check still use real time.

import { syncBuiltinESMExports } from 'node:module';
import { beforeEach } from 'node:test';
import FakeTimers from '@sinonjs/fake-timers';
// Load fast-check before the clock is installed, so that it captures the real timer functions.
import 'fast-check';
import { hasPendingIO } from './pending-io.mjs';

/** After this many event loop turns, pending I/O is polled with a timer to save CPU time. */
const MAX_SPIN_TURNS = 10;

const { setTimeout: setRealTimeout } = globalThis;

const clock = FakeTimers.install({
  now: Date.now(),
  toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'Date', 'performance'],
  shouldClearNativeTimers: true,
});
syncBuiltinESMExports();

// Enforce Node's minimum delay of 1 ms. Without it, a loop that waits for a fraction of a
// millisecond would never end.
const { setTimeout: setFakeTimeout } = clock;
clock.setTimeout = (callback, delayMs, ...args) =>
  setFakeTimeout(callback, Math.max(1, delayMs || 0), ...args);

let runningTestCount = 0;
let isPolling = false;

// The clock only runs during tests, so that a leftover interval does not keep the process alive.
beforeEach((t) => {
  runningTestCount += 1;
  t.signal.addEventListener('abort', () => {
    runningTestCount -= 1;
  });
  if (isPolling) return;
  isPolling = true;
  setImmediate(advanceWhenIdle, 0);
});

/**
 * Fires the next virtual timer if no I/O is pending, and schedules the next check.
 *
 * @param {number} turns The number of event loop turns since the last timer fired.
 */
function advanceWhenIdle(turns) {
  if (runningTestCount === 0) {
    isPolling = false;
  } else if (!hasPendingIO() && clock.countTimers() > 0) {
    setImmediate(advanceWhenIdle, 0);
    clock.next();
  } else if (turns < MAX_SPIN_TURNS) {
    setImmediate(advanceWhenIdle, turns + 1);
  } else {
    setRealTimeout(advanceWhenIdle, 1, turns);
  }
}

/** Returns the number of scheduled timeouts and intervals. */
export const countTimers = () => clock.countTimers();
