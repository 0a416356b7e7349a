// Tests the limits of the memory of pulled revisions.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createPullRecorder, takeMemory } from '../../../../js/replication/pull-memory.js';

function pull(pairKey, pageCount, rowCount = 10_000) {
  const remember = createPullRecorder(pairKey, '_local/pull');
  for (let since = 0; since < pageCount; since++) {
    const toRevision = (_, index) => ({ id: `note-${since}-${index}`, rev: '1-a' });
    remember(Array.from({ length: rowCount }, toRevision), {
      since,
      updateSeq: since,
      isLast: false,
    });
  }
}

test('keeps the first 120,000 revisions of a larger pull', () => {
  pull('large', 15);
  assert.equal(takeMemory('large').revisions.size, 120_000);
  assert.equal(takeMemory('large'), undefined);
});

test('forgets the oldest pull if all together are too large', () => {
  pull('older', 7);
  pull('newer', 7);
  assert.equal(takeMemory('older'), undefined);
  assert.ok(takeMemory('newer'));
});

test('remembers the pulls of 50 databases', () => {
  const names = Array.from({ length: 60 }, (_, index) => `db-${index}`);
  for (const name of names) pull(name, 1, 200);
  assert.deepEqual(names.filter(takeMemory), names.slice(10));
});
