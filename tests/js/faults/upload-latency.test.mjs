// Smaller uploads do not help against latency, so it must not be mistaken for a low bandwidth.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { makeDocs, makeLongDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const DOC_COUNT = 3_000;
const BUILTIN_UPLOAD_COUNT = DOC_COUNT / 100;
/** A failed upload is split into four. */
const UPLOADS_PER_FAILURE = 4;

for (const [link, { roundTripMs, stallTimeout, failingUploads = [] }] of Object.entries({
  'a round trip of 1.8 s': { roundTripMs: 1_800 },
  'a round trip of 3 s': { roundTripMs: 3_000 },
  'a round trip of 12 s': { roundTripMs: 12_000 },
  'a round trip of more than half the timeout': { roundTripMs: 3_000, stallTimeout: 5_000 },
  'a round trip of 3 s and a failed upload': { roundTripMs: 3_000, failingUploads: [1] },
})) {
  test(`uploads stay large with ${link}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { roundTripMs });
    const db = createLocalDb(t, getPouchVariants(9).withWasm);
    await db.bulkDocs(makeDocs(DOC_COUNT));
    for (const after of failingUploads) {
      couch.faults.add({ when: { path: /_bulk_docs/ }, after, action: faults.status(502) });
    }

    await db.replicate.to(url, { fastSync: { stallTimeout } });

    const uploadCount = couch.countRequests(/_bulk_docs/);
    const maxCount = BUILTIN_UPLOAD_COUNT + failingUploads.length * UPLOADS_PER_FAILURE;
    assert.equal(database.docs.size, DOC_COUNT);
    assert.ok(uploadCount <= maxCount, `${uploadCount} uploads`);
  });
}

for (const writeMs of [1_200, 8_000]) {
  test(`uploads stay large if each takes ${writeMs} ms and every fourth fails`, async (t) => {
    const { database, url } = await setupServer(t);
    const PouchDB = getPouchVariants(9).withWasm;
    const db = createLocalDb(t, PouchDB);
    await db.bulkDocs(makeLongDocs(DOC_COUNT));
    let uploadCount = 0;
    async function fetch(requestUrl, init) {
      if (!requestUrl.endsWith('_bulk_docs')) return PouchDB.fetch(requestUrl, init);
      uploadCount += 1;
      const shouldFail = uploadCount % 4 === 0;
      await sleep(writeMs);
      if (shouldFail) return Response.json({ error: 'unavailable' }, { status: 503 });
      return PouchDB.fetch(requestUrl, init);
    }

    await db.replicate.to(new PouchDB(url, { fetch }));

    assert.equal(database.docs.size, DOC_COUNT);
    assert.ok(uploadCount <= BUILTIN_UPLOAD_COUNT, `${uploadCount} uploads`);
  });
}

test('an upload whose connection breaks late is retried in smaller parts', async (t) => {
  const { database, url } = await setupServer(t);
  const PouchDB = getPouchVariants(9).withWasm;
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs(makeLongDocs(100));
  const uploadLengths = [];
  async function fetch(requestUrl, init) {
    if (!requestUrl.endsWith('_bulk_docs')) return PouchDB.fetch(requestUrl, init);
    uploadLengths.push(init.body.length);
    if (uploadLengths.length > 1) return PouchDB.fetch(requestUrl, init);
    await sleep(10_000);
    throw new TypeError('Failed to fetch');
  }

  await db.replicate.to(new PouchDB(url, { fetch }));

  const [failedLength, retryLength] = uploadLengths;
  assert.equal(database.docs.size, 100);
  assert.ok(retryLength < failedLength / 2, `${retryLength} of ${failedLength} characters`);
});
