// Tests that `pendingUploads()` lists the documents that a restore has removed from the server, and
// no others.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { pendingUploads } from '../../../../dist/index.js';
import { getPouchVariants } from '../../../support/parity.mjs';
import { backUpDatabase } from '../../../support/backup.mjs';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent, waitFor } from '../../../support/record-events.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { makeReplicatedDoc, makeRev, setupServer } from '../../../support/fixtures.mjs';
import {
  assertSameDatabase,
  takeServerSnapshot,
  takeSnapshot,
} from '../../../support/snapshot.mjs';
import '../../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 30_000 };
const LIVE_OPTIONS = { live: true, retry: true, back_off_function: () => 50 };
/** Virtual time in which a live replication can reconnect and catch up. */
const CATCH_UP_MS = 5000;

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(
    `${variant}: lists lost uploads as pending if only the pull checkpoint reveals a restore`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t, { docs: 5 });
      const restore = backUpDatabase(database);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'local-doc' });
      await db.replicate.to(url);
      const pushCheckpoints = structuredClone(database.localDocs);
      await db.replicate.from(url);

      restore();
      // Simulate a push that wrote its checkpoint just after the restore.
      database.localDocs = pushCheckpoints;
      await db.sync(url);

      assert.deepEqual(await pendingUploads(db, url), ['local-doc']);
    },
  );

  test(
    `${variant}: lists lost documents as pending after a pull detects a restore`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t);
      const restore = backUpDatabase(database);
      database.put({ _id: 'lost' });
      const db = createLocalDb(t, PouchDB);
      await db.replicate.from(url);

      restore();
      await db.replicate.from(url);

      assert.deepEqual(await pendingUploads(db, url), ['lost']);
    },
  );
}

/**
 * Returns a fault action that handles the request at once, but delays the body of its response.
 *
 * @param {number} delayMs
 * @returns {import('../../../../tools/servers/fake-couchdb/faults.mjs').Action}
 */
function delayResponseBody(delayMs) {
  return {
    name: 'delayed body',
    after: (response) => ({
      ...response,
      async stream(write) {
        await sleep(delayMs);
        write(JSON.stringify(response.body));
      },
    }),
  };
}

test(
  'lists a denied document as pending again if a restore undoes its resend',
  TIMEOUT,
  async (t) => {
    const { database, url } = await setupServer(t);
    const designDoc = database.put({
      _id: '_design/check',
      validate_doc_update: 'function (doc) { if (doc.invalid) throw { forbidden: "invalid" }; }',
    });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs([{ _id: 'denied', invalid: true }, { _id: 'accepted' }]);
    await db.replicate.to(url, { fastSync: false });

    // Remove the validation function, take the backup, and then resend the denied document.
    database.put({ _id: designDoc.id, _rev: designDoc.rev, _deleted: true });
    const restore = backUpDatabase(database);
    await db.replicate.to(url, { doc_ids: ['denied'] });
    await db.put({ _id: 'later' });
    // A `status` listener makes the plugin work out which uploads are pending.
    await db.replicate.to(url).on('status', () => {});

    restore();
    await db.replicate.to(url);

    assert.deepEqual(await pendingUploads(db, url), ['denied']);
  },
);

test("a push with `since: 'now'` detects a restore to an empty database", TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t);
  const restore = backUpDatabase(database);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'note' });
  await db.replicate.to(url);

  restore();
  await db.replicate.to(url, { since: 'now' });

  assert.deepEqual(await pendingUploads(db, url), ['note']);
});

test("a sync repairs a restore that a push with `checkpoint: 'source'` cannot see", async (t) => {
  const { database, url } = await setupServer(t);
  const restore = backUpDatabase(database);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'note' });
  await db.replicate.to(url);
  restore();
  await db.replicate.to(url, { checkpoint: 'source' });

  await db.sync(url);

  assert.ok(database.docs.has('note'));
  assert.deepEqual(await pendingUploads(db, url), []);
});

