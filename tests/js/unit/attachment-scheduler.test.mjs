// Tests how the attachment scheduler adapts its concurrency to the link and to failures.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { AttachmentScheduler } from '../../../js/download/attachments/scheduler.js';
import { Log } from '../../../js/log.js';
import { StatsCollector } from '../../../js/stats.js';
import '../../support/virtual-time.mjs';

const SLOW_RESPONSE_MS = 2000;

/**
 * Schedules requests for small attachments, and returns the most that were in flight at once.
 *
 * @param {AttachmentScheduler} scheduler
 * @param {number} requestCount
 */
async function measurePeakConcurrency(scheduler, requestCount, responseMs = 100) {
  let inFlight = 0;
  let peakInFlight = 0;
  const request = async () => {
    inFlight += 1;
    peakInFlight = Math.max(peakInFlight, inFlight);
    await sleep(responseMs);
    inFlight -= 1;
  };
  await Promise.all(Array.from({ length: requestCount }, () => scheduler.run(request, 5000)));
  return peakInFlight;
}

/**
 * @param {import('node:test').TestContext} t
 * @param {number} [concurrency]
 */
function createScheduler(t, concurrency) {
  return new AttachmentScheduler({
    concurrency,
    signal: t.signal,
    stats: new StatsCollector(),
    log: new Log(),
  });
}

test('small attachments stop sharing a slot after a failure, until enough succeed', async (t) => {
  const scheduler = createScheduler(t);
  assert.equal(await measurePeakConcurrency(scheduler, 100, SLOW_RESPONSE_MS), 32);

  await assert.rejects(scheduler.run(() => Promise.reject({ status: 410 })));

  assert.equal(await measurePeakConcurrency(scheduler, 10, SLOW_RESPONSE_MS), 4);
  assert.equal(await measurePeakConcurrency(scheduler, 100, SLOW_RESPONSE_MS), 32);
});

test('sends more requests at once only while the link is fast', async (t) => {
  const scheduler = createScheduler(t);
  assert.equal(await measurePeakConcurrency(scheduler, 500), 96);

  await measurePeakConcurrency(scheduler, 1, SLOW_RESPONSE_MS);

  assert.equal(await measurePeakConcurrency(scheduler, 100, SLOW_RESPONSE_MS), 32);
});

test('never exceeds the concurrency option', async (t) => {
  assert.equal(await measurePeakConcurrency(createScheduler(t, 2), 100), 2);
});

test('does not take quick, tiny responses for a fast link', async (t) => {
  const scheduler = createScheduler(t);
  await Promise.all(Array.from({ length: 20 }, () => scheduler.run(() => sleep(100), 500)));

  assert.equal(await measurePeakConcurrency(scheduler, 100, SLOW_RESPONSE_MS), 32);
});
