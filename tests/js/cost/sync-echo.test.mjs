// Tests that a push avoids redundant work. Pulled revisions reappear in the local changes feed as
// "echoes". The push must compare them in few requests, without delaying an edit, and must upload
// every revision that exists only locally. Live replications must also merge queued changes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { setupLink } from '../../support/link.mjs';
import { getPouchVariants, testParity } from '../../support/parity.mjs';
import { waitForEvent, waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';
import {
  recreateServerDatabase,
  reopenLocalDb,
  serverHasRevision,
  waitForDocCount,
} from '../../support/replication.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);
const TEST_OPTIONS = { timeout: 30_000 };

/** Shorter than the timeout of a request. */
const SLOW_DIFF_MS = 8_000;

/**
 * Returns the document IDs of all `_revs_diff` requests, including duplicates.
 *
 * @param {import('../../support/replication.mjs').FakeCouchDB} couch
 */
function listDiffedIds(couch) {
  return couch.findRequests(/_revs_diff/).flatMap(({ bodyJSON }) => Object.keys(bodyJSON));
}

function isLargeDiff({ path, bodyJSON }) {
  return /_revs_diff/.test(path) && Object.keys(bodyJSON).length >= 100;
}

/**
 * Wraps `db.changes()` to observe the live feeds that are opened on a local database.
 *
 * @param {ReturnType<typeof createLocalDb>} db
 * @returns {{ lastSeq: number }} Is updated with the sequence of each change that such a feed emits.
 */
function observeLiveFeed(db) {
  const liveFeed = { lastSeq: 0 };
  const originalChanges = db.changes;
  db.changes = (options) => {
    const feed = originalChanges.call(db, options);
    if (options.live) {
      feed.on('change', ({ seq }) => {
        liveFeed.lastSeq = seq;
      });
    }
    return feed;
  };
  return liveFeed;
}

test('a live sync diffs 5,000 pulled documents in few requests', { timeout: 60_000 }, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 5_000 });
  const db = createLocalDb(t, withWasm);

  const sync = db.sync(url, { live: true });
  await waitForEvent(sync.pull, 'change', (change) => change.docs_written === 5_000);
  // This document is last in the local feed. Once it is uploaded, the push has read all echoes.
  await db.put({ _id: 'local-doc' });
  await waitFor(t, () => database.docs.has('local-doc'));
  await waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');

  const diffedIds = listDiffedIds(couch).filter((id) => id !== 'local-doc');
  assert.deepEqual([diffedIds.length, new Set(diffedIds).size], [5_000, 5_000]);
  assert.ok(
    couch.countRequests() <= 60,
    `${couch.countRequests()} requests in total; the built-in replicator sends 560`,
  );
  sync.cancel();
  await sync;
  assert.equal(parseInt(database.updateSeq, 10), 5_001, 'no pulled document is written back');
});

test(
  'a one-shot sync between two non-empty databases does not upload pulled documents',
  { timeout: 60_000 },
  async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 1_200, roundTripMs: 5 });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(1_200, 50_000));
    const isFromServer = (id) => id < 'note-50000';

    await db.sync(url);
    await db.sync(url);

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    // The first push may complete before the pull does. The second push then diffs the echoes.
    assert.ok(
      listDiffedIds(couch).filter(isFromServer).length <= 1_200,
      'each pulled document is diffed at most once',
    );
    const uploadedIds = couch
      .findRequests(/_bulk_docs/)
      .flatMap(({ bodyJSON }) => bodyJSON.docs.map((doc) => doc._id));
    assert.deepEqual(uploadedIds.filter(isFromServer), []);
    assert.equal(uploadedIds.length, 1_200);
  },
);

for (const noteCount of [50, 150, 1_500]) {
  for (const pullsFirst of [false, true]) {
    const task = pullsFirst ? 'a sync after a pull' : 'a first sync';
    test(`a purge stays in effect if ${task} of ${noteCount} is cancelled at paused`, async (t) => {
      const { database, url } = await setupServer(t, { docs: noteCount, roundTripMs: 50 });
      const db = createLocalDb(t, withWasm);
      if (pullsFirst) await db.replicate.from(url);
      const sync = db.sync(url, { live: true });
      await waitForEvent(sync, 'paused');
      sync.cancel();
      await sync;

      database.purge('note-00000');
      await db.sync(url);

      assert.ok(!database.docs.has('note-00000'));
    });
  }
}

