// The engine reads its settings with getters. These tests check that they reach the planner.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTask } from 'node:timers/promises';
import { loadEngine } from '../../../js/engine/load-engine.js';

/** @import { JobSettings, RequestPlan } from '../../../pkg/engine.js' */

const Engine = await loadEngine();

/** @type {JobSettings} */
const SETTINGS = {
  kind: 'read',
  isLowPriority: false,
  concurrency: undefined,
  connections: 6,
  maxBufferBytes: 16_000_000,
  stallTimeoutMs: 20_000,
  roundTripMs: 0,
  reportedDocBytes: 500,
  isCouchDB: true,
  allowsMultipart: true,
  streamsResponses: true,
  streamsResults: true,
  maxFailures: undefined,
};

/**
 * Queues 1,000 revisions, and returns their requests, which never get a response.
 *
 * @param {Partial<JobSettings>} overrides
 */
async function planRequests(overrides) {
  /** @type {RequestPlan[]} */
  const plans = [];
  /** @type {any} */
  const host = { send: (plan) => new Promise(() => plans.push(plan)) };
  const engine = new Engine({ setTimer: () => () => {} }, 1);
  const job = engine.open({ ...SETTINGS, ...overrides }, host);
  engine.enqueue(job, new Array(1000).fill(0));
  await nextTask();
  return plans;
}

test('limits the requests by concurrency', async () => {
  assert.equal((await planRequests({ concurrency: 2 })).length, 2);
});

test('limits the responses by maxBufferBytes, which may have a fraction', async () => {
  const plans = await planRequests({ maxBufferBytes: 20_000.5 });
  assert.deepEqual(
    plans.map(({ maxResponseBytes }) => maxResponseBytes),
    [5_000],
  );
});

test('chooses the parameters for the server, and passes on the timeout', async () => {
  const [plan] = await planRequests({ isCouchDB: false, stallTimeoutMs: 1234 });
  assert.deepEqual([plan.bulkGetPath, plan.timeoutMs], ['_bulk_get?revs=true&latest=true', 1234]);
});
