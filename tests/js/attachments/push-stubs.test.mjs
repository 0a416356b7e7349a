// Tests pushing attachments that the server already has, including with other servers, gateways and
// the app's own code.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import transformPouch from 'transform-pouch';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants, testParity } from '../../support/parity.mjs';
import { setupPouchDBServer } from '../../support/pouchdb-server.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { startRecordingProxy } from '../../support/recording-proxy.mjs';
import { fakeServer } from '../../support/server-database.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { defineAttachmentStubTests, editNote, makeNote } from '../../support/suites/push-stubs.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);

const STUB = '"stub":true';
const hasStubs = ({ bodyJSON }) => JSON.stringify(bodyJSON ?? {}).includes(STUB);

/** Pushes the note, and then edits it. */
async function pushAndEdit(db, remote) {
  await db.put(makeNote());
  await db.replicate.to(remote);
  await editNote(db);
}

defineAttachmentStubTests(fakeServer);

for (const [description, when] of Object.entries({
  lookups: { path: /_bulk_get/ },
  stubs: hasStubs,
})) {
  for (const status of [400, 401, 403, 404, 500]) {
    test(`uploads the data if a gateway responds to ${description} with ${status}`, async (t) => {
      const { couch, database, url } = await setupServer(t);
      const db = createLocalDb(t, withWasm);
      await pushAndEdit(db, url);
      const fault = couch.faults.add({ when, times: Infinity, action: faults.html(status) });

      await db.replicate.to(url);

      assert.ok(fault.hits > 0);
      assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
    });
  }
}

/** @type {[description: string, prepare: (db: any) => Promise<unknown>, stubCount: number][]} */
const clusterCases = [
  ['were never replaced', (db) => editNote(db), 2],
  ['were added later', (db) => editNote(db, (stubs) => ({ ...stubs, side: stubs.front })), 3],
  ['include a replaced one', (db) => editNote(db, ({ front }) => ({ front, back: front })), 1],
  ['have a compacted ancestor', (db) => editNote(db).then(() => db.compact()), 0],
];
for (const [description, prepare, stubCount] of clusterCases) {
  test(`sends ${stubCount} stubs to a cluster for photos that ${description}`, async (t) => {
    const { database, url } = await setupServer(t);
    database.replicaCount = 3;
    const proxy = await startRecordingProxy(t, url);
    const db = createLocalDb(t, withWasm);
    await db.put(makeNote());
    await prepare(db);
    await db.replicate.to(proxy.url);
    await editNote(db);

    await db.replicate.to(proxy.url);

    const bodies = proxy.requests(/_bulk_docs/).map(({ body }) => body);
    assert.equal(bodies.join().split(STUB).length - 1, stubCount);
    assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
  });
}

test('does not repeat a lookup that has timed out', async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const remote = new withWasm(url);
  await pushAndEdit(db, remote);
  couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action: faults.hang() });

  await db.replicate.to(remote);
  await db.put({ ...(await db.get('note')), text: 'edited again' });
  await db.replicate.to(remote);

  assert.equal(couch.countRequests(/_bulk_get/), 1);
  assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
});

for (const [description, content_type, text] of [
  ['an attachment that CouchDB compresses', 'text/plain', 'short'],
  ['a document that is larger than its attachment', 'image/png', 'long'.repeat(50_000)],
]) {
  test(`sends no lookup for ${description}`, async (t) => {
    const { couch, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.put({
      _id: 'note',
      _attachments: { a: { content_type, data: Buffer.alloc(100_000) } },
    });
    await db.replicate.to(url);
    await db.put({ ...(await db.get('note')), text });

    await db.replicate.to(url);

    assert.equal(couch.countRequests(/_bulk_get/), 0);
  });
}

test('a rejected stub does not turn off compressed uploads', async (t) => {
  const { couch, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const text = 'long '.repeat(1000);
  await pushAndEdit(db, url);
  await db.bulkDocs([
    { ...(await db.get('note')), text },
    { _id: 'other', text },
  ]);
  const action = faults.status(412, { error: 'missing_stub', reason: 'Invalid attachment stub' });
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: 1, action });
  const proxy = await startRecordingProxy(t, url);

  await db.replicate.to(proxy.url, { fastSync: { compressUploads: true } });

  const encodings = proxy.requests(/_bulk_docs/).map(({ headers }) => headers['content-encoding']);
  // With its data, the photo needs a request of its own.
  assert.deepEqual(encodings, ['gzip', 'gzip', 'gzip']);
});

