// Sets up the transfers for the tests of the plain route.

import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, loadFreshPouchDB } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';

const builtin = loadFreshPouchDB();

/** The method of `db.replicate` that uses each endpoint. */
export const ENDPOINTS = {
  _changes: 'from',
  _bulk_get: 'from',
  _revs_diff: 'to',
  _bulk_docs: 'to',
};

export const DOC_COUNT = 350;

/** Creates a server and a device, of which only the source has `docs`. */
export async function setupTransfer(t, PouchDB, way, docs = makeDocs(DOC_COUNT)) {
  const server = await setupServer(t, { docs: 1, roundTripMs: 50 });
  const db = createLocalDb(t, PouchDB);
  await builtin.replicate(server.url, db);
  const renamedDocs = docs.map((doc) => ({ ...doc, _id: `new-${doc._id}` }));
  await (way === 'to' ? db : server.database).bulkDocs(renamedDocs);
  const assertEqual = async () =>
    assertSameDatabase(takeServerSnapshot(server.database), await takeSnapshot(db));
  return { ...server, db, assertEqual };
}

export function makeDocsWithFiles(count) {
  const _attachments = { file: { content_type: 'text/plain', data: 'aGk=' } };
  return makeDocs(count).map((doc) => ({ ...doc, _attachments }));
}
