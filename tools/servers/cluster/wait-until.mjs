// Polls for the states of a cluster, which has no events for them.
import { setTimeout as sleep } from 'node:timers/promises';

/**
 * In milliseconds. Internal replication usually takes seconds, but far longer on a busy machine, and
 * a node waits up to a minute for another one (`[fabric] request_timeout`).
 */
const TIMEOUT_MS = 180_000;

/** In milliseconds. More frequent requests would slow down the nodes. */
const POLL_INTERVAL_MS = 200;

/**
 * Waits until a condition holds. A condition that throws counts as false, because requests fail
 * while nodes start or are cut off.
 *
 * @param {string} description Completes the sentence "Timed out waiting until ...".
 * @param {() => unknown} condition May return a promise.
 * @returns {Promise<void>}
 * @throws After three minutes. The `cause` is what the last try threw, if anything.
 */
export async function waitUntil(description, condition) {
  const deadline = performance.now() + TIMEOUT_MS;
  while (true) {
    let cause;
    try {
      if (await condition()) return;
    } catch (error) {
      cause = error;
    }
    if (performance.now() > deadline) {
      throw new Error(`Timed out waiting until ${description}`, { cause });
    }
    await sleep(POLL_INTERVAL_MS);
  }
}
