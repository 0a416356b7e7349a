// Tests the counts from which the status decides that only files are left.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ProgressMeter } from '../../../js/progress.js';

test('a held document that reads its file again does not hide a waiting note', () => {
  const progress = new ProgressMeter();
  const ids = ['album', 'note'];
  progress.startBatch(ids.length, 0);
  progress.finishBatch(ids, new Set(ids), new Set(['album']));

  progress.expectFiles({
    revision: { id: 'album', rev: '1-a' },
    history: ['1-a'],
    files: [{ digest: 'md5-photo', bytes: 500_000 }],
    isLarge: true,
  });

  assert.equal(progress.estimate().otherChanges, 1);
});
