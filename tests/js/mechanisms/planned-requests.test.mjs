// This file has only one test, so that its sync is the first one of the process.

import { test } from 'node:test';
import fastSync from '../../../dist/index.js';
import { setupServer } from '../../support/fixtures.mjs';
import { LOCAL_NOTES, SERVER_NOTES, assertAllPlanned } from '../../support/planned-requests.mjs';
import { createLocalDb, loadFreshPouchDB } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

test('the planner issues every diff, download, upload and attachment request of a first sync', async (t) => {
  const { couch, database, url } = await setupServer(t);
  database.bulkDocs(SERVER_NOTES, { new_edits: false });
  const db = createLocalDb(t, loadFreshPouchDB().plugin(fastSync));
  await db.bulkDocs(LOCAL_NOTES, { new_edits: false });
  const messages = [];
  const record = (message) => messages.push(message);

  await db.sync(url, { fastSync: { logger: { debug: record, warn: record } } });

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assertAllPlanned(couch, messages);
});
