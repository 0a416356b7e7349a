// Tests that a document travels with all its missing leaves, and that a deletion does not arrive
// before the rest of its batch. Otherwise, another device sees half of what the user did.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { verify } from '../../../dist/index.js';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeFileDoc, makeLongDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);

const FILE_BYTES = 400_000;
const LIVE = { live: true, retry: true };
const UPLOAD = /_bulk_docs/;

const VARIANTS = [
  { name: 'planned route', PouchDB: withWasm, fastSync: {} },
  { name: 'filesLast', PouchDB: withWasm, fastSync: { filesLast: true } },
  { name: 'plain route', PouchDB: withoutWasm, fastSync: {} },
];

/** Returns a first revision that conflicts with any other. */
function makeRival(id, fields = {}) {
  return { ...fields, _id: id, _rev: `1-${'0'.repeat(32)}` };
}

function uploads(id) {
  return ({ url, bodyJSON }) => UPLOAD.test(url) && bodyJSON.docs.some(({ _id }) => _id === id);
}

function countLiveLeaves(database, id) {
  return database.leaves(id).filter(({ deleted }) => !deleted).length;
}

/** `watch` returns the set of the values that its function has after each write on the server. */
async function setup(t, PouchDB) {
  const server = await setupServer(t, { roundTripMs: 300 });
  const watch = (describeState) => {
    const states = new Set();
    server.database.events.on('update', () => states.add(describeState()));
    return states;
  };
  return { ...server, db: createLocalDb(t, PouchDB), watch };
}

function failAlways(couch, when, action = faults.status(413)) {
  return couch.faults.add({ when, times: Infinity, action });
}

