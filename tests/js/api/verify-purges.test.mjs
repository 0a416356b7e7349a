// Tests that a repair reports documents that may have been purged, instead of restoring them.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb, pendingUploads, verify } from '../../support/pouchdb.mjs';
import { VALIDATION_DOC } from '../../support/replication.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);

const REPAIR = { repair: true };

/** Each leaves the device with the server's documents, and with another trace of that. */
const HISTORIES = {
  'one sync': (db, url) => db.sync(url),
  async 'two syncs'(db, url) {
    await db.sync(url);
    await db.sync(url);
  },
  async "PouchDB's replicator"(db, url, options = {}) {
    await db.sync(url, { ...options, fastSync: false });
    await db.sync(url, { ...options, fastSync: false });
  },
  "PouchDB's replicator with a checkpoint on the server": (db, url) =>
    HISTORIES["PouchDB's replicator"](db, url, { checkpoint: 'target' }),
};

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  for (const [name, play] of Object.entries(HISTORIES)) {
    describe(`after ${name} (${variant})`, () => {
      async function setup(t) {
        const docs = [{ _id: 'record' }, { _id: 'note' }, { _id: 'old', _deleted: true }];
        const server = await setupServer(t, { docs });
        const db = createLocalDb(t, PouchDB);
        await play(db, server.url);
        return { ...server, db };
      }

      test('a purged document is only restored if doc_ids names it', async (t) => {
        const { db, url, database } = await setup(t);
        database.purge('record');

        for (const options of [{}, REPAIR, REPAIR, { ...REPAIR, selector: { _id: 'record' } }]) {
          const { missingOnRemote, possiblyPurged } = await verify(db, url, options);
          assert.deepEqual([missingOnRemote, possiblyPurged], [['record'], ['record']]);
        }
        assert.ok(!database.docs.has('record'));

        const { missingOnRemote } = await verify(db, url, { ...REPAIR, doc_ids: ['record'] });
        assert.deepEqual(missingOnRemote, []);
        assert.ok(database.docs.has('record'));
      });

      test('a note does not return if its tombstone was purged before the pull', async (t) => {
        const { db, url, database } = await setup(t);
        database.put({ ...database.get('note'), _deleted: true });
        database.purge('note');

        assert.deepEqual((await verify(db, url, REPAIR)).possiblyPurged, ['note']);
        assert.ok(!database.docs.has('note'));
      });

      test('a purged tombstone is neither uploaded, nor missing, nor pending', async (t) => {
        const { db, url, database } = await setup(t);
        database.purge('old');

        assert.deepEqual((await verify(db, url, REPAIR)).missingOnRemote, []);
        assert.deepEqual(await pendingUploads(db, url), []);
        assert.ok(!database.docs.has('old'));
      });

      test('a purge does not keep new edits from the server', async (t) => {
        const { db, url, database } = await setup(t);
        database.purge('record');
        await db.bulkDocs([{ _id: 'new' }, { ...(await db.get('note')), _deleted: true }]);
        const compared = await verify(db, url);
        assert.deepEqual(compared.missingOnRemote, ['new', 'note', 'record']);
        assert.deepEqual(compared.possiblyPurged, ['record']);

        assert.deepEqual((await verify(db, url, REPAIR)).missingOnRemote, ['record']);
      });
    });
  }
}

test('a purge does not keep a denied edit from being sent again', async (t) => {
  const { url, database } = await setupServer(t, { docs: [{ _id: 'record' }] });
  const validation = database.put(VALIDATION_DOC);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'denied', bad: true });
  await db.sync(url);
  const sync = db.sync(url);
  await sync;
  database.purge('record');
  database.put({ _id: validation.id, _rev: validation.rev, _deleted: true });

  assert.deepEqual((await sync.fastSync.verify()).possiblyPurged, ['record']);
  assert.deepEqual(await pendingUploads(db, url), ['denied']);
  assert.deepEqual((await sync.fastSync.verify(REPAIR)).missingOnRemote, ['record']);
});

test('a denied edit is sent again, unless its own document was purged', async (t) => {
  const { url, database } = await setupServer(t, { docs: [{ _id: 'note' }, { _id: 'record' }] });
  const validation = database.put(VALIDATION_DOC);
  const db = createLocalDb(t, withWasm);
  await db.sync(url);
  for (const id of ['note', 'record']) await db.put({ ...(await db.get(id)), bad: true });
  await db.sync(url);
  database.purge('record');
  database.put({ _id: validation.id, _rev: validation.rev, _deleted: true });

  assert.deepEqual((await verify(db, url, REPAIR)).possiblyPurged, ['record']);
  assert.equal(database.get('note').bad, true);
  assert.ok(!database.docs.has('record'));
});

test("the sync's own doc_ids do not ask for a purged document", async (t) => {
  const { url, database } = await setupServer(t, { docs: [{ _id: 'record' }] });
  const db = createLocalDb(t, withWasm);
  const filter = { doc_ids: ['record'] };
  const sync = db.sync(url, filter);
  await sync;
  database.purge('record');

  assert.deepEqual((await sync.fastSync.verify(REPAIR)).possiblyPurged, ['record']);
  assert.deepEqual((await verify(db, url, { ...REPAIR, ...filter })).possiblyPurged, ['record']);
  assert.ok(!database.docs.has('record'));
});

test('a deletion is missing if the server still has the document', async (t) => {
  const { url, database } = await setupServer(t, { docs: [{ _id: 'note' }, { _id: 'record' }] });
  const db = createLocalDb(t, withWasm);
  await db.sync(url);
  const note = await db.get('note', { revs: true });
  await db.remove(note);
  await db.sync(url);
  database.purge('note');
  database.bulkDocs([note], { new_edits: false });

  assert.deepEqual((await verify(db, url, REPAIR)).missingOnRemote, ['note']);
});