for (const pullsFirst of [false, true]) {
  const task = pullsFirst ? 'a sync after a pull' : 'a first sync';
  test(`in ${task}, edits pass a slow diff, but paused waits`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 1_500, roundTripMs: 50 });
    const db = createLocalDb(t, withWasm);
    if (pullsFirst) await db.replicate.from(url);
    const diffDelay = couch.faults.add({ when: isLargeDiff, action: faults.delay(SLOW_DIFF_MS) });
    const sync = db.sync(url, { live: true });
    let hasPaused = false;
    sync.on('paused', () => (hasPaused = true));
    await waitFor(t, () => diffDelay.hits === 1);

    await db.put({ _id: 'mine' });
    database.put({ _id: 'theirs' });
    await sleep(SLOW_DIFF_MS / 2);

    assert.ok(database.docs.has('mine'));
    assert.ok(await db.get('theirs'));
    assert.equal(hasPaused, false);
    await waitForEvent(sync, 'paused');
    sync.cancel();
    await sync;
  });
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`${variant}: an edit is uploaded, and the checkpoint follows the echoes`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 2_500, roundTripMs: 50 });
    const db = createLocalDb(t, PouchDB);
    await db.replicate.from(url);
    await db.put({ _id: 'edit' });
    const { results: feed } = await db.changes({ batch_size: 5_000 });
    couch.clearLog();

    await db.replicate.to(url);

    const listComparedBefore = ({ start }) =>
      couch
        .findRequests(/_revs_diff/)
        .filter(({ end }) => end <= start)
        .flatMap(({ bodyJSON }) => Object.keys(bodyJSON));
    const [upload] = couch.findRequests(/_bulk_docs/);
    assert.ok(database.docs.has('edit'));
    if (PouchDB === withWasm) assert.ok(listComparedBefore(upload).length <= 100);
    const checkpoints = couch.findRequests(/^PUT .*_local/);
    assert.equal(checkpoints.at(-1).bodyJSON.last_seq, 2_501);
    for (const checkpoint of checkpoints) {
      const compared = new Set([...listComparedBefore(checkpoint), 'edit']);
      const covered = feed.filter(({ seq }) => seq <= checkpoint.bodyJSON.last_seq);
      assert.equal(covered.filter(({ id }) => !compared.has(id)).length, 0);
    }
  });
}

testParity(
  'a push that was cancelled before it compared the echoes restores a lost one later',
  async ({ couch, database, db, url }) => {
    await db.replicate.from(url);
    database.purge('note-00700');
    await db.put({ _id: 'edit' });
    const when = faults.requestContains('note-00700');
    const fault = couch.faults.add({ when, times: Infinity, action: faults.hang() });
    const push = db.replicate.to(url, { live: true });
    await sleep(SLOW_DIFF_MS);
    push.cancel();
    await push;
    fault.remove();

    await db.replicate.to(url);

    return ['edit', 'note-00700'].filter((id) => database.docs.has(id));
  },
  { docs: 1_500, roundTripMs: 50, check: (ids) => assert.deepEqual(ids, ['edit', 'note-00700']) },
);

for (const isNewDevice of [true, false]) {
  const device = isNewDevice ? 'a new device' : 'a used device';
  test(`during the pull of ${device}, consecutive edits pass a slow diff`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 3_000, roundTripMs: 50 });
    const db = createLocalDb(t, withWasm);
    if (!isNewDevice) {
      await db.put({ _id: 'earlier' });
      await db.replicate.to(url);
    }
    couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action: faults.delay(1_000) });
    const diffDelay = couch.faults.add({
      when: isLargeDiff,
      times: Infinity,
      action: faults.delay(SLOW_DIFF_MS),
    });
    const sync = db.sync(url, { live: true, batch_size: 200, fastSync: { concurrency: 1 } });
    t.after(() => sync.cancel());
    await waitForEvent(sync.pull, 'change', (change) => change.docs_written > 100);
    await db.put({ _id: 'first' });
    await waitFor(t, () => diffDelay.hits > 0);

    for (const _id of ['second', 'third']) {
      await db.put({ _id });
      await sleep(SLOW_DIFF_MS / 8);

      assert.ok(database.docs.has(_id), `the ${_id} edit should be uploaded`);
    }
  });
}

test("the push's checkpoint keeps up with a pull on a slow link", TEST_OPTIONS, async (t) => {
  const { couch, database } = await setupServer(t, { docs: 1 });
  const link = { roundTripMs: 150, bytesPerSecond: 200_000, upBytesPerSecond: 90_000 };
  const { origin } = await setupLink(t, couch.serve.bind(couch), link);
  const url = `${origin}/db`;
  const db = createLocalDb(t, withWasm);
  await db.sync(url);
  database.bulkDocs(makeDocs(3_000, 1).map((note) => ({ ...note, text: 'x'.repeat(500) })));
  const sync = db.sync(url, { live: true });
  const { docs } = await waitForEvent(sync.pull, 'change', (change) => change.docs_written > 300);
  await sleep(3_000);
  sync.cancel();
  await sync;

  database.purge(docs[0]._id);
  await db.replicate.to(url);

  assert.ok(!database.docs.has(docs[0]._id));
});

