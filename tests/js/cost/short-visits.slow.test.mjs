// Tests that a backlog is uploaded over a slow uplink although the app is closed every few seconds.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { setupLink } from '../../support/link.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);

const NOTE_COUNT = 3_000;
const LINK = { roundTripMs: 200, bytesPerSecond: 500_000, upBytesPerSecond: 20_000 };
const VISIT_MS = 10_000;

/** Returns the number of visits until the server has all notes, and the bytes that they have sent. */
async function uploadInVisits(t, PouchDB) {
  const { couch, database } = await setupServer(t);
  const sockets = new Set();
  const serve = (request, response) => {
    sockets.add(request.socket);
    couch.serve(request, response);
  };
  const { origin, exchanges } = await setupLink(t, serve, LINK);
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs(makeDocs(NOTE_COUNT));

  let visitCount = 0;
  while (database.docs.size < NOTE_COUNT) {
    const push = db.replicate.to(`${origin}/db`, { live: true, retry: true });
    await sleep(VISIT_MS);
    push.cancel();
    for (const socket of sockets) socket.destroy();
    await sleep(VISIT_MS);
    visitCount += 1;
  }
  return { visitCount, sentBytes: exchanges.reduce((sum, { sentBytes }) => sum + sentBytes, 0) };
}

test('a distant server on a fast link gets batches of the full size', async (t) => {
  const { couch, url } = await setupServer(t, { docs: [{ _id: 'other' }], roundTripMs: 600 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(1_000));

  await db.replicate.to(url);

  const sizes = couch.findRequests(/_bulk_docs/).map(({ bodyJSON }) => bodyJSON.docs.length);
  assert.deepEqual(sizes, [100, 900]);
});

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`needs no more visits than PouchDB (${variant})`, { timeout: 60_000 }, async (t) => {
    const expected = await uploadInVisits(t, builtin);
    const actual = await uploadInVisits(t, PouchDB);

    const summary = JSON.stringify({ expected, actual });
    t.diagnostic(summary);
    assert.ok(actual.visitCount <= expected.visitCount, summary);
    assert.ok(actual.sentBytes <= expected.sentBytes * 1.5, summary);
  });
}
