// Fixtures and helpers that the tests of whole replications share.

import { waitFor } from './record-events.mjs';
import { waitWhile } from './waiting.mjs';

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} FakeCouchDB */
/** @typedef {import('../../tools/servers/fake-couchdb/database.mjs').Database} ServerDatabase */

/** A database URL whose host name never resolves. */
export const UNREACHABLE_URL = 'http://nowhere.invalid/db';

/** A design document that makes the server reject every document that has `bad: true`. */
export const VALIDATION_DOC = {
  _id: '_design/validation',
  validate_doc_update: 'function (doc) { if (doc.bad) throw { forbidden: "no" }; }',
};

/**
 * Starts a replication between a local database and a server.
 *
 * @param {'push' | 'pull' | 'sync'} direction
 * @param {PouchDB.Database} db
 * @param {string} url
 * @param {object} options
 */
export function startReplication(direction, db, url, options) {
  if (direction === 'push') return db.replicate.to(url, options);
  if (direction === 'pull') return db.replicate.from(url, options);
  return db.sync(url, options);
}

/**
 * Opens a second instance of an in-memory database, as another tab or a restarted app would.
 *
 * @template Instance
 * @param {new (name: string, options: object) => Instance} PouchDB
 * @param {{ name: string }} db
 * @returns {Instance}
 */
export function reopenLocalDb(PouchDB, db) {
  return new PouchDB(db.name, { adapter: 'memory' });
}

/**
 * Replaces the server's database `db` with an empty one that has a later creation time.
 *
 * @param {FakeCouchDB} couch
 */
export function recreateServerDatabase(couch) {
  couch.db('db').destroy();
  couch.databases.delete('db');
  couch.db('db').created += 100;
}

/**
 * Returns an array that receives the argument of every future event with this name.
 *
 * @param {{ on(name: string, listener: (value: unknown) => void): unknown }} emitter
 * @param {string} eventName
 */
export function collectEvents(emitter, eventName) {
  const values = [];
  emitter.on(eventName, (value) => values.push(value));
  return values;
}

/**
 * Waits until a local database has at least `count` documents.
 *
 * @param {TestContext} t
 * @param {PouchDB.Database} db
 * @param {number} count
 */
export function waitForDocCount(t, db, count) {
  return waitFor(t, async () => (await db.info()).doc_count >= count);
}

/**
 * Waits until the server has received a matching request.
 *
 * @param {FakeCouchDB} couch
 * @param {RegExp} pattern - Tested against `METHOD /path?query`.
 */
export function waitForRequest(couch, pattern) {
  return waitWhile(
    () => couch.countRequests(pattern) === 0,
    2,
    `a request that matches ${pattern}`,
  );
}

/**
 * Returns a fault condition that selects requests by method and URL.
 *
 * @param {RegExp} pattern - Tested against `METHOD /path?query`.
 * @returns {(request: { method: string, url: string }) => boolean}
 */
export function matchRequest(pattern) {
  return ({ method, url }) => pattern.test(`${method} ${url}`);
}

/**
 * Returns whether a revision is in the server's revision tree of a document.
 *
 * @param {ServerDatabase} database
 * @param {string} id
 * @param {string} rev
 */
export function serverHasRevision(database, id, rev) {
  return Boolean(database.docs.get(id)?.tree.get(rev));
}

/**
 * Returns the IDs of the local documents that have a leaf that the server lacks. This reads the
 * server's state directly, so it is independent of the plugin's `pendingUploads()`.
 *
 * @param {PouchDB.Database} db
 * @param {ServerDatabase} database
 * @returns {Promise<string[]>}
 */
export async function findIdsMissingOnServer(db, database) {
  const { results } = await db.changes(/** @type {object} */ ({ style: 'all_docs' }));
  return results
    .filter(({ id, changes }) => changes.some(({ rev }) => !serverHasRevision(database, id, rev)))
    .map(({ id }) => id);
}
