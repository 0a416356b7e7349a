// Two-way sync between clients and a server that are all being edited. The databases must converge,
// and their contents must not depend on which clients use the plugin.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import * as fc from 'fast-check';
import { testParity, seqNumber, getPouchVariants } from '../../support/parity.mjs';
import { faults, startFakeCouchDB } from '../../../tools/servers/fake-couchdb/index.mjs';
import { operationsArbitrary, applyEdit, wrapServerDatabase } from '../../support/clients.mjs';
import { summarizeResult, recordEvents, waitForEvent } from '../../support/record-events.mjs';
import { batchSizeArbitrary, withServers } from '../../support/database-pairs.mjs';
import { propertySettings } from '../../support/property-settings.mjs';
import { createLocalDb, withLocalDbs } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../support/clients.mjs').Operation} Operation */

/** How often `waitForConvergence()` compares the databases. */
const CONVERGENCE_POLL_MS = 500;
/** How many times `waitForConvergence()` repeats a failed comparison. */
const MAX_CONVERGENCE_RETRIES = 20;
/** The maximum number of operations in a generated live sync scenario. */
const MAX_LIVE_OPERATIONS = 25;

/**
 * Waits for a sync to complete, and summarizes the results of its two directions.
 * @param {PromiseLike<unknown> & { push: object, pull: object }} sync
 */
async function getSyncResults(sync) {
  const push = recordEvents(sync.push);
  const pull = recordEvents(sync.pull);
  await sync;
  return {
    push: summarizeResult((await push.ended).result),
    pull: summarizeResult((await pull.ended).result),
  };
}

/**
 * Polls until every client has the same contents as the server. On timeout, throws the difference.
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @param {PouchDB.Database[]} clients
 */
async function waitForConvergence(database, clients) {
  for (let retries = 0; ; retries += 1) {
    await sleep(CONVERGENCE_POLL_MS);
    try {
      const serverSnapshot = takeServerSnapshot(database);
      for (const client of clients) {
        assertSameDatabase(serverSnapshot, await takeSnapshot(client), 'the server and a client');
      }
      return;
    } catch (error) {
      if (retries === MAX_CONVERGENCE_RETRIES) throw error;
    }
  }
}

/**
 * Applies edits and one-time syncs to two clients and a server, and checks that they converge.
 * @param {7 | 8 | 9} version The PouchDB version.
 * @param {('builtin' | 'withWasm')[]} modes The replicators of the two clients.
 * @param {{ operations: Operation[], options: object }} scenario
 * @returns The final snapshot of the server.
 */
function runScenario(version, modes, { operations, options }) {
  const variants = getPouchVariants(version);
  const constructors = modes.map((mode) => variants[mode]);

  async function syncOnce(client, url) {
    if (client instanceof variants.withWasm)
      return getSyncResults(client.sync(url, { ...options }));
    // The built-in replicator runs one direction at a time. Otherwise its push can miss a change
    // that its pull moves to a later sequence, and later edits would differ between the runs.
    const push = await client.replicate.to(url, { ...options });
    const pull = await client.replicate.from(url, { ...options });
    return { push, pull };
  }

  return withServers([[]], ([couch]) =>
    withLocalDbs(constructors, async ([clientA, clientB]) => {
      const url = couch.dbUrl('db');
      const locations = { a: clientA, b: clientB, server: wrapServerDatabase(couch.db('db')) };
      for (const operation of operations) {
        if (operation.kind === 'sync') {
          // The server cannot start a sync, so client A does it instead.
          await syncOnce(operation.location === 'b' ? clientB : clientA, url);
        } else {
          await applyEdit(locations[operation.location], operation);
        }
      }
      // Client A syncs a second time to receive the edits of client B.
      for (const client of [clientA, clientB, clientA]) await syncOnce(client, url);

      for (const client of [clientA, clientB]) {
        const { push, pull } = await syncOnce(client, url);
        assert.deepEqual(
          [push.docs_written, pull.docs_written],
          [0, 0],
          'another sync should write no documents',
        );
      }
      const serverSnapshot = takeServerSnapshot(couch.db('db'));
      for (const client of [clientA, clientB]) {
        assertSameDatabase(serverSnapshot, await takeSnapshot(client), 'the server and a client');
      }
      return serverSnapshot;
    }),
  );
}

const scenarioArbitrary = fc.record({
  operations: operationsArbitrary({ minLength: 1, maxLength: 30 }),
  options: batchSizeArbitrary,
});

for (const { version, runs } of /** @type {const} */ ([
  { version: 9, runs: 3 },
  { version: 8, runs: 1 },
  { version: 7, runs: 1 },
])) {
  test(`random edits sync as with the built-in replicator, PouchDB ${version}`, async () => {
    const property = fc.property(scenarioArbitrary, async (scenario) => {
      const expected = await runScenario(version, ['builtin', 'builtin'], scenario);

      const withOnePlugin = await runScenario(version, ['builtin', 'withWasm'], scenario);
      assertSameDatabase(expected, withOnePlugin, 'the runs with zero and one plugin clients');

      const withTwoPlugins = await runScenario(version, ['withWasm', 'withWasm'], scenario);
      assertSameDatabase(expected, withTwoPlugins, 'the runs with zero and two plugin clients');
    });
    await fc.assert(property, propertySettings(runs));
  });
}

