// Sets up a device that is in sync, for the tests of servers whose answers are out of date.

import { makeDocs, setupServer } from './fixtures.mjs';
import { createLocalDb, pendingUploads } from './pouchdb.mjs';

/**
 * Starts a server, and a device that has uploaded 20 documents to it.
 *
 * @param {import('node:test').TestContext} t
 * @param {any} PouchDB
 */
export async function setupSyncedDevice(t, PouchDB) {
  const server = await setupServer(t);
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs(makeDocs(20));
  await db.sync(server.url);
  const warnings = [];
  const logger = { debug() {}, warn: (/** @type {string} */ text) => warnings.push(text) };
  return {
    ...server,
    db,
    options: { fastSync: { logger } },
    listPending: () => pendingUploads(db, server.url),
    hasDiscardedRecords: () => warnings.some((text) => /discarding the upload records/.test(text)),
  };
}