test('pushes edits of documents that were just pulled', TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 50 });
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(url, { live: true });
  await waitForEvent(sync.pull, 'change', (change) => change.docs_written === 50);

  const { rows } = await db.allDocs();
  for (const { id } of rows) await db.put({ ...(await db.get(id)), edited: true });
  await waitFor(t, () => [...database.docs.keys()].every((id) => database.get(id).edited));
  sync.cancel();
  await sync;

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.ok(couch.countRequests(/_bulk_docs/) > 0);
});

test('pushes a local leaf that conflicts with a pulled one', TEST_OPTIONS, async (t) => {
  const { database, url } = await setupServer(t, { docs: [{ _id: 'shared', origin: 'server' }] });
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'shared', origin: 'client' });

  await db.sync(url);
  await db.sync(url);

  assert.equal(database.leaves('shared').length, 2);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('pushes pulled documents to a server database that was recreated', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 30 });
  const db = createLocalDb(t, withWasm);
  const waitUntilBothHave = (docCount) =>
    waitFor(
      t,
      async () => couch.db('db').docs.size === docCount && (await db.info()).doc_count === docCount,
    );
  await db.put({ _id: 'before' });
  const sync = db.sync(url, { live: true, retry: true });
  await waitUntilBothHave(31);
  await sleep(60_000);

  recreateServerDatabase(couch);
  await db.put({ _id: 'after' });
  await waitUntilBothHave(32);

  assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(couch.db('db')));
  sync.cancel();
});

test('baseline: the built-in replicator diffs every pulled document', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 150 });
  const db = createLocalDb(t, builtin);

  const sync = db.sync(url, { live: true });

  await waitForDocCount(t, db, 150);
  await waitFor(t, () => listDiffedIds(couch).length === 150);
  sync.cancel();
  await sync;
});

test(
  'pushes an edit after the first pull without diffing every pulled batch first',
  { timeout: 20_000 },
  async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 2_000, roundTripMs: 50 });
    const db = createLocalDb(t, withWasm);
    const sync = db.sync(url, { live: true, retry: true, batch_size: 20 });
    await waitForEvent(sync.pull, 'change', (change) => change.docs_written === 2_000);

    await db.put({ _id: 'local-doc' });
    await waitFor(t, () => database.docs.has('local-doc'));

    const diffCount = couch.countRequests(/_revs_diff/);
    assert.ok(diffCount <= 30, `${diffCount} _revs_diff requests`);
    sync.cancel();
    await sync;
  },
);

test('a push does not upload documents that a separate pull wrote', TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 0 });
  const db = createLocalDb(t, withWasm);
  const push = db.replicate.to(url, { live: true });
  // Once the push has caught up, it uploads local edits without a `_revs_diff` request.
  await waitForEvent(push, 'paused');
  const pull = db.replicate.from(url, { live: true });

  await new withWasm(url).bulkDocs(makeDocs(20));
  await waitForDocCount(t, db, 20);
  await db.put({ _id: 'local-doc' });
  await waitFor(t, () => database.docs.has('local-doc'));

  const pushedIds = couch
    .findRequests(/_bulk_docs/)
    .filter(({ bodyJSON }) => bodyJSON.new_edits === false)
    .flatMap(({ bodyJSON }) => bodyJSON.docs.map((doc) => doc._id));
  assert.deepEqual(pushedIds, ['local-doc']);
  push.cancel();
  pull.cancel();
  await Promise.all([push, pull]);
});

test('a push does not upload documents from a large, earlier pull', TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 0 });
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'local-doc' });
  await db.replicate.to(url);
  // The records of these documents fill several chunks.
  database.bulkDocs(makeDocs(2_500));
  await db.replicate.from(url);

  const result = await db.replicate.to(url, { batch_size: 50 });

  assert.equal(result.docs_written, 0);
  assert.equal(couch.countRequests(/_bulk_docs/), 1);
});

test('pushes an edit of a pulled, conflicted document after a restart', TEST_OPTIONS, async (t) => {
  const { database, url } = await setupServer(t);
  for (const leaf of ['a', 'b']) {
    const doc = makeReplicatedDoc('doc', [makeRev(1, leaf)], { leaf });
    database.bulkDocs([doc], { new_edits: false });
  }
  const db = createLocalDb(t, withWasm);
  await db.sync(url);
  const reopenedDb = reopenLocalDb(withWasm, db);
  const sync = reopenedDb.sync(url, { live: true, retry: true });
  await waitForEvent(sync.push, 'paused');

  const { rev } = await reopenedDb.put({ ...(await reopenedDb.get('doc')), edited: true });

  await waitFor(t, () => serverHasRevision(database, 'doc', rev));
  sync.cancel();
  await sync;
});

