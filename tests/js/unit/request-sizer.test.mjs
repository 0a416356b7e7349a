// Tests the sizing of requests whose items are large next to the request.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RequestSizer } from '../../../js/http/request-sizer.js';

const LIMITS = { minSize: 4_000, maxSize: 1_000_000, targetDurationMs: 1_000 };
const TIMEOUT_MS = 30_000;

/** Sends 30 requests with items of one size, and returns the number of items in each. */
function sendRequests(t, { initialSize, itemSize, durationOf }) {
  let nowMs = 0;
  t.mock.method(performance, 'now', () => nowMs);
  const sizer = new RequestSizer({ ...LIMITS, initialSize }, TIMEOUT_MS);
  const itemCounts = [];
  while (itemCounts.length < 30) {
    const itemCount = Math.max(1, Math.floor(sizer.chooseSize(itemSize) / itemSize));
    const endRequest = sizer.startRequest(itemCount * itemSize, itemCount);
    nowMs += durationOf(itemCount);
    endRequest('success');
    itemCounts.push(itemCount);
  }
  return itemCounts;
}

test('quick requests grow even if one step makes no room for another item', (t) => {
  const link = { initialSize: 17_000, itemSize: 8_000, durationOf: () => 700 };

  const itemCounts = sendRequests(t, link);

  assert.equal(itemCounts.at(-1), LIMITS.maxSize / link.itemSize);
});

test('items that take seconds to transfer are sent one by one', (t) => {
  const link = { initialSize: 600_000, itemSize: 400_000, durationOf: (count) => count * 8_000 };

  const itemCounts = sendRequests(t, link);

  assert.equal(Math.max(...itemCounts), 1);
});
