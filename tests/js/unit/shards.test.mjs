// Tests the hash ranges of document IDs.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hashRangeOf } from '../../../js/protocol/shards.js';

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
    assert.equal(hashRangeOf(id), start / 0x04000000, id);
  }
});
