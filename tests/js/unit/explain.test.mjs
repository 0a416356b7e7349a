// The sentence of `replication.fastSync.explain()`, from its figures.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { explain } from '../../../js/status/explain.js';

/** @param {Partial<Parameters<typeof explain>[0]['ms']>} ms @param {number} [docsWritten] */
const said = (ms, docsWritten = 100) =>
  explain({ docsWritten, ms: { total: 1000, feed: 0, documents: 0, diff: 0, write: 0, ...ms } });

test('names what took longest', () => {
  assert.equal(
    said({ documents: 700, feed: 80, write: 200 }),
    '78% of the time was spent waiting for the server.',
  );
  assert.equal(
    said({ documents: 5000, feed: 80, write: 200 }),
    '80% of the time was spent waiting for the server.',
  );
  assert.equal(
    said({ documents: 60, feed: 800 }),
    '86% of the time was spent waiting for the changes feed.',
  );
  assert.equal(
    said({ documents: 900, write: 700 }),
    '70% of the time was spent writing to the target.',
  );
  assert.match(said({ documents: 10, write: 20 }), /^Neither/);
  assert.match(said({ total: 3, write: 3 }), /^It was too short/);
});

test('says so if there was nothing to do, unless it took long to find out', () => {
  assert.equal(said({ total: 3 }, 0), 'There was nothing to replicate.');
  assert.equal(said({ feed: 20 }, 0), 'There was nothing to replicate.');
  assert.match(said({ feed: 900 }, 0), /^90% .* changes feed/);
});
