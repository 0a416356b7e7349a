// Tests outages of some seconds, most of which end with a restore. Each scenario returns the documents
// that are missing afterwards, and also runs with the built-in replicator, to show what that loses.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);
const LIVE_OPTIONS = { live: true, retry: true, back_off_function: () => 500 };
/** Virtual time in which a live replication can reconnect and catch up. */
const CATCH_UP_MS = 30_000;
/** The app is only told of the longer one. */
const DOWNTIMES_MS = [2_000, 10_000];

async function setup(t, PouchDB, downtimeMs) {
  const { couch, database, url } = await setupServer(t, { docs: 5, roundTripMs: 20 });
  const db = createLocalDb(t, PouchDB);
  const listLocalIds = async () => (await db.allDocs()).rows.map(({ id }) => id);
  return {
    couch,
    database,
    url,
    db,
    downtimeMs,
    /** Returns a function that restores the backup, after which the server reuses its sequences. */
    backUp() {
      const { docs, localDocs, seqs } = database.copy();
      return () => void Object.assign(database, { docs, localDocs, seqs });
    },
    async interrupt(whileDown) {
      couch.goOffline();
      await whileDown();
      await sleep(downtimeMs);
      await couch.goOnline();
    },
    listNotPushed: async () => (await listLocalIds()).filter((id) => !database.docs.has(id)),
    async listNotPulled() {
      const localIds = new Set(await listLocalIds());
      return [...database.docs.keys()].filter((id) => !localIds.has(id));
    },
  };
}

async function stopWhenCaughtUp(replication) {
  await sleep(CATCH_UP_MS);
  replication.cancel();
  await replication;
}

/** The backup has the push's session, but an earlier position. */
async function restoreBackupOfLivePush({ db, url, backUp, interrupt, listNotPushed }) {
  const push = db.replicate.to(url, LIVE_OPTIONS);
  await db.put({ _id: 'before-backup' });
  await sleep(CATCH_UP_MS);
  const restore = backUp();
  await db.put({ _id: 'after-backup' });
  await sleep(CATCH_UP_MS);

  await interrupt(() => {
    restore();
    return db.put({ _id: 'during-outage' });
  });
  await stopWhenCaughtUp(push);
  await db.replicate.to(url);
  return listNotPushed();
}

async function restoreUnderIdleSync({ db, url, backUp, interrupt, listNotPushed }) {
  await db.sync(url);
  const restore = backUp();
  const sync = db.sync(url, LIVE_OPTIONS);
  await db.put({ _id: 'after-backup' });
  await sleep(CATCH_UP_MS);

  await interrupt(restore);
  await stopWhenCaughtUp(sync);
  return listNotPushed();
}

async function interruptPullSinceNow({ database, db, url, interrupt, listNotPulled }) {
  const earlierIds = [...database.docs.keys()];
  const pull = db.replicate.from(url, { ...LIVE_OPTIONS, since: 'now' });
  await sleep(CATCH_UP_MS);

  await interrupt(() => database.put({ _id: 'during-outage' }));
  await stopWhenCaughtUp(pull);
  assert.equal(
    (await db.allDocs({ keys: earlierIds })).rows.filter(({ value }) => value).length,
    0,
  );
  return (await listNotPulled()).filter((id) => !earlierIds.includes(id));
}

async function failUploadSinceNow({ couch, database, db, url, downtimeMs, listNotPushed }) {
  await db.put({ _id: 'earlier' });
  const push = db.replicate.to(url, { ...LIVE_OPTIONS, since: 'now' });
  await sleep(CATCH_UP_MS);

  const action = faults.status(500);
  const failure = couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });
  await db.put({ _id: 'during-outage' });
  await sleep(downtimeMs);
  failure.remove();
  await stopWhenCaughtUp(push);
  assert.ok(!database.docs.has('earlier'));
  return (await listNotPushed()).filter((id) => id !== 'earlier');
}

/** The pull has downloaded everything, and is still writing when the server is back. */
async function restoreDuringSlowWrites({ couch, database, db, url, ...scene }, { docs, options }) {
  await db.replicate.from(url, options);
  database.bulkDocs(docs.slice(0, 15));
  const restore = scene.backUp();
  database.bulkDocs(docs.slice(15));
  const { _bulkDocs: bulkDocs } = db;
  db._bulkDocs = (request, ...rest) => {
    const isLocalDoc = request.docs.every(({ _id }) => _id.startsWith('_local/'));
    setTimeout(() => bulkDocs.call(db, request, ...rest), isLocalDoc ? 0 : 1_500);
  };
  const pull = db.replicate.from(url, { ...options, retry: true, back_off_function: () => 500 });
  await waitForEvent(pull, 'change');

  // The built-in replicator does not handle a failure of the `info()` that follows each batch.
  const when = ({ path }) => path !== '/db/';
  const outage = couch.faults.add({ when, times: Infinity, action: faults.html(502) });
  restore();
  await sleep(scene.downtimeMs);
  outage.remove();
  await pull;
  database.bulkDocs(makeDocs(10, 300));
  await db.replicate.from(url, options);
  // The last such `info()` has to end before the server stops.
  await sleep(CATCH_UP_MS);
  return scene.listNotPulled();
}

const SCENARIOS = {
  'a backup that was taken during a live push is restored': {
    play: restoreBackupOfLivePush,
    lostByBuiltin: ['after-backup'],
  },
  'the server is restored under an idle live sync': {
    play: restoreUnderIdleSync,
    lostByBuiltin: ['after-backup'],
  },
  "the feed fails in a pull with `since: 'now'`": {
    play: interruptPullSinceNow,
    lostByBuiltin: ['during-outage'],
  },
  "an upload fails in a push with `since: 'now'`": {
    play: failUploadSinceNow,
    lostByBuiltin: ['during-outage'],
  },
  "the server is restored during the slow writes of a pull with `checkpoint: 'target'`": {
    play: (scene) =>
      restoreDuringSlowWrites(scene, {
        docs: makeDocs(95, 100),
        options: { checkpoint: 'target', batch_size: 10 },
      }),
    lostByBuiltin: [],
  },
  'the server is restored during the slow writes of files that `filesLast` has skipped': {
    play: (scene) =>
      restoreDuringSlowWrites(scene, {
        docs: Array.from({ length: 35 }, (_, index) => makeFileDoc(`file-${index}`, 270_000)),
        options: { batch_size: 5, fastSync: { filesLast: true } },
      }),
    lostByBuiltin: [],
  },
};

for (const [description, { play, lostByBuiltin }] of Object.entries(SCENARIOS)) {
  for (const downtimeMs of DOWNTIMES_MS) {
    describe(`if ${description}, with ${downtimeMs} ms of downtime`, { timeout: 60_000 }, () => {
      test(`the built-in replicator misses ${lostByBuiltin[0] ?? 'nothing'}`, async (t) => {
        assert.deepEqual(await play(await setup(t, builtin, downtimeMs)), lostByBuiltin);
      });

      for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
        test(`${variant} misses nothing`, async (t) => {
          assert.deepEqual(await play(await setup(t, PouchDB, downtimeMs)), []);
        });
      }
    });
  }
}
