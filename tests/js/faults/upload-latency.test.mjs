// Smaller uploads do not help against latency, so it must not be mistaken for a low bandwidth.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const DOC_COUNT = 3_000;
const BUILTIN_UPLOAD_COUNT = DOC_COUNT / 100;

for (const roundTripMs of [1_800, 3_000]) {
  test(`sends no more uploads than PouchDB with a round trip of ${roundTripMs} ms`, async (t) => {
    const { couch, database, url } = await setupServer(t, { roundTripMs });
    const db = createLocalDb(t, getPouchVariants(9).withWasm);
    await db.bulkDocs(makeDocs(DOC_COUNT));

    await db.replicate.to(url);

    const uploadCount = couch.countRequests(/_bulk_docs/);
    assert.equal(database.docs.size, DOC_COUNT);
    assert.ok(uploadCount <= BUILTIN_UPLOAD_COUNT, `${uploadCount} uploads`);
  });
}