test('uploads the data if CouchDB 3.5.4 rejects a whole shard because of a stub', async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await pushAndEdit(db, url);
  await db.put({ _id: 'other' });
  const error = { error: 'missing_stub', reason: 'Invalid attachment stub in note for front' };
  const { rows } = await db.allDocs();
  const errorRows = rows.map(({ id, value: { rev } }) => ({ id, rev, ...error }));
  const action = faults.status(201, errorRows);
  const fault = couch.faults.add({ when: hasStubs, times: Infinity, action });

  const { errors, docs_written } = await db.replicate.to(url);

  assert.deepEqual([fault.hits, errors, docs_written], [1, [], 2]);
  assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
});

test('sends neither lookups nor stubs to express-pouchdb', async (t) => {
  const { database, url } = await setupPouchDBServer(t);
  const proxy = await startRecordingProxy(t, url);
  const db = createLocalDb(t, withWasm);
  await pushAndEdit(db, proxy.url);

  await db.replicate.to(proxy.url);

  assert.deepEqual(proxy.requests(/_bulk_get/), []);
  assert.ok(proxy.requests().every(({ body }) => !body.includes(STUB)));
  assertSameDatabase(await takeSnapshot(db), await takeSnapshot(database));
});

test('sends neither lookups nor stubs through a custom fetch', async (t) => {
  const { couch, url } = await setupServer(t);
  const remote = new withWasm(url, { fetch: (...args) => withWasm.fetch(...args) });
  const db = createLocalDb(t, withWasm);
  await pushAndEdit(db, remote);

  await db.replicate.to(remote);

  assert.equal(couch.countRequests(/_bulk_get/), 0);
  assert.ok(!couch.log.some(hasStubs));
});

testParity(
  'uploads data that a wrapper changes without its digest',
  async ({ PouchDB, db, url, database }) => {
    await pushAndEdit(db, url);
    const remote = new PouchDB(url);
    transformPouch.transform.call(remote, {
      incoming(doc) {
        const { front, back } = doc._attachments;
        const data = Buffer.from(back.data).reverse();
        return { ...doc, _attachments: { front, back: { ...back, data } } };
      },
    });

    await db.replicate.to(remote);

    return takeServerSnapshot(database);
  },
);

testParity(
  'change events have the data and the history that were not sent',
  async ({ db, url }) => {
    await pushAndEdit(db, url);
    await db.replicate.to(url);
    await editNote(db);
    const docs = [];

    await db.replicate.to(url).on('change', (change) => docs.push(...change.docs));

    return docs;
  },
);

testParity('emits denied once for an edit of a note with photos', async ({ db, url, database }) => {
  await pushAndEdit(db, url);
  const validate = "function () { throw { forbidden: 'no' }; }";
  database.put({ _id: '_design/rules', validate_doc_update: validate });
  const errors = [];

  const result = await db.replicate.to(url).on('denied', ({ id, name }) => errors.push([id, name]));

  return { errors, failureCount: result.doc_write_failures };
});

test('does not read every revision of a long offline history', async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await pushAndEdit(db, url);
  for (let saves = 0; saves < 150; saves++) await editNote(db);
  const { mock } = t.mock.method(db, '_get');

  await db.replicate.to(url);

  assert.ok(mock.callCount() < 50, `${mock.callCount()} reads`);
  assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
});
