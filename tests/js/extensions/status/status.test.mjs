// Tests `fastSync.status` and the "status" event, which summarize a replication for an app's UI.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../../support/parity.mjs';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent, waitFor } from '../../../support/record-events.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../../../support/fixtures.mjs';
import '../../../support/virtual-time.mjs';
import {
  collectEvents,
  reopenLocalDb,
  startReplication,
  VALIDATION_DOC,
} from '../../../support/replication.mjs';

/** @typedef {import('../../../../dist/index.js').Status} Status */

const { withWasm, withoutWasm } = getPouchVariants(9);
const TEST_OPTIONS = { timeout: 60_000 };
const LIVE = { live: true, retry: true };

/**
 * Returns the sequence of states, without consecutive duplicates and without "connecting".
 *
 * @param {Status[]} statuses
 */
function listStateChanges(statuses) {
  const states = statuses.map(({ state }) => state);
  return states.filter((state, index) => state !== states[index - 1] && state !== 'connecting');
}

/**
 * Asserts that `done` stays between 0 and 1 and never decreases.
 *
 * @param {Status[]} statuses
 */
function assertDoneNeverDecreases(statuses) {
  const values = statuses.map(({ done }) => done);
  let previous = 0;
  for (const done of values) {
    assert.ok(done >= previous && done <= 1, `values of \`done\`: ${values}`);
    previous = done;
  }
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`reports the status throughout a first sync (${variant})`, TEST_OPTIONS, async (t) => {
    const { database, url } = await setupServer(t, { docs: 900 });
    const db = createLocalDb(t, PouchDB);
    await db.bulkDocs(makeDocs(20, 5_000));

    const sync = db.sync(url, { batch_size: 100 });
    assert.deepEqual(sync.fastSync.status, {
      state: 'connecting',
      done: 0,
      remaining: null,
      totalChanges: null,
      pendingChanges: null,
      filesLeft: null,
      lastSync: null,
      pendingUploads: null,
      error: null,
    });
    const statuses = collectEvents(sync, 'status');
    // `done` must not reach 1 before the server has all local documents.
    sync.on('status', ({ state, done }) => {
      if (state === 'syncing') assert.ok(done < 1 || database.docs.size === 920);
    });
    await sync;

    assert.equal(sync.fastSync.status.state, 'up-to-date');
    assert.equal(statuses.at(-2).pendingUploads, 0);
    assert.deepEqual(listStateChanges(statuses), ['syncing', 'up-to-date']);
    assertDoneNeverDecreases(statuses);
    assert.ok(new Set(statuses.map(({ done }) => done)).size > 5, '`done` advances gradually');
    const lastStatus = statuses.at(-1);
    assert.deepEqual(
      [lastStatus.done, lastStatus.pendingUploads, lastStatus.error],
      [1, null, null],
    );
    assert.ok(Date.now() - lastStatus.lastSync < 60_000);
    assert.equal(sync.fastSync.status, lastStatus);
  });

  test(`reports an outage and the edits made during it (${variant})`, TEST_OPTIONS, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 10 });
    const db = createLocalDb(t, PouchDB);
    const sync = db.sync(url, { live: true, retry: true, back_off_function: () => 50 });
    const statuses = collectEvents(sync, 'status');

    /** @param {(status: Status) => boolean} predicate */
    async function waitForStatus(predicate) {
      if (!predicate(sync.fastSync.status)) await waitForEvent(sync, 'status', predicate);
    }

    await waitForStatus((status) => status.state === 'up-to-date' && status.pendingUploads === 0);

    couch.goOffline();
    await db.bulkDocs(makeDocs(3, 100));
    await waitForStatus((status) => status.state === 'offline' && status.pendingUploads === 3);
    const { error, done, pendingChanges, remaining } = sync.fastSync.status;
    assert.ok(error && done < 1);
    assert.deepEqual([pendingChanges, remaining], [null, null]);
    await db.put({ _id: 'one more' });
    await waitForStatus((status) => status.pendingUploads === 4);

    await couch.goOnline();
    await waitForStatus(
      (status) => status.state === 'up-to-date' && status.pendingUploads === 0 && !status.error,
    );
    assert.equal(database.docs.size, 14);

    sync.cancel();
    await sync;
    assert.equal(sync.fastSync.status.state, 'stopped');
    // With the engine, the upload of the edits is repeated quietly at first.
    const untilOffline = PouchDB === withWasm ? ['syncing', 'offline'] : ['offline'];
    const expected = ['syncing', 'up-to-date', ...untilOffline];
    assert.deepEqual(listStateChanges(statuses).slice(0, expected.length), expected);
  });

  test(`keeps \`done\` and \`lastSync\` across restarts (${variant})`, TEST_OPTIONS, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 1_000 });
    couch.roundTripMs = 10;
    const db = createLocalDb(t, PouchDB);
    const firstPull = db.replicate.from(url, { batch_size: 100 });
    const statusAtCancel = await waitForEvent(firstPull, 'status', ({ done }) => done > 0.5);
    firstPull.cancel();
    await firstPull;

    const secondPull = reopenLocalDb(PouchDB, db).replicate.from(url, { batch_size: 100 });
    const statuses = collectEvents(secondPull, 'status');
    await secondPull;

    const resumedStatus = statuses.find(({ done }) => done > 0);
    assert.ok(
      resumedStatus.done >= statusAtCancel.done,
      `cancelled at ${statusAtCancel.done}, resumed at ${resumedStatus.done}`,
    );
    assertDoneNeverDecreases(statuses);
    const finalStatus = secondPull.fastSync.status;
    assert.deepEqual([finalStatus.done, finalStatus.pendingUploads], [1, null]);

    const thirdPull = reopenLocalDb(PouchDB, db).replicate.from(url);
    const { lastSync } = await waitForEvent(thirdPull, 'status', (status) => status.lastSync);
    assert.ok(lastSync instanceof Date);
    await thirdPull;
  });

  for (const end of ['error', 'stopped']) {
    test(`has no counts after it has ended as "${end}" (${variant})`, TEST_OPTIONS, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 3 });
      const sync = createLocalDb(t, PouchDB)
        .sync(url, LIVE)
        .on('error', () => {});
      const statuses = collectEvents(sync, 'status');
      await waitFor(t, () => statuses.at(-1)?.state === 'up-to-date');

      if (end === 'stopped') sync.cancel();
      const action = faults.status(401, { error: 'unauthorized', reason: 'expired' });
      couch.faults.add({ when: () => true, times: Infinity, action });
      database.put({ _id: 'new' });
      await sync;

      const { state, pendingUploads, pendingChanges, remaining } = statuses.at(-1);
      assert.deepEqual([state, pendingUploads, pendingChanges, remaining], [end, null, null, null]);
      assert.equal(sync.fastSync.status, statuses.at(-1));
    });
  }

  for (const direction of /** @type {const} */ (['push', 'pull', 'sync'])) {
    test(
      `is final after a ${direction} without a listener (${variant})`,
      TEST_OPTIONS,
      async (t) => {
        const { url } = await setupServer(t, { docs: 3 });
        const db = createLocalDb(t, PouchDB);
        await db.put({ _id: 'note' });

        const replication = startReplication(direction, db, url, {});
        await replication;

        const { status } = replication.fastSync;
        assert.deepEqual(
          [status.state, status.done, status.pendingUploads],
          ['up-to-date', 1, null],
        );
        assert.ok(status.lastSync instanceof Date);
        await sleep(1_000);
        assert.equal(replication.fastSync.status, status);
      },
    );
  }

  const photos = ['a', 'b', 'c'].map((id) => makeFileDoc(id, 3_000_000));
  for (const [kind, docs] of Object.entries({ notes: makeDocs(250), photos })) {
    for (const filesLast of [false, true]) {
      test(`counts ${kind} down (${variant}, filesLast: ${filesLast})`, TEST_OPTIONS, async (t) => {
        const { couch, database, url } = await setupServer(t);
        const db = createLocalDb(t, PouchDB);
        await db.bulkDocs(structuredClone(docs));
        const shown = [];
        const lacking = [];
        const sync = db.sync(url, { fastSync: { filesLast } }).on('status', () => {});
        const before = async () => {
          await sleep(3_000);
          shown.push(sync.fastSync.status.pendingUploads);
          lacking.push(docs.length - database.docs.size);
        };
        const action = { name: 'compare', before };
        couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });

        await sync;

        // Without the engine, the photos share one upload, as in PouchDB.
        assert.ok(lacking.length > (docs === photos && PouchDB === withoutWasm ? 0 : 1));
        assert.deepEqual(shown, lacking);
      });
    }
  }
}

