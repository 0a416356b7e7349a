// Hosts that have shut an idle server down, and start it again for a request. They abandon the
// start if the client aborts that request.

import { faults } from '../../tools/servers/fake-couchdb/index.mjs';

/** @typedef {import('../../tools/servers/fake-couchdb/faults.mjs').BeforeHook} BeforeHook */

/**
 * Holds each request for the whole start. The server runs as soon as any of them has been passed
 * on, because a client cannot know which of its parallel requests has arrived first.
 *
 * @param {number} startDurationMs
 * @returns {BeforeHook}
 */
export function holdEachRequest(startDurationMs) {
  let isAwake = false;
  return async (entry, signal) => {
    if (isAwake) return;
    await faults.delay(startDurationMs).before(entry, signal);
    if (!signal.aborted) isAwake = true;
  };
}

/**
 * Holds the first request while the server starts, and lets `handleOthers` handle the others.
 *
 * @param {number} startDurationMs
 * @param {BeforeHook} handleOthers
 * @returns {BeforeHook}
 */
export function holdFirstRequest(startDurationMs, handleOthers) {
  let state = 'asleep';
  return async (entry, signal) => {
    if (state === 'awake') return undefined;
    if (state === 'starting') return handleOthers(entry, signal);
    state = 'starting';
    await faults.delay(startDurationMs).before(entry, signal);
    state = signal.aborted ? 'asleep' : 'awake';
    return undefined;
  };
}
