// Tests how the attachment scheduler adapts its concurrency to failures.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { AttachmentScheduler } from '../../../js/download/attachments/scheduler.js';
import { Log } from '../../../js/log.js';
import { StatsCollector } from '../../../js/stats.js';
import '../../support/virtual-time.mjs';

/**
 * Schedules requests for small attachments, and returns the most that were in flight at once.
 *
 * @param {AttachmentScheduler} scheduler
 * @param {number} requestCount
 */
async function measurePeakConcurrency(scheduler, requestCount) {
  let inFlight = 0;
  let peakInFlight = 0;
  const request = async () => {
    inFlight += 1;
    peakInFlight = Math.max(peakInFlight, inFlight);
    await sleep(0);
    inFlight -= 1;
  };
  await Promise.all(
    Array.from({ length: requestCount }, () => scheduler.run(request, { expectedBytes: 1000 })),
  );
  return peakInFlight;
}

test('small attachments stop sharing a slot after a failure, until enough succeed', async (t) => {
  const scheduler = new AttachmentScheduler({
    maxConcurrency: 1,
    allowsSharing: () => true,
    signal: t.signal,
    stats: new StatsCollector(),
    log: new Log(),
  });
  assert.equal(await measurePeakConcurrency(scheduler, 10), 8);

  await assert.rejects(scheduler.run(() => Promise.reject({ status: 403 })));

  assert.equal(await measurePeakConcurrency(scheduler, 10), 1);
  assert.equal(await measurePeakConcurrency(scheduler, 100), 8);
});
