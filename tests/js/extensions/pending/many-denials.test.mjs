// Tests the upload records with more missing revisions than their main document holds.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pendingUploads, verify } from '../../../../dist/index.js';
import { StaleNode } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../../support/fixtures.mjs';
import { getPouchVariants } from '../../../support/parity.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import {
  findIdsMissingOnServer,
  reopenLocalDb,
  VALIDATION_DOC,
} from '../../../support/replication.mjs';
import '../../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const PAGE_ID = /\/missing-\d+$/;

const makeBadDocs = (count, first) => makeDocs(count, first).map((doc) => ({ ...doc, bad: true }));
const idsOf = (docs) => docs.map(({ _id }) => _id);

async function setUp(t) {
  const server = await setupServer(t, { docs: [VALIDATION_DOC] });
  const db = createLocalDb(t, withWasm);
  const putLocal = t.mock.method(db, '_putLocal');
  /** Returns the `_local` documents with a matching ID that were written and still exist. */
  const readStored = async (pattern) => {
    const ids = new Set(putLocal.mock.calls.map((call) => call.arguments[0]._id));
    const matching = [...ids].filter((id) => pattern.test(id));
    const docs = await Promise.all(matching.map((id) => db.get(id).catch(() => null)));
    return docs.filter(Boolean);
  };
  const readRecords = async () => (await readStored(/fast-sync-uploads\/[^/]+\/[^/]+$/))[0];
  const listAfterRestart = async (options) =>
    (await pendingUploads(reopenLocalDb(withWasm, db), server.url, options)).sort();
  return { ...server, db, readStored, readRecords, listAfterRestart };
}

test('the list stays exact while notes are denied and corrected, and leaves nothing behind', async (t) => {
  const { database, db, url, readStored, listAfterRestart } = await setUp(t);
  const correct = async (ids) => {
    const { rows } = await db.allDocs({ keys: ids, include_docs: true });
    await db.bulkDocs(rows.map(({ doc }) => ({ ...doc, bad: false })));
  };
  let total = 0;
  for (const count of [200, 15, 15, 30, 7, 60, 21]) {
    await db.bulkDocs(makeBadDocs(count, total));
    total += count;
    await db.replicate.to(url);
    await correct((await pendingUploads(db, url)).filter((_, index) => index % 9 === 0));
    await db.replicate.to(url);

    const missingIds = (await findIdsMissingOnServer(db, database)).sort();
    assert.deepEqual((await pendingUploads(db, url)).sort(), missingIds);
    assert.deepEqual(await listAfterRestart(), missingIds);
    assert.ok((await readStored(PAGE_ID)).length <= 4);
  }

  await correct(await pendingUploads(db, url));
  await db.replicate.to(url);
  assert.deepEqual(await listAfterRestart(), []);
  assert.deepEqual(await readStored(PAGE_ID), []);
});

test('pushes that overlap lose no denial', async (t) => {
  const { db, url, listAfterRestart } = await setUp(t);
  const docs = makeBadDocs(300);
  await db.bulkDocs(docs);
  const other = reopenLocalDb(withWasm, db);

  await Promise.all([
    db.replicate.to(url, { batch_size: 25, checkpoint: false }),
    other.replicate.to(url, { batch_size: 40, checkpoint: false }),
  ]);

  assert.deepEqual(await listAfterRestart(), idsOf(docs));
});

test('records with all missing revisions in their main document open whole', async (t) => {
  const { db, url, readRecords, listAfterRestart } = await setUp(t);
  await db.put({ _id: 'uploaded' });
  await db.replicate.to(url);
  const docs = makeBadDocs(100);
  const results = await db.bulkDocs([...docs, { _id: '_design/index' }]);
  const { _id, _rev } = await readRecords();
  const missing = results.map(({ id, rev }) => ({ id, rev, scopes: ['all'] }));
  missing[100].isDeniedDesignDoc = true;
  missing[0].scopes.push('filter-1');
  // The complete layout of the first release.
  await db.put({
    _id,
    _rev,
    watermarks: { all: 102, 'filter-1': 2 },
    missing,
    hashes: [],
    hashesSeq: 0,
    lastPulled: [],
    firstChunk: 0,
    chunkSeqs: [],
    epoch: 7,
    lacksQuorum: false,
  });

  assert.deepEqual(await listAfterRestart(), idsOf(docs));

  const migrated = await readRecords();
  const page = await db.get(`${_id}/missing-${migrated.missing.pageIds[0]}`);
  assert.deepEqual(page.records, missing);
  assert.deepEqual(migrated.watermarks, { all: 102, 'filter-1': 2 });
  assert.deepEqual(await listAfterRestart(), idsOf(docs));
});

test('every document is pending if a page is lost', async (t) => {
  const { db, url, readStored, listAfterRestart } = await setUp(t);
  const docs = [...makeBadDocs(50), { _id: 'uploaded' }];
  await db.bulkDocs(docs);
  await db.replicate.to(url);

  const [page] = await readStored(PAGE_ID);
  await db.remove(page);

  assert.deepEqual(await listAfterRestart(), idsOf(docs));
});

test('denied notes stay pending if their page cannot be written', async (t) => {
  const { db, url, listAfterRestart } = await setUp(t);
  const docs = makeBadDocs(50);
  await db.bulkDocs(docs);
  const { _putLocal: putLocal } = db;
  db._putLocal = (doc, ...rest) =>
    PAGE_ID.test(doc._id)
      ? rest.at(-1)(new Error('No space left on device'))
      : putLocal.call(db, doc, ...rest);

  await db.replicate.to(url);

  assert.deepEqual(await listAfterRestart(), idsOf(docs));
});

test('a denied note stops being pending when an edit takes it out of the filter', async (t) => {
  const { db, url } = await setUp(t);
  const options = { filter: (doc) => !doc.isPrivate };
  const docs = makeBadDocs(50);
  await db.bulkDocs(docs);
  await db.replicate.to(url, options);
  assert.deepEqual(await pendingUploads(db, url, options), idsOf(docs));

  await db.put({ ...(await db.get(docs[0]._id)), isPrivate: true });

  assert.deepEqual(await pendingUploads(db, url, options), idsOf(docs.slice(1)));
});

test('the next push corrects a stale comparison of many notes, next to denied ones', async (t) => {
  const { database, db, url, listAfterRestart } = await setUp(t);
  await db.put({ _id: 'first' });
  await db.replicate.to(url);
  const laggingNode = new StaleNode(database, 'lagging');
  const denied = makeBadDocs(50, 50);
  await db.bulkDocs([...makeDocs(50), ...denied]);
  await db.replicate.to(url);
  database.staleNode = laggingNode;
  await verify(db, url);
  assert.equal((await listAfterRestart()).length, 100);

  database.staleNode = null;
  await db.replicate.to(url);

  assert.deepEqual(await listAfterRestart(), idsOf(denied));
});
