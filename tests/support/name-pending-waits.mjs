// Makes a test that times out name what it was waiting for. See pending-waits.mjs.

import { beforeEach } from 'node:test';
import { pendingWaits } from './pending-waits.mjs';

beforeEach((/** @type {any} */ t) => {
  const earlierWaits = new Set(pendingWaits);
  t.signal.addEventListener('abort', () => {
    if (t.error?.failureType !== 'testTimeoutFailure') return;
    const waits = [...pendingWaits.difference(earlierWaits)];
    for (const wait of waits) pendingWaits.delete(wait);
    if (waits.length === 1) t.error.cause = waits[0];
    if (waits.length > 1) t.error.cause = new AggregateError(waits, 'The test timed out');
  });
});
