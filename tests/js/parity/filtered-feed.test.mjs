// A server may have to search a large database for the few documents that match a filter.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);

const MATCH_COUNT = 600;

/** Pulls through a proxy that holds back each page until the server has found all its rows. */
async function pullFiltered(t, PouchDB, msPerMatch) {
  const { couch, database, url } = await setupServer(t, { docs: MATCH_COUNT, roundTripMs: 100 });
  const search = ({ query }) => {
    const rowCount = Math.min(Number(query.limit), MATCH_COUNT - parseInt(query.since, 10));
    return sleep(rowCount * msPerMatch);
  };
  couch.faults.add({
    when: { path: /_changes/ },
    times: Infinity,
    action: { name: 'slow search', before: search },
  });
  const startedAt = performance.now();
  const storedAtMs = [];

  const result = await createLocalDb(t, PouchDB)
    .replicate.from(url, { selector: { _id: { $gt: '' } } })
    .on('change', () => storedAtMs.push(performance.now() - startedAt));

  assert.equal(result.docs_written, database.docs.size);
  const pageCount = couch.countRequests(/_changes/);
  return { storedAtMs, pageCount, requestCount: couch.log.length };
}

test('a slow filter delivers its first documents as early as with the built-in replicator', async (t) => {
  const expected = await pullFiltered(t, builtin, 50);

  for (const PouchDB of [withWasm, withoutWasm]) {
    const actual = await pullFiltered(t, PouchDB, 50);

    const summary = JSON.stringify({ expected, actual });
    assert.ok(actual.storedAtMs[0] <= expected.storedAtMs[0], summary);
    assert.ok(actual.requestCount <= expected.requestCount, summary);
  }
});

test('the pages of a filtered feed only grow if the search is fast', async (t) => {
  const slow = await pullFiltered(t, withWasm, 50);
  const fast = await pullFiltered(t, withWasm, 0);

  // The last page is empty.
  assert.equal(slow.pageCount, MATCH_COUNT / 100 + 1);
  assert.equal(fast.pageCount, 3);
});
