// Tests that the plain route completes wherever the built-in replicator does and skips nothing
// elsewhere, and that a running sync changes to it once the app replaces a method.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pendingUploads } from '../../../dist/index.js';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, createPouchVariants } from '../../support/pouchdb.mjs';
import { recordEvents, waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';
import { DOC_COUNT, ENDPOINTS, makeDocsWithFiles, setupTransfer } from './transfer-fixtures.mjs';

const { withWasm, withoutWasm } = createPouchVariants();

for (const [endpoint, way] of Object.entries(ENDPOINTS)) {
  test(`fails, and skips nothing, if ${endpoint} returns an error with status 200`, async (t) => {
    const { couch, db, url, assertEqual } = await setupTransfer(t, withoutWasm, way);
    const action = faults.status(200, { error: 'maintenance' });
    couch.faults.add({ when: { path: new RegExp(endpoint) }, times: Infinity, action });
    await assert.rejects(db.replicate[way](url), { code: 'fast_sync_bad_shape' });
    couch.faults.clear();

    await db.replicate[way](url);

    await assertEqual();
  });
}

test('pulls everything through a gateway that returns at most 100 documents', async (t) => {
  const { couch, db, url, assertEqual } = await setupTransfer(t, withoutWasm, 'from');
  couch.faults.add({
    when: { path: /_bulk_get/ },
    times: Infinity,
    action: faults.truncateResults(100),
  });

  await db.replicate.from(url);

  await assertEqual();
});

for (const status of [400, 401, 429]) {
  test(`gives up early if every attachment gets a ${status}`, async (t) => {
    const { couch, db, url } = await setupTransfer(
      t,
      withoutWasm,
      'from',
      makeDocsWithFiles(1_000),
    );
    const refusal = couch.faults.add({
      when: { path: /\/file/ },
      times: Infinity,
      action: faults.status(status),
    });

    await assert.rejects(db.replicate.from(url), { status });

    assert.ok(refusal.hits <= 200, `${refusal.hits} requests, which is more than two batches`);
  });
}

test('stores the documents before an attachment that cannot be read', async (t) => {
  const { couch, db, url, assertEqual } = await setupTransfer(
    t,
    withoutWasm,
    'from',
    makeDocsWithFiles(5),
  );
  couch.faults.add({ when: { path: /00002\/file/ }, times: Infinity, action: faults.status(500) });

  await assert.rejects(db.replicate.from(url), { id: 'new-note-00002' });

  assert.equal((await db.allDocs({ startkey: 'new-', endkey: 'new.' })).rows.length, 2);
  couch.faults.clear();
  await db.replicate.from(url);
  await assertEqual();
});

test('emits `first` with its documents', async (t) => {
  const { db, url } = await setupTransfer(t, withoutWasm, 'from', []);

  const pull = db.replicate.from(url, { checkpoint: false, fastSync: { first: { limit: 1 } } });
  const events = [];
  await pull.on('first', (event) => events.push(event));

  assert.deepEqual(events, [{ ids: ['note-00000'] }]);
});

/** Replaces `bulkDocs` with a method that marks each document, as one that encrypts would. */
function markUploads(remote) {
  const { bulkDocs } = remote;
  remote.bulkDocs = ({ docs, ...request }, options) =>
    bulkDocs.call(
      remote,
      { ...request, docs: docs.map((doc) => ({ ...doc, isMarked: true })) },
      options,
    );
}

test('sends no further upload past a `bulkDocs` that is replaced during a write', async (t) => {
  const docs = makeDocs(DOC_COUNT).map((doc) => ({ ...doc, text: 'x'.repeat(10_000) }));
  const { couch, db, url } = await setupTransfer(t, withWasm, 'to', docs);
  const remote = new withWasm(url);
  couch.faults.add({
    when: { path: /_bulk_docs/ },
    action: { name: 'replace', before: () => markUploads(remote) },
  });

  const result = await db.replicate.to(remote);

  const laterDocs = couch
    .findRequests(/_bulk_docs/)
    .slice(1)
    .flatMap(({ bodyJSON }) => bodyJSON.docs);
  assert.ok(laterDocs.length > 0 && laterDocs.every(({ isMarked }) => isMarked));
  assert.deepEqual([result.docs_written, result.doc_write_failures], [DOC_COUNT, 0]);
  assert.deepEqual(await pendingUploads(db, url), []);
});

test('changes the route of both directions of a live sync', async (t) => {
  const { database, db, url } = await setupTransfer(t, withWasm, 'to', []);
  const remote = new withWasm(url);
  const sync = db.sync(remote, { live: true });
  const { ended } = recordEvents(sync);
  await Promise.all([waitForEvent(sync.push, 'paused'), waitForEvent(sync.pull, 'paused')]);

  markUploads(remote);
  await Promise.all([waitForEvent(sync.push, 'change'), db.put({ _id: 'pushed' })]);

  assert.equal(database.get('pushed').isMarked, true);
  for (const { withoutEngine } of Object.values(sync.fastSync.stats)) {
    assert.equal(withoutEngine, 'the method bulkDocs was replaced');
  }
  database.put({ _id: 'pulled' });
  await waitForEvent(sync.pull, 'change');
  sync.cancel();
  assert.ifError((await ended).error);
});

test('sends no upload in vain to a proxy that takes one megabyte', async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withoutWasm);
  // Each of these characters has three bytes.
  await db.bulkDocs(makeDocs(1_200).map(({ _id }) => ({ _id, text: '漢'.repeat(700) })));
  const when = ({ bytesIn }) => bytesIn > 1 << 20;
  const limit = couch.faults.add({ when, times: Infinity, action: faults.html(413) });

  await db.replicate.to(url);

  assert.deepEqual([database.docs.size, limit.hits], [1_200, 0]);
  assert.ok(couch.countRequests(/_bulk_docs/) <= 5);
});

test('finishes the checkpoint that is being written when the next batch fails', async (t) => {
  const { couch, url } = await setupServer(t);
  const db = createLocalDb(t, withoutWasm);
  await db.bulkDocs(makeDocs(2));
  couch.faults.add({ when: { method: 'PUT', path: /_local/ }, action: faults.delay(500) });
  const row = { id: 'note-00001', error: 'internal_server_error' };
  couch.faults.add({ when: { path: /_bulk_docs/ }, after: 1, action: faults.status(201, [row]) });
  await assert.rejects(db.replicate.to(url, { batch_size: 1 }));
  couch.clearLog();

  await db.replicate.to(url);

  const compared = couch.findRequests(/_revs_diff/).map(({ bodyJSON }) => Object.keys(bodyJSON));
  assert.deepEqual(compared, [['note-00001']]);
});
