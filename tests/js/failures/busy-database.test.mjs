// Tests that a local database counts as dead only if it is idle. The adapter imitates
// pouchdb-adapter-react-native-sqlite 4.5, whose reads pass its queued writes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);

const WRITE_MS = 1_000;

/** Makes each write wait for the earlier ones. Reads do not wait. */
function queueWrites(db) {
  let queue = Promise.resolve();
  for (const name of ['_bulkDocs', '_putLocal', '_removeLocal']) {
    const write = db[name];
    db[name] = (...args) => {
      queue = queue.then(async () => {
        if (name === '_bulkDocs') await sleep(WRITE_MS);
        write.apply(db, args);
      });
    };
  }
}

for (const [route, PouchDB] of Object.entries({ planned: withWasm, plain: withoutWasm })) {
  test(`a live sync waits for two minutes of the app's writes (${route})`, async (t) => {
    const { database, url } = await setupServer(t, { docs: 20 });
    const db = createLocalDb(t, PouchDB);
    const sync = db.sync(url, { live: true });
    t.after(() => sync.cancel());
    await waitForEvent(sync, 'paused');
    const errors = [];
    sync.on('error', (error) => errors.push(error.code));
    sync.on('paused', (error) => error && errors.push(error.code));
    queueWrites(db);

    const imports = makeDocs(120, 20).map((doc) => db.put(doc));
    database.put({ _id: 'from-the-server' });
    await Promise.all(imports);

    assert.deepEqual(errors, []);
    await waitFor(t, async () => database.docs.size === 141 && (await db.info()).doc_count === 141);
    assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
  });

  test(`a pull fails if an idle database loses its write (${route})`, async (t) => {
    const { url } = await setupServer(t, { docs: 1 });
    const db = createLocalDb(t, PouchDB);
    await db.info();
    queueWrites(db);
    db._bulkDocs = () => {};

    await assert.rejects(db.replicate.from(url), { code: 'fast_sync_database_silent' });
  });
}