test(
  'does not record an upload that is confirmed while a restore is being handled',
  TIMEOUT,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const restore = backUpDatabase(database);
    const db = createLocalDb(t, withWasm);
    await db.put({ _id: 'first' });
    const push = db.replicate.to(url, LIVE_OPTIONS);
    await waitForEvent(push, 'paused');
    await sleep(CATCH_UP_MS);

    // Delay the read before the next checkpoint write. It detects the restore after two seconds.
    const checkpointRead = couch.faults.add({
      when: { method: 'GET', path: /_local/ },
      action: faults.delay(2000),
    });
    await db.put({ _id: 'second' });
    await waitFor(t, () => checkpointRead.hits > 0);

    // Upload a document just before the restore. The response arrives after three seconds.
    couch.faults.add({ when: { path: /_bulk_docs/ }, action: delayResponseBody(3000) });
    await db.put({ _id: 'lost' });
    await waitFor(t, () => database.docs.has('lost'));
    restore();

    // The plugin handles a restore by discarding its local upload records. Make that take until
    // after the response has arrived.
    const { _putLocal: putLocal } = db;
    db._putLocal = (...args) => {
      db._putLocal = putLocal;
      setTimeout(() => putLocal.apply(db, args), 2000);
    };
    // Block the next attempt, which would upload the document again.
    const nextAttempt = couch.faults.add({
      when: { path: /_bulk_docs/ },
      times: Infinity,
      action: faults.hang(),
    });
    await waitFor(t, () => nextAttempt.hits > 0);
    await sleep(CATCH_UP_MS);

    assert.deepEqual(await pendingUploads(db, url), ['first', 'second', 'lost']);
    push.cancel();
  },
);

for (const [description, fastSync] of Object.entries({
  'the feed': {},
  'the `first` option': { first: { doc_ids: ['note'] } },
})) {
  test(
    `lists a revision as pending that a restore removed after ${description} had found it`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t);
      const restore = backUpDatabase(database);
      const { rev } = database.put({ _id: 'note' });
      database.onRequest = ({ path }) => {
        if (path.endsWith('_bulk_get')) restore();
      };
      const db = createLocalDb(t, withoutWasm);
      const pull = db.replicate.from(url, { ...LIVE_OPTIONS, fastSync });
      await sleep(CATCH_UP_MS);
      pull.cancel();

      // The same revision arrives from another database.
      await db.bulkDocs([{ _id: 'note', _rev: rev }], { new_edits: false });

      assert.deepEqual(await pendingUploads(db, url), ['note']);
    },
  );
}

/** Makes the next `bulkDocs` of a replication return the result of `write`, and store nothing. */
function replaceNextWrite(db, write) {
  const { bulkDocs } = db;
  db.bulkDocs = function (request, ...rest) {
    if (request.new_edits !== false) return bulkDocs.call(this, request, ...rest);
    db.bulkDocs = bulkDocs;
    return write(request.docs);
  };
}

for (const [outcome, write] of Object.entries({
  failed: () => Promise.reject(new Error('The disk is full')),
  'was denied': async (docs) =>
    docs.map(({ _id, _rev }) => ({ id: _id, rev: _rev, error: true, name: 'forbidden' })),
})) {
  for (const [direction, replicate] of Object.entries({
    pull: (db, url) => db.replicate.from(url),
    push: (db, url) => db.replicate.to(url),
    sync: (db, url) => db.sync(url),
  })) {
    test(`after a ${direction}, a sync repairs the loss of a revision whose write ${outcome}`, async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, withoutWasm);
      database.put({ _id: 'earlier' });
      await db.sync(url);
      await db.sync(url);
      const restore = backUpDatabase(database);
      const { rev } = database.put({ _id: 'note' });
      replaceNextWrite(db, write);
      await Promise.allSettled([db.replicate.from(url)]);
      await assert.rejects(db.get('note'), { status: 404 });

      restore();
      await replicate(db, url);
      // The same revision arrives from another database.
      await db.bulkDocs([{ _id: 'note', _rev: rev }], { new_edits: false });

      // Only a pull that has got past the revision has left a checkpoint that shows the restore.
      if (outcome === 'was denied' && direction !== 'push')
        assert.ok((await pendingUploads(db, url)).includes('note'));
      await db.sync(url);
      assert.ok(database.docs.has('note'));
      assert.deepEqual(await pendingUploads(db, url), []);
    });
  }

  test(`a sync notices the loss of a revision whose write ${outcome} in an earlier pull`, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withoutWasm);
    database.put({ _id: 'earlier' });
    await db.sync(url);
    await db.sync(url);
    const restore = backUpDatabase(database);
    const { rev } = database.put({ _id: 'note' });
    replaceNextWrite(db, write);
    await Promise.allSettled([db.replicate.from(url)]);
    await assert.rejects(db.get('note'), { status: 404 });
    restore();
    // The same revision arrives from another database.
    await db.bulkDocs([{ _id: 'note', _rev: rev }], { new_edits: false });

    // The records take it for pulled, so a denial has to correct them.
    const denial = [{ id: 'note', rev, error: 'forbidden', reason: 'read-only' }];
    couch.faults.add({ when: { path: /_bulk_docs/ }, action: faults.status(201, denial) });
    await db.sync(url);
    assert.deepEqual(await pendingUploads(db, url), ['note']);

    await db.replicate.to(url, { doc_ids: ['note'] });
    assert.ok(database.docs.has('note'));
    assert.deepEqual(await pendingUploads(db, url), []);
  });
}

