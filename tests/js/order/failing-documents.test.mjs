// Tests what other devices see while a document cannot be transferred. Each scenario goes wrong if
// a replicator lets later documents pass that one, or holds earlier ones back.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeFileDoc } from '../../support/fixtures.mjs';
import { testParity } from '../../support/parity.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import { findIdsMissingOnServer } from '../../support/replication.mjs';
import '../../support/virtual-time.mjs';

const MAX_BODY_BYTES = 500_000;
const PHOTO_BYTES = 250_000;
const LIVE = { live: true, retry: true, back_off_function: () => 5_000 };

/** Long enough for several attempts. */
const OBSERVATION_MS = 20_000;

/** Returns the options of a parity test whose result is known. */
function expecting(expected, serverOptions = {}) {
  const check = (result) => assert.deepEqual(result, expected);
  return { roundTripMs: 50, check, ...serverOptions };
}

function refuseLargeUploads(couch) {
  const when = ({ bytesIn }) => bytesIn > MAX_BODY_BYTES;
  return couch.faults.add({ when, times: Infinity, action: faults.html(413) });
}

function listLiveIds(database) {
  return [...database.docs.keys()].filter((id) => !database.get(id)._deleted).sort();
}

async function remove(db, id) {
  await db.remove(await db.get(id));
}

function startLiveSync({ t, db, url }) {
  const sync = db.sync(url, LIVE);
  t.after(() => sync.cancel());
  return sync;
}

/** The second sync moves the checkpoint of the push past the pulled documents. */
async function syncFully({ db, url }) {
  await db.sync(url);
  await db.sync(url);
}

testParity(
  'a note replaces a deleted one on a server that allows no further note',
  async (context) => {
    const { couch, database, db, url } = context;
    await syncFully(context);
    const before = ({ bodyJSON }) => {
      const body = [];
      for (const doc of bodyJSON.docs) {
        if (doc._deleted || listLiveIds(database).length < 2)
          database.bulkDocs([doc], { new_edits: false });
        else body.push({ id: doc._id, rev: doc._rev, error: 'forbidden', reason: 'quota' });
      }
      return { status: 201, headers: {}, body };
    };
    const action = { name: 'quota', before };
    couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });

    await remove(db, 'old');
    await db.put({ _id: 'new' });
    await db.sync(url);

    return listLiveIds(database);
  },
  expecting(['new', 'other'], { docs: [{ _id: 'old' }, { _id: 'other' }] }),
);

testParity(
  'deletions arrive although a later photo is too large',
  async (context) => {
    const { couch, database, db } = context;
    await syncFully(context);
    const { rows } = await db.allDocs();
    await db.bulkDocs(rows.map(({ id, value }) => ({ _id: id, _rev: value.rev, _deleted: true })));
    await db.bulkDocs(makeDocs(20, 1_000));
    await db.put(makeFileDoc('photo', MAX_BODY_BYTES));
    refuseLargeUploads(couch);

    startLiveSync(context);
    await sleep(OBSERVATION_MS);

    const undeleted = rows.filter(({ id }) => !database.get(id)._deleted);
    return { undeletedCount: undeleted.length, hasPhoto: database.docs.has('photo') };
  },
  expecting({ undeletedCount: 0, hasPhoto: false }, { docs: 300 }),
);

testParity(
  'a note that is written and deleted behind a refused photo does not stay on the server',
  async (context) => {
    const { t, couch, database, db } = context;
    const limit = refuseLargeUploads(couch);
    await waitForEvent(startLiveSync(context), 'paused');

    await db.put(makeFileDoc('photo', MAX_BODY_BYTES));
    await sleep(8_000);
    await db.put({ _id: 'secret' });
    await sleep(8_000);
    await remove(db, 'secret');
    await sleep(OBSERVATION_MS);
    const whileRefused = listLiveIds(database);
    limit.remove();
    await waitFor(t, () => database.docs.has('photo') && database.docs.has('secret'));

    return { whileRefused, afterwards: listLiveIds(database) };
  },
  expecting({ whileRefused: [], afterwards: ['photo'] }),
);

