// Checks the set that holds the revisions of a batch.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { missingInFeedOrder } from '../../../../js/protocol/diff-result.ts';
import { RevisionSet } from '../../../../js/protocol/revision-set.ts';

const winner = { id: 'note', rev: '2-b' };
const loser = { id: 'note', rev: '2-a' };
const other = { id: 'constructor', rev: '2-a' };

test('a set lists each revision once, next to the others of its document', () => {
  const set = new RevisionSet([winner, other, loser, { ...winner }]);

  assert.deepEqual(set.list(), [winner, loser, other]);
  assert.equal(set.size, 3);
});

test('a document leaves a set with its last revision', () => {
  const set = new RevisionSet([winner, loser]);

  set.delete(other);
  set.delete({ ...winner });
  assert.deepEqual([set.has(winner), set.has(loser), set.size], [false, true, 1]);

  set.delete(loser);
  assert.deepEqual([set.hasDocument('note'), set.isEmpty], [false, true]);
});

test("a server's diff gets the order of the feed, even with numbers as IDs", () => {
  const ids = ['b', '2', 'a', '1'];
  const rows = ids.map((id) => ({ id, leaves: [{ id, rev: '1-a' }] }));
  const diff = Object.fromEntries([...ids].sort().map((id) => [id, { missing: ['1-a'] }]));

  const missing = missingInFeedOrder(diff, rows).list();

  assert.deepEqual(
    missing.map(({ id }) => id),
    ids,
  );
});
