// Waits for and counts turns of the event loop, for tests that need finer control than timers give.

import { setImmediate as nextTurn } from 'node:timers/promises';

/**
 * Waits for a number of event loop turns. Unlike a virtual timer, this can resolve while other work
 * is still in progress.
 *
 * @param {number} count
 */
export async function waitTurns(count) {
  for (let turn = 0; turn < count; turn++) await nextTurn();
}

/**
 * Counts the event loop turns until a promise settles. Virtual time does not advance meanwhile.
 *
 * @param {PromiseLike<unknown>} promise
 */
export async function countTurns(promise) {
  let count = 0;
  let immediate = setImmediate(function onTurn() {
    count += 1;
    immediate = setImmediate(onTurn);
  });
  try {
    await promise;
    return count;
  } finally {
    clearImmediate(immediate);
  }
}
