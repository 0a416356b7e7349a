// Tests that requests do not time out in a queue that several databases share, and that the plugin
// itself does not queue requests for attachments.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);

/** Returns a function that lets its callers continue one after the other, one per second. */
function createQueue() {
  let lastTurn = Promise.resolve();
  return () => {
    lastTurn = lastTurn.then(() => sleep(1000));
    return lastTurn;
  };
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`${variant}: ten syncs complete through one rate-limited fetch`, async (t) => {
    const { url } = await setupServer(t, { docs: 10 });
    const waitForTurn = createQueue();
    const fetch = (...args) => waitForTurn().then(() => PouchDB.fetch(...args));
    const dbs = Array.from({ length: 10 }, () => createLocalDb(t, PouchDB));

    const results = await Promise.all(dbs.map((db) => db.sync(new PouchDB(url, { fetch }))));

    for (const { pull } of results) assert.equal(pull.docs_written, 10);
  });
}

test('retries a request that hangs while later ones get responses', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 10 });
  const hang = couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.hang() });
  let isComplete = false;
  const pull = createLocalDb(t, withWasm).replicate.from(url);
  pull.on('complete', () => {
    isComplete = true;
  });

  for (let second = 0; second < 30; second++) {
    await sleep(1000);
    await createLocalDb(t, withWasm).replicate.from(url, { doc_ids: ['absent'] });
  }

  assert.deepEqual([hang.hits, isComplete], [1, true]);
});

test('requests many attachments at once below a path that starts with an underscore', async (t) => {
  const photo = { content_type: 'image/jpeg', data: btoa('the photo') };
  const docs = makeDocs(30).map((doc) => ({ ...doc, _attachments: { photo } }));
  const { couch, url } = await setupServer(t, { docs, roundTripMs: 100 });
  const fetch = (requestUrl, init) => withWasm.fetch(requestUrl.replace('/_couch/', '/'), init);
  const remote = new withWasm(url.replace(/\/db$/, '/_couch/db'), { fetch });

  await createLocalDb(t, withWasm).replicate.from(remote);

  assert.equal(couch.peakConcurrency(/\/photo\?/), 30);
});
