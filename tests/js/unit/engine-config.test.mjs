// The engine reads its settings with getters. These tests check that they reach the planner.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTask } from 'node:timers/promises';
import { loadEngine } from '../../../js/engine/load-engine.js';

/** @import { EngineConfig, PlannedRequest } from '../../../pkg/engine.js' */

const Engine = await loadEngine();

/** @type {EngineConfig} */
const CONFIG = {
  maxConcurrency: 3,
  maxBufferBytes: 16_000_000,
  bulkGetDisabledUntil: undefined,
  allowMultipart: true,
  multipartDisabledUntil: undefined,
  jitterSeed: 1,
};

/**
 * Queues 1,000 revisions in an engine whose requests never get a response.
 *
 * @param {Partial<EngineConfig>} overrides
 */
async function startEngine(overrides) {
  /** @type {PlannedRequest[]} */
  const plans = [];
  /** @type {any} */
  const host = {
    createRequest(plan) {
      plans.push(plan);
      return { send: () => new Promise(() => {}) };
    },
  };
  const engine = new Engine({ ...CONFIG, ...overrides }, host);
  engine.setServerType('couchdb');
  engine.enqueue(1000);
  await nextTask();
  return { engine, plans };
}

test('limits the requests by maxConcurrency', async () => {
  const { plans } = await startEngine({ maxConcurrency: 2 });
  assert.equal(plans.length, 2);
});

test('limits the revisions by maxBufferBytes, which may have a fraction', async () => {
  const { plans } = await startEngine({ maxBufferBytes: 20_000.5 });
  assert.equal(plans.flatMap(({ revisions }) => revisions).length, 10);
});

test('gives up on all revisions while _bulk_get is disabled', async () => {
  const { engine, plans } = await startEngine({ bulkGetDisabledUntil: Infinity });
  const { failed } = await engine.nextBatch(1000, true);
  assert.deepEqual([plans.length, failed.length], [0, 1000]);
});

test('passes on the time until which multipart is disabled', async () => {
  for (const multipartDisabledUntil of [undefined, 5000]) {
    const { engine } = await startEngine({ multipartDisabledUntil });
    assert.equal(engine.multipartDisabledUntil(), multipartDisabledUntil);
  }
});
