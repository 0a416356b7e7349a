// Tests that documents are first read from one replica, and that only PouchDB's request
// decides about a revision which that does not deliver.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);

const ONE_REPLICA_QUERY = 'revs=true&r=1';
const BUILTIN_QUERY = 'revs=true&latest=true';
const readsOneReplica = { path: /_bulk_get.*r=1/ };

/** Returns the query and the document IDs of each `_bulk_get`. */
function listReads(couch) {
  return couch.findRequests(/_bulk_get/).map(({ url, bodyJSON }) => ({
    query: url.split('?')[1],
    ids: bodyJSON.docs.map(({ id }) => id),
  }));
}

function listQueries(couch) {
  return [...new Set(listReads(couch).map(({ query }) => query))];
}

test(`asks a quorum only for what one replica lacks`, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  const lacking = ['note-00003', 'note-00017'];
  couch.faults.add({
    when: readsOneReplica,
    times: Infinity,
    action: faults.reportMissing(lacking),
  });
  const db = createLocalDb(t, withWasm);

  const pull = db.replicate.from(url);
  const result = await pull;

  assert.equal(result.docs_written, 20);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.deepEqual(pull.fastSync.stats.goneRevisions, []);
  assert.deepEqual(listReads(couch), [
    { query: ONE_REPLICA_QUERY, ids: makeDocs(20).map(({ _id }) => _id) },
    { query: BUILTIN_QUERY, ids: lacking },
  ]);
});

const GATEWAY_RESPONSES = {
  400: faults.status(400),
  401: faults.status(401, { error: 'unauthorized', reason: 'Unknown parameter' }),
  403: faults.status(403, { error: 'forbidden', reason: 'Unknown parameter' }),
  404: faults.status(404),
  500: faults.status(500),
  503: faults.status(503),
  'a closed connection': faults.resetBeforeHandling(),
  silence: faults.hang(),
  'no results': faults.truncateResults(0),
};

for (const [response, action] of Object.entries(GATEWAY_RESPONSES)) {
  for (const docs of [1, 20]) {
    test(`uses PouchDB's request for ${docs} documents if r=1 gets ${response}`, async (t) => {
      const { couch, url } = await setupServer(t, { docs });
      const fault = couch.faults.add({ when: readsOneReplica, times: Infinity, action });

      const result = await createLocalDb(t, withWasm).replicate.from(url);

      assert.equal(result.docs_written, docs);
      assert.ok(fault.hits > 0);
      assert.equal(listReads(couch).at(-1).query, BUILTIN_QUERY);
      assert.equal(couch.countRequests(/open_revs/), 0);
    });
  }
}

test('remembers that r=1 was rejected', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 20 });
  const action = faults.status(400);
  const fault = couch.faults.add({ when: readsOneReplica, times: Infinity, action });
  const remote = new withWasm(url);

  await createLocalDb(t, withWasm).replicate.from(remote);
  await createLocalDb(t, withWasm).replicate.from(remote);

  assert.equal(fault.hits, 1);
});

test('keeps r=1 after one closed connection', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 20 });
  couch.faults.add({ when: readsOneReplica, action: faults.resetBeforeHandling() });

  await createLocalDb(t, withWasm).replicate.from(url);

  assert.deepEqual(listQueries(couch), [ONE_REPLICA_QUERY]);
});

test('sends r=1 only to CouchDB', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 20 });
  couch.faults.add({
    when: { method: 'GET', path: /^\/(db\/?)?$/ },
    times: Infinity,
    action: faults.mapJson((body) => ({ ...body, couchdb: undefined, cluster: undefined })),
  });

  await createLocalDb(t, withWasm).replicate.from(url);

  assert.deepEqual(listQueries(couch), [BUILTIN_QUERY]);
});

test("passes PouchDB's options to a replaced `bulkGet`", async (t) => {
  const { couch, url } = await setupServer(t, { docs: 20 });
  const remote = new withWasm(url);
  const bulkGet = remote.bulkGet.bind(remote);
  remote.bulkGet = (query) => bulkGet(query);

  await createLocalDb(t, withWasm).replicate.from(remote);

  assert.deepEqual(listQueries(couch), [BUILTIN_QUERY]);
});

test('reads small attachments from one replica, and the rest with GETs', async (t) => {
  const attachment = { content_type: 'image/png', data: btoa('picture') };
  const docs = makeDocs(20).map((doc) => ({ ...doc, _attachments: { file: attachment } }));
  const { couch, url } = await setupServer(t, { docs });
  couch.faults.add({ when: { path: /revs=true&attachments=true/ }, action: faults.status(406) });
  couch.faults.add({
    when: { path: /attachments=true.*r=1/ },
    times: Infinity,
    action: faults.reportMissing(['note-00003']),
  });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url);

  assert.equal(String(await db.getAttachment('note-00003', 'file')), 'picture');
  assert.ok(listQueries(couch).every((query) => query.endsWith('&r=1')));
  assert.equal(couch.countRequests(/\/file/), 1);
});
