// Tests the sentence that `replication.fastSync.explain()` builds from the statistics.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { explain } from '../../../js/status/explain.js';

/**
 * Explains a replication that took one second, unless `durationsMs.total` is set.
 *
 * @param {Partial<import('../../../js/public-types.js').Stats['ms']>} durationsMs
 * @param {number} [docsWritten]
 */
function explainDurations(durationsMs, docsWritten = 100) {
  const ms = { total: 1000, feed: 0, documents: 0, diff: 0, write: 0, ...durationsMs };
  return explain({ docsWritten, ms });
}

test('explain() names the stage that took the most time', () => {
  assert.equal(
    explainDurations({ documents: 700, feed: 80, write: 200 }),
    '78% of the time was spent waiting for the server.',
  );
  assert.equal(
    explainDurations({ documents: 5000, feed: 80, write: 200 }),
    '80% of the time was spent waiting for the server.',
  );
  assert.equal(
    explainDurations({ documents: 60, feed: 800 }),
    '86% of the time was spent waiting for the changes feed.',
  );
  assert.equal(
    explainDurations({ documents: 900, write: 700 }),
    '70% of the time was spent writing to the target.',
  );
});

test('explain() names no stage if none dominates or the replication was very short', () => {
  assert.match(explainDurations({ documents: 10, write: 20 }), /^Neither/);
  assert.match(explainDurations({ total: 3, write: 3 }), /^It was too short/);
});

test('explain() reports that nothing was replicated, unless a stage was slow', () => {
  assert.equal(explainDurations({ total: 3 }, 0), 'There was nothing to replicate.');
  assert.equal(explainDurations({ feed: 20 }, 0), 'There was nothing to replicate.');
  assert.match(explainDurations({ feed: 900 }, 0), /^90% .* changes feed/);
});
