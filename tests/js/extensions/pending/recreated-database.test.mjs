// Tests which documents are pending after a pull has checked whether the database was recreated.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pendingUploads } from '../../../../dist/index.js';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../../support/fixtures.mjs';
import { getPouchVariants } from '../../../support/parity.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import '../../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const DOCS = makeDocs(5);
const IDS = DOCS.map(({ _id }) => _id);

test('documents are pending if the check of a recreated database fails', async (t) => {
  const { couch, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(DOCS);
  await db.sync(url);
  await db.sync(url);
  couch.db('db').destroy();
  couch.databases.delete('db');
  couch.faults.add({ when: { path: /_revs_diff/ }, times: Infinity, action: faults.html(502) });

  await db.replicate.from(url);

  assert.deepEqual((await pendingUploads(db, url)).sort(), IDS);
});

test('a first pull from a database that still has the uploads leaves nothing pending', async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(DOCS);
  await db.replicate.to(url);

  await db.replicate.from(url);

  assert.deepEqual(await pendingUploads(db, url), []);
});
