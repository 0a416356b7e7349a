// Tests the limits of the memory of pulled revisions.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PulledRevisions } from '../../../../js/replication/known-revisions/pulled-revisions.js';

const revisionOf = (page, row) => ({ id: `note-${page}-${row}`, rev: '1-a' });

function pull(pairKey, pageCount, rowCount = 10_000) {
  const pulled = PulledRevisions.of(pairKey);
  for (let since = 0; since < pageCount; since++) {
    const revisions = Array.from({ length: rowCount }, (_, row) => revisionOf(since, row));
    pulled.add(revisions, { since, updateSeq: since, isLast: false }, '_local/pull');
  }
  return pulled;
}

test('keeps the last 120,000 revisions of a larger pull', () => {
  pull('large', 15);

  const pulled = PulledRevisions.of('large');

  assert.equal(pulled.size, 120_000);
  assert.equal(pulled.pullOf(revisionOf(2, 9_999)), undefined);
  assert.equal(pulled.pullOf(revisionOf(3, 0)).since, 3);
});

test('a later call does not inherit the oldest pull if all together are too large', () => {
  pull('older', 7);
  pull('newer', 7);

  assert.equal(PulledRevisions.of('older').size, 0);
  assert.equal(PulledRevisions.of('newer').size, 70_000);
});

test('remembers the pulls of 50 databases', () => {
  const names = Array.from({ length: 60 }, (_, index) => `db-${index}`);
  for (const name of names) pull(name, 1, 200);

  const remembered = names.toReversed().filter((name) => PulledRevisions.of(name).size > 0);

  assert.deepEqual(remembered.toReversed(), names.slice(10));
});

test('a push that has caught up only forgets what was pulled before it', () => {
  const pulled = pull('synced', 1, 1);
  const pushNumber = pulled.startPush();
  pulled.add([revisionOf(1, 0)], { since: 1, updateSeq: 1, isLast: true }, '_local/pull');

  pulled.forgetBefore(pushNumber);

  assert.equal(pulled.pullOf(revisionOf(0, 0)), undefined);
  assert.ok(pulled.pullOf(revisionOf(1, 0)));
});
