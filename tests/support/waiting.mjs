// Waits that a test which times out can name. See pending-waits.mjs.

import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { trackWait } from './pending-waits.mjs';

/**
 * Like `events.once`: resolves with the arguments of the next event, and rejects on `error`.
 *
 * @param {any} emitter
 * @param {string} eventName
 */
export function nextEvent(emitter, eventName) {
  return trackWait(`the event "${eventName}"`, () => once(emitter, eventName));
}

/**
 * Polls at a fixed interval for as long as a condition holds.
 *
 * @param {() => unknown} condition May return a promise.
 * @param {number} intervalMs
 * @param {string} [description] What is awaited.
 */
export function waitWhile(condition, intervalMs, description = `the end of ${condition}`) {
  return trackWait(description, async (throwIfTimedOut) => {
    while (await condition()) {
      await sleep(intervalMs);
      throwIfTimedOut();
    }
  });
}
