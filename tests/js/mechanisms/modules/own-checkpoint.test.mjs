// Tests when a filtered replication goes back to its own checkpoint.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withEntry } from '../../../../js/protocol/checkpoint.ts';
import { OwnCheckpoint } from '../../../../js/replication/checkpoints/own-checkpoint.ts';

/** @param {Record<string, number>} seqsBySession Oldest session first. */
function makeDoc(seqsBySession) {
  let doc = { _id: '_local/checkpoint' };
  for (const [session_id, last_seq] of Object.entries(seqsBySession)) {
    doc = withEntry(doc, { session_id, last_seq });
  }
  return doc;
}

/** Returns where a replication that has recorded `ownSeq` goes back to from sequence 50. */
function findEarlierSeq(ownSeq, docs) {
  const checkpoint = new OwnCheckpoint();
  checkpoint.record('own', ownSeq);
  return checkpoint.findEarlierSeq(50, docs);
}

const intactDoc = makeDoc({ own: 30, other: 50 });

test('goes back if both documents confirm the checkpoint', () => {
  assert.equal(findEarlierSeq(30, [intactDoc, intactDoc]), 30);
});

test('does not use a sequence from before a restore', () => {
  assert.equal(findEarlierSeq(30, [makeDoc({ own: 20, other: 50 }), intactDoc]), undefined);
  assert.equal(findEarlierSeq(30, [makeDoc({ other: 50 }), intactDoc]), undefined);
});

test('goes back to the start of the feed without confirmation', () => {
  const doc = makeDoc({ other: 50 });
  assert.equal(findEarlierSeq(0, [doc, doc]), 0);
});

test('never starts after the stored checkpoint', () => {
  const doc = makeDoc({ own: 70, other: 50 });
  assert.equal(findEarlierSeq(70, [doc, doc]), undefined);
});

test('has no effect on the first attempt', () => {
  assert.equal(new OwnCheckpoint().findEarlierSeq(50, [intactDoc, intactDoc]), undefined);
});