test('a pulled revision that both sides have pruned is not taken for a restore', async (t) => {
  const { database, url } = await setupServer(t, { docs: 3 });
  const db = createLocalDb(t, withoutWasm);
  let { rev } = database.put({ _id: 'note' });
  await db.replicate.from(url);
  // Together, these edits exceed the default `revs_limit` of 1,000.
  for (const editCount of [600, 600]) {
    for (let edit = 0; edit < editCount; edit++) rev = database.put({ _id: 'note', _rev: rev }).rev;
    await db.replicate.from(url);
  }

  await db.replicate.from(url, { doc_ids: ['note'] });

  assert.deepEqual(await pendingUploads(db, url), []);
});

test('a pulled revision that local edits have replaced is not taken for a restore', async (t) => {
  const { database, url } = await setupServer(t, { docs: 3 });
  const db = createLocalDb(t, withoutWasm);
  const { rev } = database.put({ _id: 'note' });
  await db.replicate.from(url);
  const revs = [rev];
  // Together, these edits exceed the default `revs_limit` of 1,000.
  for (const editCount of [600, 600]) {
    for (let edit = 0; edit < editCount; edit++) revs.unshift(makeRev(revs.length + 1, 'edit'));
    await db.bulkDocs([makeReplicatedDoc('note', revs)], { new_edits: false });
    await db.replicate.to(url);
  }

  await db.replicate.from(url, { doc_ids: ['note'] });

  assert.deepEqual(await pendingUploads(db, url), []);
});

test('a sync repairs the loss of an unwritten conflict below a pruned history', async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withoutWasm);
  const winner = makeReplicatedDoc('note', [makeRev(9, 'winner')]);
  await db.bulkDocs([winner], { new_edits: false });
  await db.sync(url);
  await db.sync(url);
  const restore = backUpDatabase(database);
  const conflict = makeReplicatedDoc('note', [makeRev(2, 'conflict'), makeRev(1, 'root')]);
  // The backup shares the document's revision tree, so the conflict goes into a new one.
  database.docs.delete('note');
  await new withoutWasm(url).bulkDocs([winner, conflict], { new_edits: false });
  replaceNextWrite(db, () => Promise.reject(new Error('The disk is full')));
  await assert.rejects(db.replicate.from(url));

  restore();
  await db.replicate.from(url);
  // The same revision arrives from another database.
  await db.bulkDocs([conflict], { new_edits: false });

  await db.sync(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.deepEqual(await pendingUploads(db, url), []);
});

test('a sync repairs the loss of an unwritten revision if a later one was written', async (t) => {
  const { database, url } = await setupServer(t, { docs: 1 });
  const db = createLocalDb(t, withoutWasm);
  await db.sync(url);
  await db.sync(url);
  const restore = backUpDatabase(database);
  const { rev } = database.put({ _id: 'note' });
  database.put({ _id: 'written' });
  replaceNextWrite(db, async (docs) => {
    await db.bulkDocs({ docs: docs.slice(1), new_edits: false });
    throw new Error('The disk is full');
  });
  await assert.rejects(db.replicate.from(url));

  restore();
  await db.replicate.from(url);
  // The same revision arrives from another database.
  await db.bulkDocs([{ _id: 'note', _rev: rev }], { new_edits: false });

  await db.sync(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.deepEqual(await pendingUploads(db, url), []);
});
