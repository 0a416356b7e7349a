// Tests the initial sync of a new client, mainly with the option `first`, which pulls priority
// documents before all others. The final state must be the same as with the built-in replicator.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pendingUploads } from '../../../../dist/index.js';
import { getPouchVariants } from '../../../support/parity.mjs';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent } from '../../../support/record-events.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../../support/fixtures.mjs';
import {
  assertSameDatabase,
  takeServerSnapshot,
  takeSnapshot,
} from '../../../support/snapshot.mjs';
import '../../../support/virtual-time.mjs';
import { collectEvents } from '../../../support/replication.mjs';
import { waitWhile } from '../../../support/waiting.mjs';

/** @typedef {import('../../../support/replication.mjs').ServerDatabase} ServerDatabase */

const { withWasm, withoutWasm } = getPouchVariants(9);
const TEST_OPTIONS = { timeout: 60_000 };

/**
 * Writes each document as a child of its winning revision on the server.
 *
 * @param {ServerDatabase} database
 * @param {({ _id: string } & Record<string, unknown>)[]} docs
 */
function updateServerDocs(database, docs) {
  database.bulkDocs(docs.map((doc) => ({ ...doc, _rev: database.leaves(doc._id)[0].rev })));
}

/**
 * @param {ServerDatabase} database
 * @param {{ _id: string }[]} docs
 */
function deleteServerDocs(database, docs) {
  const tombstones = docs.map(({ _id }) => ({ _id, _deleted: true }));
  updateServerDocs(database, tombstones);
}

/**
 * Writes 600 documents and deletes 200 of them. Then writes `photo`, which has an attachment, and
 * `conflicted`, which has two leaves.
 *
 * @param {ServerDatabase} database
 */
function seedDatabase(database) {
  database.bulkDocs(makeDocs(600));
  deleteServerDocs(database, makeDocs(200));
  const photo = { content_type: 'image/png', data: Buffer.alloc(3_000, 7).toString('base64') };
  const photoDoc = makeReplicatedDoc('photo', [makeRev(1, 'p')], { _attachments: { photo } });
  database.bulkDocs([photoDoc], { new_edits: false });
  const conflictingLeaves = ['a', 'b'].map((leaf) =>
    makeReplicatedDoc('conflicted', [makeRev(2, leaf), makeRev(1, 'f')], { leaf }),
  );
  database.bulkDocs(conflictingLeaves, { new_edits: false });
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(
    `\`first\` does not miss a later edit of a priority document (${variant})`,
    TEST_OPTIONS,
    async (t) => {
      const id = 'note-00007';
      const { database, url } = await setupServer(t, { docs: 50, roundTripMs: 20 });
      const db = createLocalDb(t, PouchDB);

      const replication = db.replicate.from(url, { fastSync: { first: { doc_ids: [id] } } });
      replication.once('first', () => updateServerDocs(database, [{ _id: id, edited: true }]));
      await replication;
      await db.replicate.from(url);

      assert.equal((await db.get(id)).edited, true);
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    },
  );
}

test(`\`first\` makes the newest documents readable early`, TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t);
  seedDatabase(database);
  const db = createLocalDb(t, withWasm);

  const replication = db.replicate.from(url, { fastSync: { first: { limit: 20 } } });
  const { ids } = await waitForEvent(replication, 'first');

  assert.equal(ids.length, 20);
  assert.ok(ids.includes('photo') && ids.includes('conflicted'));
  assert.ok(await db.getAttachment('photo', 'photo'));
  assert.equal((await db.get('conflicted', { conflicts: true }))._conflicts.length, 1);

  const { status } = await replication;

  assert.equal(status, 'complete');
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  // `photo` is exempt, because its attachment needs a second request.
  const fetchedRevs = couch
    .findRequests(/_bulk_get/)
    .flatMap(({ bodyJSON }) => bodyJSON.docs)
    .filter(({ id }) => id !== 'photo')
    .map(({ id, rev }) => `${id} ${rev}`);
  const duplicates = fetchedRevs.filter((rev, index) => fetchedRevs.indexOf(rev) !== index);
  assert.deepEqual(duplicates, [], 'no revision is fetched twice');
});

test('sync() emits the "first" event', TEST_OPTIONS, async (t) => {
  const { url } = await setupServer(t, { docs: 30 });

  const sync = createLocalDb(t, withWasm).sync(url, { fastSync: { first: { limit: 5 } } });
  const { ids } = await waitForEvent(sync, 'first');

  assert.equal(ids.length, 5);
  await sync;
});

