// Tests a problem with one document or with the local database: the documents before it are
// replicated, those behind it wait, and a failed document is never treated as replicated.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { getPouchVariants } from '../../support/parity.mjs';
import { badRequest } from '../../../tools/servers/fake-couchdb/errors.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent, waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const LIVE_OPTIONS = { live: true, retry: true, back_off_function: () => 50 };
const TIMEOUT = { timeout: 30_000 };

/** Creates a document with the ID `photo` and an 8 kB attachment named `file`. */
function makePhotoDoc() {
  const data = Buffer.from('a photo '.repeat(1_000)).toString('base64');
  return { _id: 'photo', _attachments: { file: { content_type: 'image/png', data } } };
}

/**
 * Makes every bulk request that contains a matching document fail as a whole with a 400, as CouchDB
 * does for invalid UTF-8.
 *
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @param {(id: string) => boolean} isInvalid
 */
function rejectBatchesContaining(database, isInvalid) {
  // The fake server calls this hook for each document, and turns an exception into the response.
  database.isShardBusy = (id) => {
    if (isInvalid(id)) throw badRequest('invalid UTF-8 JSON');
    return false;
  };
}

test('a live pull waits at a document that the server cannot read', TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t, { docs: 30 });
  database.isShardBusy = (id) => id === 'note-00010';
  const db = createLocalDb(t, withWasm);

  const replication = db.replicate.from(url, { live: true, retry: true });
  const error = await waitForEvent(replication, 'paused', Boolean);
  assert.match(error.message, /note-00010/);
  database.bulkDocs(makeDocs(5, 100));
  await sleep(60_000);
  assert.equal((await db.info()).doc_count, 10);

  database.isShardBusy = null;
  await waitForEvent(replication, 'paused', (lastError) => !lastError);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  replication.cancel();
  await replication;
});

test('isolates an unreadable document on a server without _bulk_get', TIMEOUT, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 30 });
  couch.faults.add({
    when: { path: /_bulk_get/ },
    times: Infinity,
    action: faults.status(404, { error: 'not_found', reason: 'missing' }),
  });
  couch.faults.add({ when: { path: /note-00010/ }, times: Infinity, action: faults.status(500) });
  const db = createLocalDb(t, withWasm);

  await assert.rejects(db.replicate.from(url), { id: 'note-00010' });

  assert.equal((await db.info()).doc_count, 10);
});

test('does not treat a local read error as a missing document', TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(20));
  const originalGet = db._get;
  let remainingFailures = 2;
  db._get = function (id, options, callback) {
    if (id !== 'note-00007' || remainingFailures === 0) {
      return originalGet.call(this, id, options, callback);
    }
    remainingFailures -= 1;
    callback(Object.assign(new Error('failed to read'), { status: 500 }));
  };

  // The first push may fail, but its checkpoint must not skip the document.
  await db.replicate.to(url).catch(() => {});
  await db.replicate.to(url);

  assert.equal(database.docs.size, 20);
});

test('pushes the documents before an unreadable local attachment', TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(5));
  await db.put({
    _id: 'broken',
    _attachments: { a: { content_type: 'text/plain', data: 'aGk=' } },
  });
  await db.bulkDocs(makeDocs(5, 100));
  const originalGetAttachment = db._getAttachment;
  db._getAttachment = function (docId, ...args) {
    if (docId !== 'broken') return originalGetAttachment.call(this, docId, ...args);
    const callback = args.at(-1);
    callback(Object.assign(new Error('attachment data not found'), { status: 404 }));
  };

  await assert.rejects(db.replicate.to(url), { id: 'broken' });
  assert.equal(database.docs.size, 5);

  db._getAttachment = originalGetAttachment;
  await db.replicate.to(url);
  assert.equal(database.docs.size, 11);
});

test('stops at the first of many documents that cause a 400', TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const photo = { content_type: 'image/jpeg', data: Buffer.alloc(300_000, 1) };
  await db.bulkDocs([...makeDocs(30), { _id: 'invalid', _attachments: { photo } }]);
  await db.bulkDocs(makeDocs(70, 100));
  // 21 of the 101 documents are invalid: the one with the photo, and twice ten notes in a row.
  rejectBatchesContaining(database, (id) => id === 'invalid' || /^note-001[13]/.test(id));

  await assert.rejects(db.replicate.to(url, { batch_size: 50 }), {
    name: 'bad_request',
    id: 'invalid',
  });

  assert.equal(database.docs.size, 30);
  database.isShardBusy = null;
  await db.replicate.to(url);
  assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
});

test(
  'fails if bulkDocs reports an error for an ID that is not in the batch',
  TIMEOUT,
  async (t) => {
    const { url } = await setupServer(t, { docs: 10 });
    const db = createLocalDb(t, withWasm);
    const { bulkDocs } = db;
    // Drops the first document, and reports its error under another ID.
    db.bulkDocs = async (/** @type {{ docs: object[] }} */ { docs }) => {
      await bulkDocs.call(db, { docs: docs.slice(1), new_edits: false });
      return [{ id: 'renamed', error: true, name: 'unknown', status: 500 }];
    };

    await assert.rejects(db.replicate.from(url));

    db.bulkDocs = bulkDocs;
    await db.replicate.from(url);
    assert.equal((await db.info()).doc_count, 10);
  },
);

test(
  'pulls all leaves if a lagging replica repeats a change with fewer leaves',
  TIMEOUT,
  async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 5 });
    const leaves = ['a', 'b'].map((seed) =>
      makeReplicatedDoc('conflicted', [makeRev(2, seed), makeRev(1, 'root')]),
    );
    database.bulkDocs(leaves, { new_edits: false });
    const repeatWithOneLeaf = faults.mapJson((json) => ({
      ...json,
      results: json.results.flatMap((row) =>
        row.id === 'conflicted' ? [row, { ...row, changes: row.changes.slice(0, 1) }] : [row],
      ),
    }));
    couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action: repeatWithOneLeaf });
    const db = createLocalDb(t, withWasm);

    await db.replicate.from(url);

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  },
);