testParity(
  'syncs conflicting documents and reports the result of each direction',
  async ({ db, url, database }) => {
    const makeConflictingDocs = (origin) => [
      ...makeDocs(20).map((doc) => ({ ...doc, origin })),
      { _id: `only-${origin}` },
    ];
    database.bulkDocs(makeConflictingDocs('server'));
    await db.bulkDocs(makeConflictingDocs('client'));

    const firstSync = await getSyncResults(db.sync(url, { batch_size: 7 }));
    const secondSync = await getSyncResults(db.sync(url));

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    return {
      // Only the writes of the first sync are compared. How many of the pulled documents its push
      // also reads depends on timing.
      firstSyncWrites: { push: firstSync.push.docs_written, pull: firstSync.pull.docs_written },
      secondSync,
      leafCounts: [...database.docs.keys()].sort().map((id) => database.leaves(id).length),
    };
  },
  { check: ({ leafCounts }) => assert.equal(leafCounts.filter((count) => count === 2).length, 20) },
);

const FAULT_ACTIONS = {
  resetBeforeHandling: faults.resetBeforeHandling(),
  resetAfterHandling: faults.resetAfterHandling(),
  status: faults.status(503),
  html: faults.html(),
};

const liveScenarioArbitrary = fc.record({
  operations: operationsArbitrary({ minLength: 5, maxLength: MAX_LIVE_OPERATIONS }),
  // The delay after each operation.
  delaysMs: fc.array(fc.integer({ min: 0, max: 30 }), {
    minLength: MAX_LIVE_OPERATIONS,
    maxLength: MAX_LIVE_OPERATIONS,
  }),
  // Each failure is injected just before the operation at `operationIndex`.
  failures: fc.array(
    fc.record({
      operationIndex: fc.nat(MAX_LIVE_OPERATIONS - 1),
      kind: fc.constantFrom(...Object.keys(FAULT_ACTIONS)),
      path: fc.constantFrom('_bulk_docs', '_bulk_get', '_changes', '_local', '_revs_diff'),
    }),
    { maxLength: 5 },
  ),
});

/**
 * Applies an edit, which may fail only because it conflicts with a running sync.
 * @param {object} db
 * @param {Operation} operation
 */
async function applyEditIgnoringConflict(db, operation) {
  try {
    await applyEdit(db, operation);
  } catch (error) {
    // A conflict has either an HTTP status or CouchDB's error name.
    assert.equal(error.status ?? error.error, error.status ? 409 : 'conflict');
  }
}

test(
  'live syncs of a built-in client and a plugin client converge despite failed requests',
  { timeout: 110_000 },
  async () => {
    const { builtin, withWasm } = getPouchVariants(9);
    const property = fc.property(liveScenarioArbitrary, async (scenario) => {
      const { operations, delaysMs, failures } = scenario;
      const couch = await startFakeCouchDB({ roundTripMs: 6 });
      const database = couch.db('db');
      try {
        await withLocalDbs([builtin, withWasm], async (clients) => {
          const [builtinClient, pluginClient] = clients;
          const server = wrapServerDatabase(database);
          const locations = { a: builtinClient, b: pluginClient, server };
          const options = { live: true, retry: true, back_off_function: () => 10 };
          const syncs = clients.map((client) => client.sync(couch.dbUrl('db'), options));

          for (const [index, operation] of operations.entries()) {
            const dueFailures = failures.filter(({ operationIndex }) => operationIndex === index);
            for (const { kind, path } of dueFailures) {
              const when = { path: new RegExp(path) };
              couch.faults.add({ when, times: 2, action: FAULT_ACTIONS[kind] });
            }
            if (operation.kind !== 'sync') {
              await applyEditIgnoringConflict(locations[operation.location], operation);
            }
            await sleep(delaysMs[index]);
          }
          couch.faults.clear();

          // The built-in replicator can lose documents permanently after a failed `_changes`
          // request. In that case, only the plugin's client has to converge.
          const checkedClients = [pluginClient];
          if (!failures.some(({ path }) => path === '_changes')) checkedClients.push(builtinClient);
          await waitForConvergence(database, checkedClients);

          for (const sync of syncs) sync.cancel();
          await Promise.all(syncs);
        });
      } finally {
        await couch.stop();
      }
    });
    await fc.assert(property, propertySettings(3));
  },
);

test(
  'a live sync converges after bursts of writes on both sides',
  { timeout: 60_000 },
  async (t) => {
    const { withWasm } = getPouchVariants(9);
    const { database, url } = await setupServer(t, { docs: 100, roundTripMs: 10 });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(100, 1000));
    const sync = db.sync(url, { live: true, batch_size: 20 });

    for (const firstDocNumber of [2000, 3000, 4000, 5000, 6000, 7000]) {
      await Promise.all([
        db.bulkDocs(makeDocs(30, firstDocNumber)),
        sleep(7).then(() => database.bulkDocs(makeDocs(30, firstDocNumber + 500))),
      ]);
      await sleep(15);
    }
    await waitForConvergence(database, [db]);
    sync.cancel();
    await sync;

    assert.equal(database.docs.size, 560);
    assert.equal(seqNumber(database.updateSeq), 560, 'a document was written to the server twice');
  },
);

test('a live sync converges after a server outage', { timeout: 60_000 }, async (t) => {
  const { withWasm } = getPouchVariants(9);
  const { couch, database, url } = await setupServer(t, { docs: 50 });
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(url, { live: true, retry: true, back_off_function: () => 20 });
  await waitForConvergence(database, [db]);

  const outage = couch.faults.add({
    when: { path: /./ },
    times: Infinity,
    action: faults.resetBeforeHandling(),
  });
  const pausedWithError = waitForEvent(sync.push, 'paused', Boolean);
  await db.bulkDocs(makeDocs(40, 500));
  database.bulkDocs(makeDocs(40, 700));
  await pausedWithError;
  outage.remove();
  await waitForConvergence(database, [db]);
  sync.cancel();
  await sync;

  assert.deepEqual([database.docs.size, seqNumber(database.updateSeq)], [130, 130]);
});
