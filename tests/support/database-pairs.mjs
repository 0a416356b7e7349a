// Generates the initial contents of a source and a target for property tests, and creates
// databases with those contents. The contents are reproducible, so the built-in replicator and the
// plugin can start from identical databases.

import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { startFakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs';
import { RevisionTreeBuilder, editStepsArbitrary } from './revision-arbitraries.mjs';
import { recordEvents } from './record-events.mjs';
import { withLocalDbs } from './pouchdb.mjs';

/** @import { FakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs' */
/** @import { EditStep } from './revision-arbitraries.mjs' */

/**
 * @typedef {object} InitialState
 * @property {EditStep[]} sourceSteps The edits that produce the source's revisions.
 * @property {(index: number) => boolean} isOnTarget Whether the target already has the source's
 *   revision with this index.
 * @property {EditStep[]} targetSteps Further edits that only the target has.
 */

/** The number of documents per write when a local database is filled. */
const FILL_BATCH_SIZE = 10;

/** Generates replication options with various batch sizes, including the default. */
export const batchSizeArbitrary = fc.constantFrom(
  {},
  { batch_size: 1 },
  { batch_size: 2 },
  { batch_size: 7 },
  { batch_size: 1000 },
);

/** Generates a predicate that selects no revisions, the first few, or every nth. */
const isOnTargetArbitrary = fc.oneof(
  { weight: 2, arbitrary: fc.constant(() => false) },
  fc.nat(30).map((count) => (/** @type {number} */ index) => index < count),
  fc.integer({ min: 2, max: 4 }).map((step) => (/** @type {number} */ index) => index % step === 0),
);

/** Generates an {@link InitialState}, together with replication `options`. */
export const initialStateArbitrary = fc.record({
  sourceSteps: editStepsArbitrary({ minLength: 1, maxLength: 40 }),
  targetSteps: editStepsArbitrary({ minLength: 0, maxLength: 4 }),
  options: batchSizeArbitrary,
  isOnTarget: isOnTargetArbitrary,
});

/**
 * Returns the documents to write to the source and to the target, in order and with
 * `new_edits: false`. The returned `treeBuilder` can generate further edits of the source.
 *
 * @param {InitialState} initialState
 */
export function buildInitialDocs({ sourceSteps, targetSteps, isOnTarget }) {
  const treeBuilder = new RevisionTreeBuilder();
  const source = treeBuilder.applySteps(sourceSteps);
  const target = [
    ...source.filter((_doc, index) => isOnTarget(index)),
    ...new RevisionTreeBuilder(treeBuilder).applySteps(targetSteps),
  ];
  return { source, target, treeBuilder };
}

/**
 * Calls `callback` with fake servers that each have a database named `db`, and stops the servers
 * afterwards.
 *
 * @template T
 * @param {object[][]} docsPerServer The revisions to store on each server.
 * @param {(servers: FakeCouchDB[]) => Promise<T>} callback
 * @returns {Promise<T>}
 */
export async function withServers(docsPerServer, callback) {
  const servers = await Promise.all(docsPerServer.map(() => startFakeCouchDB()));
  try {
    for (const [index, docs] of docsPerServer.entries()) {
      for (const doc of docs) servers[index].db('db').bulkDocs([doc], { new_edits: false });
    }
    return await callback(servers);
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
  }
}

/**
 * Calls `callback` with a local database, and destroys the database afterwards.
 *
 * @template T
 * @param {any} PouchDB
 * @param {object[]} docs The revisions to store in the database.
 * @param {(db: any) => Promise<T>} callback
 * @returns {Promise<T>}
 */
export function withLocalDb(PouchDB, docs, callback) {
  return withLocalDbs([PouchDB], async ([db]) => {
    for (let offset = 0; offset < docs.length; offset += FILL_BATCH_SIZE) {
      const batch = docs.slice(offset, offset + FILL_BATCH_SIZE).map((doc) => structuredClone(doc));
      await db.bulkDocs(batch, { new_edits: false });
    }
    return callback(db);
  });
}

/**
 * Waits for a replication to end, and asserts that it succeeded.
 *
 * @param {any} replication
 * @returns {Promise<{ result: any, docs: string[] }>} `docs` lists the documents in the `change`
 *   events as sorted `"id rev"` strings.
 */
export async function expectSuccess(replication) {
  const { result, error, docs } = await recordEvents(replication).ended;
  assert.equal(error, undefined);
  return { result, docs: docs.sort() };
}