test("withoutWasm: does not treat a gateway's 404 as a missing attachment", TIMEOUT, async (t) => {
  const _attachments = { a: { content_type: 'text/plain', data: 'aGk=' } };
  const { couch, url } = await setupServer(t, {
    docs: makeDocs(10).map((doc) => ({ ...doc, _attachments })),
  });
  // Matches requests for the attachment, for its document, and for attachments in bulk.
  const gatewayFault = couch.faults.add({
    when: { path: /note-00003|attachments=true/ },
    times: Infinity,
    action: faults.status(404, { message: 'no route' }),
  });
  const db = createLocalDb(t, withoutWasm);

  await assert.rejects(db.replicate.from(url));

  gatewayFault.remove();
  await db.replicate.from(url);
  assert.equal((await db.info()).doc_count, 10);
});

test('pushes all documents even if a full disk prevents local checkpoints', TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(300));
  db._putLocal = (...args) => {
    const callback = args.at(-1);
    callback(Object.assign(new Error('the quota is exceeded'), { status: 500 }));
  };

  await assert.rejects(db.replicate.to(url, { batch_size: 50 }), /quota/);

  assert.equal(database.docs.size, 300);
});

test(
  'pushes everything again if the target is recreated after a checkpoint',
  TIMEOUT,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(10));
    const replication = db.replicate.to(url, LIVE_OPTIONS);
    await waitFor(t, () => database.localDocs.size > 0);
    await sleep(50);

    database.destroy();
    couch.databases.delete('db');
    const recreatedDatabase = couch.db('db');
    // Gives the new database a different `instance_start_time`.
    recreatedDatabase.created += 100;
    await db.put({ _id: 'later' });

    await waitFor(t, () => recreatedDatabase.docs.size === 11);
    replication.cancel();
    await replication;
  },
);

test('pushes everything again if the target is recreated after cancel()', TIMEOUT, async (t) => {
  const { couch, url } = await setupServer(t, { roundTripMs: 30 });
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'first' });
  await db.sync(url);
  const sync = db.sync(url, { live: true, retry: true });
  await waitForEvent(sync, 'paused');
  await db.put({ _id: 'second' });
  await waitForEvent(sync, 'change');
  sync.cancel();
  await sync;

  couch.databases.delete('db');
  const recreatedDatabase = couch.db('db');
  // Let any request that is still in flight reach the new database.
  await sleep(300);
  await db.sync(url);

  assert.equal(recreatedDatabase.docs.size, 2);
});

test('cancels both directions of a live sync that has only just started', TIMEOUT, async (t) => {
  const { url } = await setupServer(t, { docs: 3 });
  const sync = createLocalDb(t, withWasm).sync(url, { live: true });

  sync.cancel();
  const { pull, push } = await sync;

  assert.deepEqual([pull.status, push.status], ['cancelled', 'cancelled']);
});

/** Makes the planned route download attachments individually. */
function rejectMultipart(couch) {
  couch.faults.add({
    when: { path: /attachments=true/, method: 'POST' },
    times: Infinity,
    action: faults.status(406),
  });
}

for (const truncations of [0, 1]) {
  const condition = truncations > 0 ? ', even if a proxy truncates it once' : '';
  test(`pulls an attachment that was uploaded gzipped${condition}`, TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const [{ rev }] = database.bulkDocs([{ _id: 'letter' }]);
    const text = Array.from({ length: 5_000 }, (_, index) => Math.sin(index)).join();
    await fetch(`${url}/letter/file?rev=${rev}`, {
      method: 'PUT',
      body: new Uint8Array(gzipSync(text)),
      headers: { 'content-encoding': 'gzip', 'content-type': 'text/plain' },
    });
    rejectMultipart(couch);
    const truncationFault = couch.faults.add({
      when: { path: /letter\/file/ },
      times: truncations,
      action: faults.truncate(10_000),
    });
    const db = createLocalDb(t, withWasm);

    await db.replicate.from(url, { retry: true, back_off_function: () => 10 });

    assert.equal(truncationFault.hits, truncations);
    assert.equal(String(await db.getAttachment('letter', 'file')), text);
  });
}

test('recovers from an attachment that is truncated once', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  database.put(makePhotoDoc());
  database.bulkDocs(makeDocs(5, 100));
  const fault = couch.faults.add({
    when: { path: /photo\/file/ },
    times: 1,
    action: faults.truncate(1_000),
  });
  rejectMultipart(couch);
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url);

  assert.equal(fault.hits, 1);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('isolates an attachment that is always truncated', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  database.put(makePhotoDoc());
  database.bulkDocs(makeDocs(5, 100));
  couch.faults.add({
    when: { method: 'GET', path: /photo/ },
    times: Infinity,
    action: faults.truncate(1_000),
  });
  rejectMultipart(couch);
  const db = createLocalDb(t, withWasm);

  await assert.rejects(db.replicate.from(url), /photo at 1-.*the response is not valid JSON/);

  assert.equal((await db.info()).doc_count, 20);
});

test('pulls attachments whose names are not valid URL paths', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const names = ['/photo.png', 'photos/', 'a//b.png', 'a/./b.png', '.', '..', 'a/b.png'];
  const _attachments = Object.fromEntries(
    names.map((name) => [name, { content_type: 'image/png', data: btoa(name) }]),
  );
  database.bulkDocs([{ _id: 'photos', _attachments }]);
  rejectMultipart(couch);
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});
