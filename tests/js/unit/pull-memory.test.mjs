// Tests the limits of the memory of pulled revisions.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RevisionSet } from '../../../js/protocol/revision-set.js';
import { PullRecorder, takeMemory } from '../../../js/replication/pull-memory.js';

/** Records a pull with a checkpoint after each page. */
function pull(pairKey, pageCount, rowCount = 10_000) {
  const recorder = new PullRecorder(/** @type {any} */ ({ failureCount: 0 }), pairKey);
  /** @type {any} */
  const log = { id: '_local/pull', isBehind: () => false };
  const revisions = Array.from({ length: rowCount }, (_, index) => ({
    id: `note:${String(index).padStart(36, '0')}`,
    rev: `1-${'0'.repeat(32)}`,
  }));
  const responseId = Symbol();
  const responseIds = new Map(revisions.map(({ id }) => [id, responseId]));
  for (let lastSeq = 1; lastSeq <= pageCount; lastSeq++) {
    const page = { changes: [], lastSeq, pending: 0, isEnd: false, responseIds };
    recorder.addPage(page);
    recorder.addDownloads(new RevisionSet(revisions), page);
    const onWritten = recorder.prepareWrite(log, log.lastKnown);
    log.lastKnown = { session_id: 'session', last_seq: lastSeq };
    onWritten();
  }
}

test('keeps the first 120,000 revisions of a larger pull', () => {
  pull('large', 15);
  assert.equal(takeMemory('large').keys.match(/note:/g).length, 120_000);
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
  for (const name of names) pull(name, 1, 1);
  assert.deepEqual(names.filter(takeMemory), names.slice(10));
});