test("`first` respects the replication's `filter` and `doc_ids`", TEST_OPTIONS, async (t) => {
  const { database, url } = await setupServer(t, { docs: 40 });
  const hasEvenId = ({ _id }) => /[02468]$/.test(_id);

  for (const options of [{ filter: hasEvenId }, { doc_ids: ['note-00002', 'note-00004'] }]) {
    for (const first of [{ limit: 10 }, { doc_ids: ['note-00002', 'note-00003'] }]) {
      const db = createLocalDb(t, withWasm);
      await db.replicate.from(url, { ...options, fastSync: { first } });

      const { rows } = await db.allDocs();
      assert.equal(rows.length, options.doc_ids?.length ?? 20);
      assert.ok(rows.every(({ id }) => hasEvenId({ _id: id })));
    }
  }
  assert.equal(database.docs.size, 40);
});

test('pulls every document if the changes request for `first` fails', TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 300 });
  couch.faults.add({ when: { path: /descending/ }, times: Infinity, action: faults.status(500) });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url, { fastSync: { first: { limit: 10 } } });

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('`first` applies despite an index, until there is a checkpoint', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 30 });
  const options = { fastSync: { first: { limit: 10 } } };
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: '_design/index' });

  const pull = db.replicate.from(url, options);
  const events = collectEvents(pull, 'first');
  await pull;
  await db.replicate.from(url, options);

  assert.equal(events[0]?.ids.length, 10);
  assert.equal(couch.countRequests(/descending/), 1);
});

test("`first` does not apply after a pull by PouchDB's replicator", TEST_OPTIONS, async (t) => {
  const { database, url } = await setupServer(t, { docs: 5 });
  const db = createLocalDb(t, withWasm);
  await db.replicate.from(url, { fastSync: false });
  database.bulkDocs(makeDocs(30, 5));

  const pull = db.replicate.from(url, { fastSync: { first: { limit: 10 } } });
  const events = collectEvents(pull, 'first');

  assert.equal((await pull).docs_written, 30);
  assert.deepEqual(events, []);
});

test('`first` fetches only what the target lacks', TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const photo = { content_type: 'image/png', data: Buffer.alloc(3_000, 7).toString('base64') };
  await db.bulkDocs([
    { _id: 'conflicted' },
    { _id: 'photo', _attachments: { photo } },
    { _id: 'same' },
  ]);
  await db.replicate.to(url);
  database.put({ ...(await db.get('photo')), edited: true });
  database.bulkDocs([makeReplicatedDoc('conflicted', [makeRev(1, 'other')])], { new_edits: false });

  const pull = db.replicate.from(url, { fastSync: { first: { limit: 10 } } });
  const events = collectEvents(pull, 'first');
  await pull;

  assert.deepEqual(events[0]?.ids.sort(), ['conflicted', 'photo', 'same']);
  const fetched = couch.findRequests(/_bulk_get/).flatMap(({ bodyJSON }) => bodyJSON.docs);
  assert.deepEqual(fetched.map(({ id }) => id).sort(), ['conflicted', 'photo']);
  assert.equal(couch.countRequests(/photo\/photo/), 0);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.deepEqual(await pendingUploads(db, url), []);
});

test(
  'emits "first" once if the pull fails before its first checkpoint',
  TEST_OPTIONS,
  async (t) => {
    const { couch, url } = await setupServer(t, { docs: 30 });
    const pull = createLocalDb(t, withWasm).replicate.from(url, {
      retry: true,
      fastSync: { first: { limit: 10 } },
    });
    const events = collectEvents(pull, 'first');
    pull.once('first', () =>
      couch.faults.add({ when: () => true, times: Infinity, action: faults.status(500) }),
    );
    await waitForEvent(pull, 'requestError');

    couch.faults.clear();
    await pull;

    assert.equal(events.length, 1);
  },
);

test(
  'lets a new client recreate a deleted document with its original content',
  TEST_OPTIONS,
  async (t) => {
    const { database, url } = await setupServer(t);
    const oldClient = createLocalDb(t, withWasm);
    const newClient = createLocalDb(t, withWasm);
    const { rev } = await oldClient.put({ _id: 'star' });
    await oldClient.remove('star', rev);
    await oldClient.sync(url);

    // There is no option to skip tombstones. Without the tombstone, the new client would create the
    // same revision ID again, which the server has already stored as deleted.
    assert.throws(
      () => newClient.sync(url, { fastSync: { skipDeleted: true } }),
      /unknown option "skipDeleted"/,
    );
    await newClient.sync(url);
    await newClient.put({ _id: 'star' });
    await newClient.sync(url);

    assert.deepEqual(
      database.leaves('star').map(({ deleted }) => deleted),
      [false],
    );
  },
);

