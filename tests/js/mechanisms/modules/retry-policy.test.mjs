// Checks the retry policy against tests/fixtures/retry-policy.json.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { FastSyncError } from '../../../../js/core/errors.ts';
import { classifyError } from '../../../../js/http/error-classes.ts';
import { parseRetryAfter } from '../../../../js/http/retry-after.ts';

/** @import { ErrorCode } from '../../../../js/public-types.ts' */

const FIXTURE_URL = new URL('../../../fixtures/retry-policy.json', import.meta.url);
const { classification, retryAfter } = JSON.parse(readFileSync(FIXTURE_URL, 'utf8'));

test('classifies errors by code and status', () => {
  assert.ok(classification.length > 0);
  for (const testCase of classification) {
    const code = /** @type {ErrorCode} */ (`fast_sync_${testCase.kind}`);
    const error = new FastSyncError('simulated failure', { code, status: testCase.status });
    assert.deepEqual({ ...testCase, class: classifyError(error) }, testCase);
  }
});

test('parses Retry-After as seconds or as a date', () => {
  assert.ok(retryAfter.cases.length > 0);
  for (const testCase of retryAfter.cases) {
    const delayMs = parseRetryAfter(testCase.value, retryAfter.nowEpochMs) ?? null;
    assert.deepEqual({ ...testCase, delayMs }, testCase);
  }
});
