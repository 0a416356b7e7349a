// The engine reads its settings with getters. These tests check that they reach the planner, and
// that it rejects names that it does not know.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTask } from 'node:timers/promises';
import { loadEngine } from '../../../../js/engine/load-engine.ts';

/** @import { JobKind, JobSettings, RequestPlan } from '../../../../pkg/engine.js' */

const Engine = await loadEngine();

/** @type {JobSettings & Extract<JobKind, { kind: 'read' }>} */
const SETTINGS = {
  kind: 'read',
  isLowPriority: false,
  concurrency: undefined,
  maxDocs: undefined,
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

function createEngine() {
  return new Engine({ setTimer: () => () => {} }, 1);
}

/**
 * Queues 1,000 revisions, and returns their requests, which never get a response.
 *
 * @param {Partial<typeof SETTINGS>} overrides
 */
async function planRequests(overrides) {
  /** @type {RequestPlan[]} */
  const plans = [];
  /** @type {any} */
  const host = { send: (plan) => new Promise(() => plans.push(plan)) };
  const engine = createEngine();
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

test('rejects an unknown kind of job, lookup and outcome', () => {
  /** @type {any} */
  const engine = createEngine();
  assert.throws(() => engine.open({ ...SETTINGS, kind: 'reed' }, {}), /unknown kind of job: reed/);
  assert.throws(() => engine.queryOf('everything'), /unknown lookup: everything/);
  const job = engine.open(SETTINGS, {});
  const results = [{ index: 0, outcome: 'lost' }];
  const report = () => engine.reportResults(job, 0, new Uint32Array(), results, 0);
  assert.throws(report, /unknown outcome: lost/);
});