test('`first` does not miss deletions that happen during its download', TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 3 });
  couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.delay(500) });
  // Delay the regular changes feed, but not the descending one that `first` reads.
  couch.faults.add({
    when: (request) => /_changes/.test(request.url) && !/descending/.test(request.url),
    action: faults.delay(200),
  });
  const db = createLocalDb(t, withWasm);
  const pull = db.replicate.from(url, { batch_size: 3, fastSync: { first: { limit: 3 } } });
  await waitWhile(() => couch.countRequests(/_bulk_get/) === 0, 1);

  const newDocs = makeDocs(3, 10);
  deleteServerDocs(database, makeDocs(3));
  database.bulkDocs(newDocs);
  await pull;
  await db.replicate.from(url);

  const { rows } = await db.allDocs();
  assert.deepEqual(
    rows.map(({ id }) => id),
    newDocs.map(({ _id }) => _id),
  );
});

test('`first` skips tombstones and still reaches its limit', TEST_OPTIONS, async (t) => {
  const { database, url } = await setupServer(t, { docs: 200 });
  deleteServerDocs(database, makeDocs(100));
  const db = createLocalDb(t, withWasm);

  const pull = db.replicate.from(url, { fastSync: { first: { limit: 20 } } });
  const { ids } = await waitForEvent(pull, 'first');

  assert.equal(ids.length, 20);
  const { rows } = await db.allDocs({ keys: ids });
  assert.ok(rows.every(({ value }) => !value.deleted));
  await pull;
});

test(
  '`first` pulls all leaves of a document if one matches its selector',
  TEST_OPTIONS,
  async (t) => {
    const { database, url } = await setupServer(t, { docs: 50 });
    const winningLeaf = makeReplicatedDoc('x', ['2-b', '1-a'], { type: 'archive' });
    const matchingLeaf = makeReplicatedDoc('x', ['2-a', '1-a'], { type: 'book' });
    database.bulkDocs([winningLeaf, matchingLeaf], { new_edits: false });
    const db = createLocalDb(t, withWasm);

    const pull = db.replicate.from(url, { fastSync: { first: { selector: { type: 'book' } } } });
    await waitForEvent(pull, 'first');

    const { _rev, _conflicts } = await db.get('x', { conflicts: true });
    assert.deepEqual([_rev, _conflicts], ['2-b', ['2-a']]);
    await pull;
  },
);

test('`first` still applies if the server is unreachable at the start', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 300 });
  await couch.goOffline();
  const pull = createLocalDb(t, withWasm).replicate.from(url, {
    retry: true,
    back_off_function: () => 50,
    fastSync: { first: { limit: 20 } },
  });
  let priorityDocCount = 0;
  pull.on('first', ({ ids }) => {
    priorityDocCount = ids.length;
  });
  await waitForEvent(pull, 'requestError');

  await couch.goOnline();
  await pull;

  assert.equal(priorityDocCount, 20);
});

test('writes deletions in the order of the changes feed', TEST_OPTIONS, async (t) => {
  const { database, url } = await setupServer(t, { docs: 1272 });
  deleteServerDocs(database, makeDocs(1249));
  const laterEdits = makeDocs(23, 1249).map(({ _id }) => ({ _id, edited: true }));
  updateServerDocs(database, laterEdits);
  const writtenIds = [];

  await createLocalDb(t, withWasm)
    .replicate.from(url)
    .on('change', ({ docs }) => writtenIds.push(...docs.map(({ _id }) => _id)));

  assert.deepEqual(writtenIds, [...database.docs.keys()]);
});

test('applies a deletion that is in the same batch as the document', TEST_OPTIONS, async (t) => {
  const { database, url } = await setupServer(t, { docs: 1_400 });
  const deletedId = 'note-00950';
  let changesRequestCount = 0;
  database.onRequest = (request) => {
    if (!request.url.includes('_changes')) return;
    changesRequestCount += 1;
    if (changesRequestCount !== 2) return;
    deleteServerDocs(database, [{ _id: deletedId }]);
    // Update all documents that the feed has not reported yet. The deletion then becomes the next
    // row, and falls into the same batch as the document's earlier row.
    updateServerDocs(database, makeDocs(400, 1_000));
  };
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url, { batch_size: 300 });

  await assert.rejects(db.get(deletedId), { status: 404 });
});