// The LevelDB adapter omits a document from the changes feed if the document is updated while the
// feed is being read. That is a race, so the test runs several rounds. PouchDB 7 uses LevelDB here.
test(
  'pushes a document that the pull updates while the LevelDB changes feed is being read',
  { timeout: 60_000 },
  async (t) => {
    const PouchDB7 = getPouchVariants(7).withWasm;
    for (let round = 0; round < 15; round += 1) {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB7);
      const localDocs = ['a', 'b', 'both'].map((_id) => ({ _id, origin: 'client' }));
      const serverDocs = ['both', 'c', 'd'].map((_id) => ({ _id, origin: 'server' }));
      const localRevs = await db.bulkDocs(localDocs);
      database.bulkDocs(serverDocs);

      await db.sync(url, { batch_size: 1 });

      for (const { id, rev } of localRevs) {
        assert.ok(serverHasRevision(database, id, rev), `the local revision of "${id}" was pushed`);
      }
    }
  },
);

test('a live pull merges edits that queue up during a slow download', TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const pull = db.replicate.from(url, { live: true });
  await waitForEvent(pull, 'paused');

  let latestRev = database.put({ _id: 'note' }).rev;
  couch.faults.add({
    when: { path: /_bulk_get/ },
    action: {
      name: 'edit during the download',
      async before() {
        for (let edit = 0; edit < 20; edit += 1) {
          latestRev = database.put({ _id: 'note', _rev: latestRev, edit }).rev;
          await sleep(10);
        }
      },
    },
  });
  await waitFor(t, async () => {
    const doc = await db.get('note').catch(() => undefined);
    return doc?.edit === 19;
  });
  pull.cancel();

  const downloadCount = couch.countRequests(/_bulk_get/);
  assert.ok(downloadCount <= 3, `${downloadCount} _bulk_get requests`);
});

test(
  'a live push merges the changes of a bulk write into few requests',
  TEST_OPTIONS,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const liveFeed = observeLiveFeed(db);
    const push = db.replicate.to(url, { live: true });
    await waitForEvent(push, 'paused');
    // Block the first upload until the push has read 200 more changes.
    couch.faults.add({
      when: { path: /_bulk_docs/ },
      action: {
        name: 'bulk write during the upload',
        async before() {
          await db.bulkDocs(makeDocs(200));
          await waitFor(t, () => liveFeed.lastSeq === 201);
        },
      },
    });

    await db.put({ _id: 'first' });
    await waitFor(t, () => database.docs.size === 201);
    push.cancel();

    const uploadCount = couch.countRequests(/_bulk_docs/);
    assert.ok(uploadCount <= 4, `${uploadCount} _bulk_docs requests`);
  },
);

test('a live push skips queued revisions that have been superseded', TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const liveFeed = observeLiveFeed(db);
  const push = db.replicate.to(url, { live: true });
  await waitForEvent(push, 'paused');
  // Block the first upload until the push has read 20 more edits of the same document.
  couch.faults.add({
    when: { path: /_bulk_docs/ },
    action: {
      name: 'edit during the upload',
      async before() {
        for (let edit = 1; edit <= 20; edit += 1) {
          await db.put({ ...(await db.get('note')), edit });
          await waitFor(t, () => liveFeed.lastSeq === edit + 1);
        }
      },
    },
  });
  const uploadedDocs = [];
  push.on('change', ({ docs }) => uploadedDocs.push(...docs));

  await db.put({ _id: 'note' });
  // The checkpoint reaches the last edit once the push has processed all 21 revisions.
  await waitFor(t, () => [...database.localDocs.values()].some(({ body }) => body.last_seq === 21));
  push.cancel();

  assert.equal(database.get('note')._rev, (await db.get('note'))._rev);
  assert.ok(uploadedDocs.length <= 3, `${uploadedDocs.length} revisions were uploaded`);
});

test('a resumed sync does not store its position after each echo', TEST_OPTIONS, async (t) => {
  const { url } = await setupServer(t, { docs: 2_000, roundTripMs: 20 });
  /** @type {any} */
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'earlier' });
  await db.replicate.to(url);
  const putLocal = t.mock.method(db, '_putLocal');

  const sync = db.sync(url, { live: true });
  await waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');
  sync.cancel();
  await sync;

  assert.ok(putLocal.mock.callCount() < 100, `${putLocal.mock.callCount()} writes`);
});
