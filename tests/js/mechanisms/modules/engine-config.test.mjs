// The engine reads its settings with getters. These tests check that they reach the attempt, and
// that it stops at names that it does not know.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadEngine } from '../../../../js/engine/load-engine.ts';
import { onTrap } from '../../../../js/engine/trap-guard.ts';

const { Attempt, Link } = await loadEngine();

const SETTINGS = {
  task: 'fetch',
  isTargetLocal: true,
  connections: 6,
  maxBufferBytes: 16_000_000,
  stallTimeoutMs: 20_000,
  care: 'none',
  predecessor: 'none',
};

const TRAITS = {
  isCouchDB: true,
  reportedDocBytes: 500,
  allowsMultipart: true,
  streamsResponses: true,
  streamsResults: true,
};

function createAttempt(settings) {
  return new Attempt({ ...SETTINGS, ...settings }, new Link(), new Link(), 1);
}

/** Lists 1,000 rows, and returns their downloads, which never get a response. */
function planRequests(settings, traits) {
  const attempt = createAttempt(settings);
  attempt.described({ ...TRAITS, ...traits });
  attempt.listed(new Uint32Array(2 * 1_000), 1_000, 0, 0, false);
  const plans = [];
  for (let next = attempt.poll(); next; next = attempt.poll())
    if (next.type === 'send') plans.push(next.request);
  return plans;
}

test('limits the requests by concurrency', () => {
  assert.equal(planRequests({ concurrency: 2 }).length, 2);
});

test('limits the responses by maxBufferBytes, which may have a fraction', () => {
  const plans = planRequests({ maxBufferBytes: 20_000.5 });
  assert.deepEqual(
    plans.map(({ maxResponseBytes }) => maxResponseBytes),
    [5_000],
  );
});

test('chooses the parameters for the server, and passes on the timeout', () => {
  const [plan] = planRequests({ stallTimeoutMs: 1234 }, { isCouchDB: false });
  assert.deepEqual([plan.bulkGetPath, plan.timeoutMs], ['_bulk_get?revs=true&latest=true', 1234]);
});

// This affects the whole process, so it comes last.
test('stops the engine if the host reports an unknown class of error', async () => {
  /** @type {any} */
  const failure = { errorClass: 'solarFlare' };
  createAttempt().ended(1, failure);

  const { message } = await new Promise((resolve) => onTrap(resolve));
  assert.match(message, /unknown name/);
});