test('does not count down by uploads without a quorum', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t, { roundTripMs: 10 });
  couch.faults.add({
    when: { path: /_bulk_docs/ },
    times: Infinity,
    action: faults.status(202, []),
  });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(30));

  const push = db.replicate.to(url, { batch_size: 10, checkpoint: false });
  const statuses = collectEvents(push, 'status');
  await push;

  assert.deepEqual([...new Set(statuses.flatMap((status) => status.pendingUploads ?? []))], [30]);
});

for (const cause of ['denied', 'late']) {
  test(`ends as "stopped" without a listener if a note is ${cause}`, TEST_OPTIONS, async (t) => {
    const { couch, url } = await setupServer(t, { docs: [VALIDATION_DOC] });
    couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.delay(2_000) });
    const db = createLocalDb(t, withWasm);
    if (cause === 'denied') await db.put({ _id: 'note', bad: true });

    const sync = db.sync(url);
    await sync.push;
    if (cause === 'late') await db.put({ _id: 'note' });
    await sync;

    assert.equal(sync.fastSync.status.state, 'stopped');
  });
}

test('is "stopped" if it is cancelled before it starts', TEST_OPTIONS, async (t) => {
  const { url } = await setupServer(t);
  const sync = createLocalDb(t, withWasm).sync(url, LIVE);
  const statuses = collectEvents(sync, 'status');

  sync.cancel();
  await sync;
  await sleep(1_000);

  assert.deepEqual(listStateChanges(statuses), ['stopped']);
  assert.equal(sync.fastSync.status, statuses[0]);
});

