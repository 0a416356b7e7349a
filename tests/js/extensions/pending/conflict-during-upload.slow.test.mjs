// A pulled conflict moves an uploaded leaf past the end of a one-shot push. The next push
// confirms it.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pendingUploads } from '../../../../dist/index.js';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../../support/fixtures.mjs';
import { getPouchVariants } from '../../../support/parity.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import '../../../support/virtual-time.mjs';

const DELAYS = {
  before: { downloadMs: 500, uploadMs: 1_500 },
  after: { downloadMs: 1_500, uploadMs: 500 },
};

async function setup(t, { downloadMs, uploadMs }) {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, getPouchVariants(9).withWasm);
  database.put({ _id: 'conflicted', text: 'remote' });
  await db.put({ _id: 'conflicted', text: 'local' });
  // Later uploads displace the hash of the first one from the upload records.
  await db.bulkDocs(makeDocs(1_200));
  couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.delay(downloadMs) });
  couch.faults.add({ when: { path: /_bulk_docs/ }, action: faults.delay(uploadMs) });
  return { db, url };
}

for (const [order, delays] of Object.entries(DELAYS)) {
  test(`a conflict that is pulled ${order} the upload is pending until the next push at most`, async (t) => {
    const { db, url } = await setup(t, delays);

    await db.sync(url);
    const pendingIds = await pendingUploads(db, url);
    const nextPush = await db.replicate.to(url);

    const otherIds = pendingIds.filter((id) => id !== 'conflicted');
    assert.deepEqual(otherIds, []);
    assert.equal(nextPush.docs_written, 0);
    assert.deepEqual(await pendingUploads(db, url), []);
  });
}
