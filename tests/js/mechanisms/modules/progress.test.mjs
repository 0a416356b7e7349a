// Tests the counts from which the status decides that only files are left.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ProgressMeter } from '../../../../js/extensions/status/progress-meter.ts';
import { RevisionSet } from '../../../../js/protocol/revision-set.ts';

const row = (id, ...revs) => ({ id, leaves: revs.map((rev) => ({ id, rev })) });

test('a document that the option `first` writes before its diff counts once', () => {
  const progress = new ProgressMeter(() => {});
  const rows = [row('recent', '1-a'), row('note', '1-a')];
  progress.startBatch(rows, 0);

  progress.recordWritten([{ id: 'recent', rev: '1-a' }]);
  progress.recordDiff(rows, new RevisionSet([{ id: 'note', rev: '1-a' }]), []);

  assert.equal(progress.estimate().otherChanges, 1);
});

test('a document of a later batch does not count for the current one', () => {
  const progress = new ProgressMeter(() => {});
  progress.startBatch([row('note', '1-a')], 1);

  progress.recordWritten([{ id: 'recent', rev: '1-a' }]);

  assert.equal(progress.estimate().pendingChanges, 2);
});

test('a skipped document that turns out to have a file does not hide a later note', () => {
  const progress = new ProgressMeter(() => {});
  progress.startBatch([row('album', '1-a')], 1);
  progress.finishBatch(['album'], new Set(['album']));

  progress.expectFiles({
    revision: { id: 'album', rev: '1-a' },
    history: ['1-a'],
    files: [{ digest: 'md5-photo', bytes: 500_000 }],
    isLarge: true,
  });

  assert.equal(progress.estimate().otherChanges, 1);
});
