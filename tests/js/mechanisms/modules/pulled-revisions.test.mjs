// Tests the limits of the memory of pulled revisions.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PulledRevisions } from '../../../../js/replication/pulled-revisions.ts';

const revisionOf = (page, row) => ({ id: `note-${page}-${row}`, rev: '1-a' });

function pulledInto(name) {
  const remote = { pouch: { name: 'http://localhost/db' } };
  /** @type {any} */
  const pair = { local: { pouch: { adapter: 'memory', name } }, remote };
  return PulledRevisions.of(pair);
}

/** @returns {any} */
function attach(pulled, { isPull }) {
  return pulled.attach({ source: { isRemote: isPull } });
}

function pull(name, pageCount, rowCount = 10_000) {
  const pulled = pulledInto(name);
  const listeners = attach(pulled, { isPull: true });
  for (let page = 0; page < pageCount; page++) {
    const revisions = Array.from({ length: rowCount }, (_, row) => revisionOf(page, row));
    listeners.writing({ docs: revisions.map(({ id, rev }) => ({ _id: id, _rev: rev })) });
  }
  return pulled;
}

test('keeps the last 120,000 revisions of a larger pull', () => {
  pull('large', 15);

  const pulled = pulledInto('large');

  assert.equal(pulled.size, 120_000);
  assert.equal(pulled.has(revisionOf(2, 9_999)), false);
  assert.equal(pulled.has(revisionOf(3, 0)), true);
});

test('a later call does not inherit the oldest pull if all together are too large', () => {
  pull('older', 7);
  pull('newer', 7);

  assert.equal(pulledInto('older').size, 0);
  assert.equal(pulledInto('newer').size, 70_000);
});

test('remembers the pulls of 50 databases', () => {
  const names = Array.from({ length: 60 }, (_, index) => `db-${index}`);
  for (const name of names) pull(name, 1, 200);

  const remembered = names.toReversed().filter((name) => pulledInto(name).size > 0);

  assert.deepEqual(remembered.toReversed(), names.slice(10));
});

test('forgets only the revisions that a push has passed', () => {
  const pulled = pull('synced', 2, 1);

  attach(pulled, { isPull: false }).batchFinished({ changes: [{ leaves: [revisionOf(0, 0)] }] });

  assert.equal(pulled.has(revisionOf(0, 0)), false);
  assert.equal(pulled.has(revisionOf(1, 0)), true);
});