for (const { name, PouchDB, fastSync } of VARIANTS) {
  describe(`a document travels whole (${name})`, () => {
    test('the server never has half of a resolved conflict', async (t) => {
      const { database, url, db, watch } = await setup(t, PouchDB);
      const mine = [makeFileDoc('photo', FILE_BYTES), ...makeLongDocs(150)];
      const theirs = mine.map(({ _id }) => makeRival(_id));
      database.bulkDocs(theirs, { new_edits: false });
      await db.bulkDocs(mine);
      await db.replicate.from(url);
      await db.bulkDocs(theirs.map((doc) => ({ ...doc, _deleted: true })));
      const states = watch(() => mine.every(({ _id }) => countLiveLeaves(database, _id) === 1));

      await db.replicate.to(url, { fastSync });

      assert.deepEqual([...states], [true]);
      assert.ok(database.get('photo')._attachments);
    });

    test('a conflict that is resolved after it was listed is sent as it is now', async (t) => {
      const { couch, database, url, db, watch } = await setup(t, PouchDB);
      database.bulkDocs([makeRival('note')], { new_edits: false });
      await db.put({ _id: 'note' });
      const before = async () => {
        await db.bulkDocs([makeRival('note')], { new_edits: false });
        await db.remove(makeRival('note'));
      };
      couch.faults.add({ when: { path: /_revs_diff/ }, action: { name: 'resolve', before } });
      const states = watch(() => countLiveLeaves(database, 'note'));

      await db.replicate.to(url, { fastSync });

      assert.deepEqual([...states], [1]);
    });

    test('leaves that were pulled after it was listed are not sent back', async (t) => {
      const { couch, database, url, db } = await setup(t, PouchDB);
      database.bulkDocs([makeRival('note', { _deleted: true })], { new_edits: false });
      const { rev } = await db.put({ _id: 'note' });
      const before = async () => void (await db.replicate.from(url, { fastSync: false }));
      couch.faults.add({ when: { path: /_revs_diff/ }, action: { name: 'pull', before } });

      await db.replicate.to(url, { fastSync });

      const sent = couch.findRequests(UPLOAD).flatMap(({ bodyJSON }) => bodyJSON.docs);
      assert.deepEqual(
        sent.map(({ _rev }) => _rev),
        [rev],
      );
    });

    test('no leaf is uploaded if the request for all of them is refused', async (t) => {
      const { couch, database, url, db } = await setup(t, PouchDB);
      await db.put({ _id: 'note' });
      await db.bulkDocs([makeRival('note', makeFileDoc('note', FILE_BYTES))], { new_edits: false });
      failAlways(couch, ({ bytesIn }) => bytesIn > FILE_BYTES);

      await assert.rejects(db.replicate.to(url, { fastSync }), { status: 413 });

      assert.equal(database.docs.size, 0);
    });

    test('all leaves are requested together, and stored together', async (t) => {
      const { couch, database, url, db } = await setup(t, PouchDB);
      database.bulkDocs([makeFileDoc('photo', FILE_BYTES), ...makeDocs(200)]);
      const rivals = [...database.docs.keys()].map((id) => makeRival(id));
      database.bulkDocs(rivals, { new_edits: false });
      const fault = failAlways(couch, { path: /photo\/|attachments=true/ }, faults.status(500));

      await assert.rejects(db.replicate.from(url, { fastSync }));
      await assert.rejects(db.get('photo'), { status: 404 });
      fault.remove();
      await db.replicate.from(url, { fastSync });

      assert.equal((await db.get('photo', { conflicts: true }))._conflicts.length, 1);
      const reads = couch.findRequests(/_bulk_get/).map(({ bodyJSON }) => bodyJSON.docs);
      for (const entries of reads)
        assert.equal(entries.length, 2 * new Set(entries.map(({ id }) => id)).size);
    });

    test('a leaf that the server omits holds nothing up', async (t) => {
      const { couch, database, url, db } = await setup(t, PouchDB);
      const hidden = makeRival('photo');
      database.bulkDocs([makeFileDoc('photo', FILE_BYTES), ...makeDocs(3)]);
      database.bulkDocs([hidden], { new_edits: false });
      const hide = faults.mapJson(({ results }) => ({
        results: results.filter(({ docs }) => docs[0].ok._rev !== hidden._rev),
      }));
      failAlways(couch, { path: /_bulk_get/ }, hide);

      await db.replicate.from(url, { fastSync });

      assert.ok((await db.get('photo'))._attachments);
    });
  });

  describe(`a deletion waits for its batch (${name})`, () => {
    /** Renames a file that the server has, with the deletion first in the feed. */
    async function setupRename(t) {
      const context = await setup(t, PouchDB);
      const { database, db, url, watch } = context;
      const { rev } = await db.put(makeFileDoc('scan', FILE_BYTES));
      await db.replicate.to(url);
      await db.remove('scan', rev);
      await db.put(makeFileDoc('contract', FILE_BYTES));
      const hasCopy = () => !database.get('scan')._deleted || database.docs.has('contract');
      return { ...context, states: watch(hasCopy) };
    }

    for (const [delivery, maxBufferBytes] of Object.entries({ once: 50e6, parts: FILE_BYTES })) {
      test(`it follows a later copy of its batch (read in ${delivery})`, async (t) => {
        const { database, url, db, states } = await setupRename(t);

        await db.replicate.to(url, { fastSync: { ...fastSync, maxBufferBytes } });

        assert.deepEqual([...states], [true]);
        assert.ok(database.get('scan')._deleted);
      });
    }

    for (const [failure, action] of Object.entries({
      'is refused': faults.status(413),
      'breaks off': faults.resetBeforeHandling(),
    })) {
      test(`it waits while the upload of the copy ${failure}`, async (t) => {
        const { couch, database, url, db, states } = await setupRename(t);
        const fault = failAlways(couch, uploads('contract'), action);

        await assert.rejects(db.replicate.to(url, { fastSync }));
        const push = db.replicate.to(url, { ...LIVE, fastSync });
        await sleep(10_000);
        fault.remove();
        await waitFor(t, () => database.get('scan')._deleted);
        push.cancel();

        assert.deepEqual([...states], [true]);
      });
    }

    test('it follows the copy that an idle live push gets in the same call', async (t) => {
      const { database, url, db, watch } = await setup(t, PouchDB);
      const { rev } = await db.put({ _id: 'scan' });
      const push = db.replicate.to(url, { ...LIVE, fastSync });
      await waitForEvent(push, 'paused');
      const states = watch(() => database.docs.has('contract'));

      const deletion = { _id: 'scan', _rev: rev, _deleted: true };
      await db.bulkDocs([deletion, makeFileDoc('contract', FILE_BYTES)]);
      await waitFor(t, () => database.get('scan')._deleted);
      push.cancel();

      assert.deepEqual([...states], [true]);
    });

    test('it waits for a failing document of an earlier batch, also in a repair', async (t) => {
      const { couch, database, url, db } = await setup(t, PouchDB);
      await db.bulkDocs([{ _id: 'copy' }]);
      await db.bulkDocs([{ _id: 'original', _deleted: true }]);
      failAlways(couch, uploads('copy'), faults.status(201, [{ id: 'copy', error: 'timeout' }]));

      await assert.rejects(db.replicate.to(url, { batch_size: 1, fastSync }));
      await verify(db, url, { repair: true, batch_size: 1 });

      assert.equal(database.docs.size, 0);
    });

    test('a denied document holds no deletion up', async (t) => {
      const { couch, database, url, db } = await setup(t, PouchDB);
      await db.bulkDocs([{ _id: 'copy' }]);
      await db.bulkDocs([{ _id: 'original', _deleted: true }]);
      failAlways(couch, uploads('copy'), faults.status(201, [{ id: 'copy', error: 'forbidden' }]));

      await db.replicate.to(url, { batch_size: 1, fastSync });

      assert.ok(database.docs.has('original'));
    });
  });
}

test('autosave sends a refused photo no more often than PouchDB, and resumes as soon', async (t) => {
  async function play(PouchDB) {
    const { couch, database, url, db } = await setup(t, PouchDB);
    await db.put(makeFileDoc('note', 20_000));
    const fault = failAlways(couch, uploads('note'));
    const push = db.replicate.to(url, { ...LIVE, back_off_function: () => 2_000 });
    await waitForEvent(push, 'paused');
    for (let count = 0; count < 60; count++) {
      await db.put({ ...(await db.get('note')), count });
      await sleep(500);
    }
    fault.remove();
    const recoveredAt = performance.now();
    await waitFor(t, () => database.docs.has('note'));
    push.cancel();
    return { uploadCount: fault.hits, delayMs: performance.now() - recoveredAt };
  }

  const [expected, actual] = [await play(builtin), await play(withWasm)];

  assert.ok(actual.uploadCount <= expected.uploadCount, `${actual.uploadCount} uploads`);
  assert.ok(actual.delayMs <= expected.delayMs + 5_000, `resumed after ${actual.delayMs} ms`);
});
