// Tests the rule that decides what follows a failed request for a changes feed.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FastSyncError } from '../../../js/core/errors.js';
import { chooseStep, delayMsAfter } from '../../../js/databases/couch/feed/failure-rule.js';

/** @import { FeedFailure } from '../../../js/databases/couch/feed/failure-rule.js' */

const KINDS = /** @type {const} */ (['largePage', 'page', 'longPoll', 'poll']);
const NETWORK_ERROR = new FastSyncError('simulated', { code: 'fast_sync_network' });
const TIMEOUT = new FastSyncError('simulated', { code: 'fast_sync_stalled' });
const BAD_JSON = new FastSyncError('simulated', { code: 'fast_sync_bad_json' });
const ERRORS = [
  NETWORK_ERROR,
  TIMEOUT,
  BAD_JSON,
  ...[400, 404, 413, 422, 500, 504].map((code) => status(code)),
];

/**
 * @param {number} code
 * @param {number} [retryAfterMs]
 */
function status(code, retryAfterMs) {
  return new FastSyncError('simulated', { code: 'fast_sync_status', status: code, retryAfterMs });
}

/**
 * @param {FeedFailure['kind']} kind
 * @param {unknown} error
 * @param {Partial<FeedFailure>} [details]
 * @returns {FeedFailure}
 */
function failureOf(kind, error, details) {
  return { kind, error, tries: 1, wasBuiltin: false, mayBeRateLimited: false, ...details };
}

/**
 * Lets every try fail in the same way, and returns the steps with the delays before them.
 *
 * @param {FeedFailure} firstFailure
 */
function stepsUntilFailure(firstFailure) {
  const failure = { ...firstFailure };
  const steps = [];
  for (let step = chooseStep(failure); step !== 'fail'; step = chooseStep(failure)) {
    steps.push(`${step} ${delayMsAfter(failure)}`);
    assert.ok(steps.length < 20, 'the tries end');
    failure.tries += 1;
    if (step === 'fallBack') failure.wasBuiltin = true;
  }
  return steps;
}

test('retries a page, falls back, halves it, and fails within a second', () => {
  for (const error of [NETWORK_ERROR, BAD_JSON, status(400), status(500), status(504)]) {
    const steps = stepsUntilFailure(failureOf('page', error));
    assert.deepEqual(steps, ['shrink 0', 'fallBack 250', 'halve 500']);
  }
});

test('falls back at once after a timeout or a permanent error', () => {
  const afterTimeout = stepsUntilFailure(failureOf('page', TIMEOUT));
  assert.deepEqual(afterTimeout, ['fallBack 0', 'halve 250', 'halve 500']);
  assert.deepEqual(stepsUntilFailure(failureOf('page', status(404))), ['fallBack 0']);
});

test("repeats PouchDB's request after a network error before halving it", () => {
  const steps = stepsUntilFailure(failureOf('page', NETWORK_ERROR, { wasBuiltin: true }));
  assert.deepEqual(steps, ['repeat 0', 'repeat 250', 'halve 500']);
});

test('gives a page seven tries if a rate limit may be hidden, but not a poll', () => {
  const details = { mayBeRateLimited: true };
  assert.equal(stepsUntilFailure(failureOf('page', NETWORK_ERROR, details)).length, 6);
  assert.deepEqual(stepsUntilFailure(failureOf('poll', NETWORK_ERROR, details)), ['fallBack 0']);
});

test("never fails before PouchDB's request was tried", () => {
  for (const kind of KINDS) {
    for (const error of ERRORS) {
      assert.notEqual(chooseStep(failureOf(kind, error, { tries: 8 })), 'fail');
    }
  }
});

test("fails without a delay once a poll with PouchDB's request has failed", () => {
  for (const error of [...ERRORS, status(502, 30_000)]) {
    const longPoll = failureOf('longPoll', error, { wasBuiltin: true });
    assert.deepEqual([chooseStep(longPoll), delayMsAfter(longPoll)], ['fallBack', 0]);
    assert.deepEqual(stepsUntilFailure(failureOf('poll', error)), ['fallBack 0']);
    assert.equal(chooseStep(failureOf('poll', error, { wasBuiltin: true })), 'fail');
  }
});

test('keeps the size of ordinary pages after a large one has failed', () => {
  for (const error of ERRORS) {
    const failure = failureOf('largePage', error);
    assert.deepEqual([chooseStep(failure), delayMsAfter(failure)], ['repeat', 0]);
  }
});

test('fails at once after a 401', () => {
  for (const kind of KINDS) assert.equal(chooseStep(failureOf(kind, status(401))), 'fail');
});

test('waits out throttling, falls back late, and never halves', () => {
  for (const kind of /** @type {const} */ (['page', 'poll'])) {
    assert.deepEqual(stepsUntilFailure(failureOf(kind, status(429))), [
      'repeat 250',
      'repeat 500',
      'repeat 1000',
      'repeat 2000',
      'fallBack 4000',
      'fallBack 8000',
    ]);
  }
});

test('follows `Retry-After`, and fails if it exceeds a minute', () => {
  for (const kind of KINDS) {
    assert.equal(delayMsAfter(failureOf(kind, status(503, 60_000))), 60_000);
    assert.notEqual(chooseStep(failureOf(kind, status(503, 60_000))), 'fail');
    assert.equal(chooseStep(failureOf(kind, status(503, 61_000))), 'fail');
  }
  assert.equal(delayMsAfter(failureOf('page', status(500, 5_000))), 5_000);
  assert.equal(chooseStep(failureOf('page', status(500, 61_000))), 'fail');
});
