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

/** The rows of the first page are stored while it arrives, in a few more batches. */
const MAX_REQUEST_RATIO = 1.5;

/** The server finds a row every `msPerMatch`, and a proxy passes them on at the end or at once. */
function slowSearch(msPerMatch, { isStreamed = false } = {}) {
  const after = (response) => ({
    ...response,
    async stream(write) {
      const parts = response.body.split(/(?<=\n)/);
      for (const part of parts) {
        await sleep(msPerMatch);
        if (isStreamed) write(part);
      }
      if (!isStreamed) write(parts.join(''));
    },
  });
  return { name: 'slow search', after };
}

async function pullFiltered(t, PouchDB, search) {
  const { couch, database, url } = await setupServer(t, { docs: MATCH_COUNT, roundTripMs: 100 });
  if (search) couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action: search });
  const startedAt = performance.now();
  const storedAtMs = [];

  const result = await createLocalDb(t, PouchDB)
    .replicate.from(url, { selector: { _id: { $gt: '' } } })
    .on('change', () => storedAtMs.push(performance.now() - startedAt));

  assert.equal(result.docs_written, database.docs.size);
  const pageCount = couch.countRequests(/_changes/);
  return { storedAtMs, pageCount, requestCount: couch.log.length };
}

for (const isStreamed of [false, true]) {
  const kind = isStreamed ? 'streamed' : 'buffered';
  test(`a slow ${kind} feed delivers early, with about as many requests as for PouchDB`, async (t) => {
    const search = slowSearch(50, { isStreamed });
    const expected = await pullFiltered(t, builtin, search);

    for (const PouchDB of [withWasm, withoutWasm]) {
      const actual = await pullFiltered(t, PouchDB, search);

      const summary = JSON.stringify({ expected, actual });
      assert.ok(actual.storedAtMs[0] <= expected.storedAtMs[0], summary);
      assert.ok(actual.requestCount <= expected.requestCount * MAX_REQUEST_RATIO, summary);
    }
  });
}

test('the pages of a filtered feed only grow if the search is fast', async (t) => {
  const slow = await pullFiltered(t, withWasm, slowSearch(50));
  const fast = await pullFiltered(t, withWasm);

  // The last page is empty.
  assert.equal(slow.pageCount, MATCH_COUNT / 100 + 1);
  assert.equal(fast.pageCount, 3);
});