for (const [order, steps] of Object.entries({
  after: ['copy', 'removal'],
  before: ['removal', 'copy'],
})) {
  for (const filesLast of [false, true]) {
    testParity(
      `the server keeps a photo that is removed ${order} its copy goes into an album that is too large (filesLast: ${filesLast})`,
      async (context) => {
        const { t, couch, database, db, url } = context;
        await syncFully(context);
        const photo = await db.getAttachment('inbox', 'photo');
        const revOf = async (id) => (await db.get(id))._rev;
        const actions = {
          async copy() {
            await db.putAttachment('album', 'moved', await revOf('album'), photo, 'image/jpeg');
            const other = Buffer.alloc(PHOTO_BYTES, 'other');
            await db.putAttachment('album', 'other', await revOf('album'), other, 'image/jpeg');
          },
          removal: async () => db.removeAttachment('inbox', 'photo', await revOf('inbox')),
        };
        for (const step of steps) await actions[step]();
        const limit = refuseLargeUploads(couch);
        const listPhotos = () =>
          ['inbox', 'album'].map((id) => Object.keys(database.get(id)._attachments ?? {}).sort());

        const sync = db.sync(url, { ...LIVE, fastSync: { filesLast } });
        t.after(() => sync.cancel());
        await sleep(OBSERVATION_MS);
        const whileRefused = listPhotos();
        limit.remove();
        await waitFor(t, async () => (await findIdsMissingOnServer(db, database)).length === 0);

        return { whileRefused, afterwards: listPhotos() };
      },
      expecting(
        { whileRefused: [['photo'], ['photo']], afterwards: [[], ['moved', 'other', 'photo']] },
        { docs: ['inbox', 'album'].map((id) => makeFileDoc(id, PHOTO_BYTES)) },
      ),
    );
  }
}

for (const filesLast of [false, true]) {
  const scans = ['a', 'b', 'c'].map((name) => makeFileDoc(`scan-${name}`, MAX_BODY_BYTES));
  testParity(
    `a device keeps renamed files whose copies it cannot download (filesLast: ${filesLast})`,
    async ({ couch, database, db, url }) => {
      await db.replicate.from(url);
      for (const scan of scans) {
        database.bulkDocs([{ ...scan, _id: `copy-of-${scan._id}` }]);
        database.put({ _id: scan._id, _rev: database.get(scan._id)._rev, _deleted: true });
      }
      const when = { path: /copy-of-|attachments=true/ };
      const action = faults.resetBeforeHandling();
      const fault = couch.faults.add({ when, times: Infinity, action });
      const listIds = async () => (await db.allDocs()).rows.map(({ id }) => id);

      await assert.rejects(db.replicate.from(url, { fastSync: { filesLast } }));
      const whileFailing = await listIds();
      fault.remove();
      await db.replicate.from(url, { fastSync: { filesLast } });

      return { whileFailing, afterwards: await listIds() };
    },
    expecting(
      {
        whileFailing: scans.map(({ _id }) => _id),
        afterwards: scans.map(({ _id }) => `copy-of-${_id}`),
      },
      { docs: scans },
    ),
  );
}

testParity(
  'a push completes although the app keeps creating and deleting documents',
  async ({ database, db, url }) => {
    const notes = makeDocs(20);
    await db.bulkDocs(notes);
    async function runJob(index) {
      await sleep(index * 100);
      const { id, rev } = await db.put({ _id: `job-${index}` });
      await sleep(150);
      await db.remove(id, rev);
    }
    const jobs = Promise.all(Array.from({ length: 200 }, (_, index) => runJob(index)));
    await sleep(1_000);

    const { status } = await db.replicate.to(url);
    const hasNotes = notes.every(({ _id }) => database.docs.has(_id));
    await jobs;
    await db.replicate.to(url);

    return { status, hasNotes, liveCount: listLiveIds(database).length };
  },
  expecting({ status: 'complete', hasNotes: true, liveCount: 20 }, { roundTripMs: 150 }),
);
