// Tests that attachments with the same digest share a download, and stay independent otherwise.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm: PouchDB } = getPouchVariants(9);

const DOC_COUNT = 8;
const DOWNLOAD = /\/photo|attachments=true/;
const SMALL_BUFFER = { fastSync: { maxBufferBytes: 65_536 } };

async function setupPull(t, photoBytes = 300_000) {
  const photo = randomBytes(photoBytes);
  const docs = makeDocs(DOC_COUNT).map((doc, index) => ({
    ...doc,
    _attachments: { photo: { content_type: `image/x-${index}`, data: photo.toString('base64') } },
  }));
  const server = await setupServer(t, { docs, roundTripMs: 20 });
  return { ...server, docs, photo, db: createLocalDb(t, PouchDB) };
}

for (const photoBytes of [50_000, 300_000]) {
  for (const [name, options] of Object.entries({ default: {}, small: SMALL_BUFFER })) {
    test(`downloads a photo of ${photoBytes} bytes once with the ${name} buffer`, async (t) => {
      const { couch, database, db, url } = await setupPull(t, photoBytes);
      const types = new Set();

      await db.replicate.from(url, options).on('change', ({ docs }) => {
        for (const doc of docs) types.add(doc._attachments.photo.data.type);
      });

      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
      assert.ok(couch.log.reduce((sum, { bytesOut }) => sum + bytesOut, 0) < 2 * photoBytes);
      assert.equal(types.size, DOC_COUNT);
    });
  }
}

for (const [name, options] of Object.entries({ default: {}, small: SMALL_BUFFER })) {
  test(`a wrapper may change the data in place with the ${name} buffer`, async (t) => {
    const { db, url, docs, photo } = await setupPull(t);
    const { bulkDocs } = db;
    db.bulkDocs = (request, ...rest) => {
      for (const doc of request.docs ?? []) doc._attachments?.photo.data.reverse();
      return bulkDocs.call(db, request, ...rest);
    };

    await db.replicate.from(url, options);

    const reversed = Buffer.from(photo).reverse();
    for (const { _id } of docs) assert.ok(reversed.equals(await db.getAttachment(_id, 'photo')));
  });
}

test('another document takes over a download that fails', async (t) => {
  const { couch, database, db, url } = await setupPull(t);
  couch.faults.add({ when: { path: DOWNLOAD }, action: faults.status(500) });

  await db.replicate.from(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.equal(couch.countRequests(DOWNLOAD), 2);
});

test('does not share data that a proxy has transformed', async (t) => {
  const { couch, db, url, docs, photo } = await setupPull(t);
  // With CouchDB's ETag, the response would declare its own body damaged.
  const after = (response, { path }) => ({
    ...response,
    headers: { ...response.headers, ETag: '"decrypted"' },
    body: Buffer.alloc(photo.length, path),
  });
  couch.faults.add({ when: { path: DOWNLOAD }, times: Infinity, action: { name: 'keys', after } });

  await db.replicate.from(url);

  for (const { _id } of docs) assert.ok((await db.getAttachment(_id, 'photo')).includes(_id));
});

test('a custom fetch gets a request for each attachment', async (t) => {
  const { couch, db, url } = await setupPull(t);

  await db.replicate.from(url, { fetch: PouchDB.fetch });

  assert.equal(couch.countRequests(DOWNLOAD), DOC_COUNT);
});

test('an idle live pull releases the data', async (t) => {
  const { couch, database, db, url, docs } = await setupPull(t);
  const pull = db.replicate.from(url, { live: true });
  await sleep(60_000);

  database.bulkDocs([{ ...docs[0], _id: 'later' }]);
  await sleep(5_000);
  pull.cancel();
  await pull;

  assert.equal(couch.countRequests(DOWNLOAD), 2);
});
