// Tests the `transparentFetch` option with a `fetch` that adds a header.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import fastSync from '../../../dist/index.js';
import { makeDocsWithPhoto } from '../../support/damaged-attachments.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, loadFreshPouchDB } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const DOC_COUNT = 20;
const SCAN_BYTES = 300_000;

const CASES = [
  { name: 'for the plugin', forPlugin: true, isTransparent: true },
  { name: 'for one replication', forCall: true, isTransparent: true },
  { name: 'turned off for one replication', forPlugin: true, forCall: false, isTransparent: false },
];

for (const { name, forPlugin, forCall, isTransparent } of CASES) {
  test(`transparentFetch ${name}`, async (t) => {
    const PouchDB = loadFreshPouchDB(9).plugin(fastSync.with({ transparentFetch: forPlugin }));
    const { couch, database, url } = await setupServer(t, { docs: makeDocsWithPhoto(DOC_COUNT) });
    const db = createLocalDb(t, PouchDB);
    const remote = new PouchDB(url, {
      fetch(target, init) {
        init.headers.set('x-token', 'secret');
        return PouchDB.fetch(target, init);
      },
    });
    const options = { fastSync: { transparentFetch: forCall } };

    await db.putAttachment('scan', 'page', randomBytes(SCAN_BYTES), 'image/png');
    await db.sync(remote, options);
    await db.put({ ...(await db.get('scan')), title: 'Edited' });
    await db.sync(remote, options);

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    assert.ok(couch.log.every(({ headers }) => headers['x-token']));
    assert.equal(couch.countRequests(/GET .*\/photo/), isTransparent ? 0 : DOC_COUNT);
    const uploads = couch.log.filter(({ bytesIn }) => bytesIn > SCAN_BYTES);
    assert.equal(uploads.length, isTransparent ? 1 : 2);
  });
}
