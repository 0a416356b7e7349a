// Tests the hashes of document IDs, and the sample that covers every shard.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { selectNewestOfEachShard, shardHashOf } from '../../../js/protocol/shards.js';

/** The start of each range that `GET /db/_shards/{id}` names, in CouchDB 3.3.1 with 64 shards. */
const RANGE_STARTS = {
  a: 0xe8000000,
  'note-00000': 0x68000000,
  '_design/notes': 0xf4000000,
  café: 0x98000000,
  '📷': 0x5c000000,
};

test('an ID has the same hash range as in CouchDB', () => {
  for (const [id, start] of Object.entries(RANGE_STARTS)) {
    assert.equal(Math.floor(shardHashOf(id) / 0x04000000), start / 0x04000000, id);
  }
});

for (const count of [100, 5_000]) {
  test(`a sample of ${count} notes has the newest of a small shard, wherever that starts`, () => {
    const width = 2 ** 32 / 32;
    const notes = Array.from({ length: count }, (_, index) => {
      const id = `note-${index}`;
      return { id, rev: '1-a', hash: shardHashOf(id) };
    });

    const sample = selectNewestOfEachShard(notes);

    assert.ok(sample.length <= 80, `${sample.length} revisions`);
    for (let start = 0; start + width <= 2 ** 32; start += width / 100) {
      const newest = notes.findLast(({ hash }) => start <= hash && hash < start + width);
      assert.ok(!newest || sample.includes(newest), `the shard that starts at ${start}`);
    }
  });
}

test('a sample has all leaves of a conflict', () => {
  const leaves = ['2-a', '2-b'].map((rev) => ({ id: 'note', rev }));
  assert.deepEqual(selectNewestOfEachShard(leaves), leaves);
});
