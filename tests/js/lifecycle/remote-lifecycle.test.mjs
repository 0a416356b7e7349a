// Tests the lifecycle of a remote PouchDB instance that the app passes to a replication.
//
// On its first use, such an instance sends a setup request that creates the database if it is
// missing. A replication must count as that first use, or a later call could recreate a deleted
// database. A replication must also end when the instance is closed.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

const TEST_OPTIONS = { timeout: 60_000 };

/**
 * Deletes the server's database, and asserts that `remote.info()` does not recreate it.
 *
 * @param {PouchDB.Database} remote
 * @param {string} url
 */
async function assertStaysDeleted(remote, url) {
  await fetch(url, { method: 'DELETE' });
  await remote.info().catch(() => {});
  assert.equal((await fetch(url)).status, 404);
}

for (const version of /** @type {const} */ ([7, 8, 9])) {
  describe(`PouchDB ${version}`, TEST_OPTIONS, () => {
    for (const [variant, PouchDB] of Object.entries(getPouchVariants(version))) {
      for (const pullKind of ['first', 'resumed']) {
        test(`info() does not recreate a database that is deleted during a ${pullKind} live pull (${variant})`, async (t) => {
          const { url } = await setupServer(t, { docs: makeDocs(3) });
          const db = createLocalDb(t, PouchDB);
          if (pullKind === 'resumed') await db.replicate.from(url);
          const remote = new PouchDB(url);

          const pull = db.replicate.from(remote, { live: true });
          pull.on('error', () => {});
          await waitForEvent(pull, 'paused');

          await assertStaysDeleted(remote, url);
          pull.cancel();
        });
      }
    }
  });
}

describe('the setup of a remote instance', TEST_OPTIONS, () => {
  const { withWasm } = getPouchVariants(9);

  /** @param {import('node:test').TestContext} t */
  async function setupDatabases(t) {
    const server = await setupServer(t, { docs: makeDocs(3) });
    return { ...server, db: createLocalDb(t, withWasm), remote: new withWasm(server.url) };
  }

  test('needs no request of its own', async (t) => {
    const { couch, db, remote } = await setupDatabases(t);

    await db.sync(remote);
    await remote.allDocs();

    assert.equal(couch.countRequests(/^GET \/db\/$/), 1);
  });

  test('is complete before the "active" event', async (t) => {
    const { db, remote, url } = await setupDatabases(t);

    const pull = db.replicate.from(remote, { live: true });
    await waitForEvent(pull, 'active');
    pull.cancel();

    await assertStaysDeleted(remote, url);
  });

  test('is completed if the app has wrapped remote.fetch()', async (t) => {
    const { db, remote, url } = await setupDatabases(t);
    const originalFetch = remote.fetch;
    remote.fetch = (path, options) => originalFetch(path, { ...options });

    await db.sync(remote);

    await assertStaysDeleted(remote, url);
  });

  test('does not affect another instance with the same options', async (t) => {
    const { couch, db, remote } = await setupDatabases(t);
    await db.sync(remote);

    const info = await new withWasm(couch.dbUrl('other'), remote.__opts).info();

    assert.equal(info.db_name, 'other');
  });

  test('is not completed by the login page of a proxy', async (t) => {
    const { couch, db } = await setupDatabases(t);
    const remote = new withWasm(couch.dbUrl('other'));
    let isLoggedIn = false;
    couch.faults.add({ when: () => !isLoggedIn, times: Infinity, action: faults.html(200) });
    await assert.rejects(db.replicate.to(remote));
    isLoggedIn = true;
    await db.put({ _id: 'note' });

    const result = await db.replicate.to(remote);

    assert.equal(result.docs_written, 1);
  });
});

for (const [variant, PouchDB] of Object.entries(getPouchVariants(9))) {
  for (const direction of ['to', 'from']) {
    test(`stops replicating ${direction} a closed remote (${variant})`, TEST_OPTIONS, async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      const remote = new PouchDB(url);
      const replication = db.replicate[direction](remote, { live: true });
      const rejection = assert.rejects(replication.then(), /database is closed/);
      await waitForEvent(replication, 'paused');

      await remote.close();
      await db.put({ _id: 'local' });
      database.put({ _id: 'remote' });

      await rejection;
      assert.equal(database.docs.size, 1);
      assert.equal((await db.info()).doc_count, 1);
    });
  }
}

for (const way of /** @type {const} */ (['from', 'to'])) {
  test(
    `replicate.${way}() accepts a late 404 if another call has created the database since`,
    TEST_OPTIONS,
    async (t) => {
      const { withWasm } = getPouchVariants(9);
      const { couch, url } = await setupServer(t);
      await fetch(url, { method: 'DELETE' });
      const notFound = faults.status(404, {
        error: 'not_found',
        reason: 'Database does not exist.',
      });
      const before = (entry, signal) => sleep(1_000).then(() => notFound.before(entry, signal));
      const action = { name: 'late 404', before };
      couch.faults.add({ when: { method: 'GET', path: /^\/db\/?$/ }, action });
      const remote = new withWasm(url);

      const calls = [1, 2].map(() => createLocalDb(t, withWasm).replicate[way](remote));

      for (const { status } of await Promise.all(calls)) assert.equal(status, 'complete');
    },
  );
}