test('is "up-to-date" when it is first read during an idle sync', TEST_OPTIONS, async (t) => {
  const { url } = await setupServer(t, { docs: 3 });
  const sync = createLocalDb(t, withWasm).sync(url, LIVE);
  await sleep(1_000);

  assert.equal(sync.fastSync.status.state, 'up-to-date');
  const { state, pendingUploads } = await waitForEvent(sync, 'status');
  assert.deepEqual([state, pendingUploads], ['up-to-date', 0]);
});

test('keeps a saved `lastSync` current without a listener', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 3 });
  const db = createLocalDb(t, withWasm);
  await db.sync(url).on('status', () => {});
  await sleep(5_000);
  const completed = db.sync(url);
  await completed;

  await couch.goOffline();
  const failed = db.sync(url);
  await assert.rejects(failed);

  assert.deepEqual(failed.fastSync.status.lastSync, completed.fastSync.status.lastSync);
});

test('reports a 403 as "error" and a network failure as "offline"', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t);
  couch.faults.add({
    when: { path: /_changes/ },
    times: Infinity,
    action: faults.status(403, { error: 'forbidden', reason: 'no' }),
  });
  const forbiddenPull = createLocalDb(t, withWasm).replicate.from(url);
  await assert.rejects(forbiddenPull.then());
  const { state, error } = forbiddenPull.fastSync.status;
  assert.deepEqual([state, error.name], ['error', 'forbidden']);

  await couch.stop();
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'a' });
  const offlinePush = db.replicate.to(url);
  const statuses = collectEvents(offlinePush, 'status');
  await assert.rejects(offlinePush.then());
  assert.deepEqual(listStateChanges(statuses), ['offline']);
});

test('stores no status document if the app does not use the status', TEST_OPTIONS, async (t) => {
  const { url } = await setupServer(t, { docs: 10 });
  const db = createLocalDb(t, withWasm);

  await db.sync(url);

  await assert.rejects(db.get('_local/fast-sync-status'));
});
