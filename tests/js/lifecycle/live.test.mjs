// Tests live replication and the `retry` option: later changes in both directions, server outages,
// and `back_off_function`.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { testParity, getPouchVariants, summarizeError } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { recordEvents, waitForEvent, waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';
import { waitForDocCount } from '../../support/replication.mjs';

testParity(
  'a live sync replicates new documents and edits in both directions',
  async ({ t, db, url, database }) => {
    const locallyEditedId = 'note-00000';
    const remotelyEditedId = 'note-00001';
    const waitUntilBothHave = (docCount) =>
      waitFor(
        t,
        async () => database.docs.size >= docCount && (await db.info()).doc_count >= docCount,
      );
    await db.bulkDocs(makeDocs(5, 300));
    const sync = db.sync(url, { live: true, retry: true });
    const pull = recordEvents(sync.pull);
    const push = recordEvents(sync.push);
    await waitUntilBothHave(25);

    database.bulkDocs(makeDocs(3, 400));
    await db.bulkDocs(makeDocs(3, 500));
    await waitUntilBothHave(31);

    await db.put({ ...(await db.get(locallyEditedId)), edited: true });
    await waitFor(t, () => database.leaves(locallyEditedId)[0].doc.edited === true);
    database.put({ ...database.get(remotelyEditedId), edited: true });
    await waitFor(t, async () => (await db.get(remotelyEditedId)).edited === true);

    sync.cancel();
    await Promise.all([pull.ended, push.ended]);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    const pulledIds = new Set(pull.docs.map((idAndRev) => idAndRev.split(' ')[0]));
    pulledIds.delete(locallyEditedId);
    return { statuses: [pull.result.status, push.result.status], pulledIds: [...pulledIds].sort() };
  },
  {
    docs: 20,
    check({ statuses }) {
      assert.deepEqual(statuses, ['cancelled', 'cancelled']);
    },
  },
);

testParity(
  'a live pull receives documents that are written in bursts',
  async ({ t, db, url, database }) => {
    const replication = db.replicate.from(url, { live: true, batch_size: 5 });
    const recording = recordEvents(replication);
    await waitForDocCount(t, db, 10);

    for (let burst = 1; burst <= 4; burst += 1) {
      database.bulkDocs(makeDocs(13, burst * 100));
      if (burst % 2 === 0) await waitForDocCount(t, db, 10 + burst * 13);
    }
    await waitForDocCount(t, db, 62);

    replication.cancel();
    await recording.ended;
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    return recording.docs.sort();
  },
  {
    docs: 10,
    check(docs) {
      assert.equal(docs.length, 62);
    },
  },
);

testParity(
  'a change that a filter function rejects does not emit "paused" again',
  async ({ t, db, url }) => {
    await db.bulkDocs(makeDocs(2));
    const replication = db.replicate.to(url, {
      live: true,
      filter: (doc) => doc._id !== 'filtered-out',
    });
    /** @type {string[]} */
    const events = [];
    for (const name of ['active', 'paused']) replication.on(name, () => events.push(name));
    await waitFor(t, () => events.length === 2);

    await db.put({ _id: 'filtered-out' });
    await sleep(50);
    await db.bulkDocs(makeDocs(1, 100));
    await waitFor(t, () => events.length >= 4);

    replication.cancel();
    return events;
  },
  {
    check(events) {
      assert.deepEqual(events, ['active', 'paused', 'active', 'paused']);
    },
  },
);

testParity(
  'a live pull backs off during an outage and then resumes',
  async ({ t, db, url, couch, database }) => {
    /** @type {number[]} */
    const backoffArguments = [];
    const replication = db.replicate.from(url, {
      live: true,
      retry: true,
      back_off_function(previousDelayMs) {
        backoffArguments.push(previousDelayMs);
        return 20;
      },
    });
    const recording = recordEvents(replication);
    await waitForDocCount(t, db, 10);

    // Exempt the database info request, because the built-in replicator does not report its errors.
    const outage = couch.faults.add({
      when: (request) => request.url !== '/db/',
      times: Infinity,
      action: faults.resetBeforeHandling(),
    });
    const becameActive = waitForEvent(replication, 'active');
    // This write completes the open long poll. The requests after it fail.
    database.bulkDocs(makeDocs(5, 100));
    await waitFor(
      t,
      () => recording.events.includes('paused with error') && backoffArguments.length >= 2,
    );
    outage.remove();
    await becameActive;
    await waitForDocCount(t, db, 15);

    replication.cancel();
    await recording.ended;
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    return {
      // The number of retries depends on timing, so compare only the first two.
      backoffArguments: backoffArguments.slice(0, 2),
      pausedWithError: recording.events.includes('paused with error'),
      docs: recording.docs.sort(),
      status: recording.result.status,
    };
  },
  {
    docs: 10,
    check({ docs, pausedWithError }) {
      assert.deepEqual([docs.length, pausedWithError], [15, true]);
    },
  },
);

testParity(
  'a live pull retries if the server is unavailable at the start',
  async ({ t, db, url, couch, database }) => {
    const outage = couch.faults.add({
      when: { path: /./ },
      times: Infinity,
      action: faults.status(503),
    });
    const replication = db.replicate.from(url, {
      live: true,
      retry: true,
      back_off_function: () => 20,
    });
    const recording = recordEvents(replication);
    await waitForEvent(replication, 'paused');

    outage.remove();
    await waitForDocCount(t, db, 10);

    replication.cancel();
    await recording.ended;
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    return { firstEvents: recording.events.slice(0, 2), docs: recording.docs.sort() };
  },
  { docs: 10 },
);

testParity(
  'a live pull without `retry` ends with the first error',
  async ({ db, url, couch }) => {
    couch.faults.add({
      when: { path: /_changes/ },
      times: Infinity,
      action: faults.status(500, { error: 'e', reason: 'r' }),
    });
    const { events, error } = await recordEvents(db.replicate.from(url, { live: true })).ended;
    return { events, error: summarizeError(error) };
  },
  {
    docs: 10,
    check({ error }) {
      assert.equal(error.status, 500);
    },
  },
);

test('a live pull that fails midway fetches the remaining documents on retry', async (t) => {
  const { withWasm } = getPouchVariants(9);
  const { couch, database, url } = await setupServer(t, { docs: 700 });
  const db = createLocalDb(t, withWasm);
  // The first request succeeds, but returns at most 500 documents. All later requests fail,
  // including the per-document GETs that the plugin falls back to.
  const fault = couch.faults.add({
    when: { path: /_bulk_get|open_revs/ },
    after: 1,
    times: Infinity,
    action: faults.status(500),
  });
  const replication = db.replicate.from(url, {
    live: true,
    retry: true,
    batch_size: 100,
    back_off_function: () => 30,
  });
  const recording = recordEvents(replication);
  await waitForEvent(replication, 'paused', (error) => Boolean(error));

  fault.remove();
  await waitForDocCount(t, db, 700);
  replication.cancel();
  await recording.ended;

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.equal(new Set(recording.docs).size, 700);
});

for (const heartbeat of [true, 'true']) {
  test(`an idle live sync with \`heartbeat: ${JSON.stringify(heartbeat)}\` sends no request`, async (t) => {
    for (const [variant, PouchDB] of Object.entries(getPouchVariants(9))) {
      const { couch, database, url } = await setupServer(t, { docs: 10 });
      const db = createLocalDb(t, PouchDB);
      const sync = db.sync(url, { live: true, retry: true, heartbeat });
      t.after(() => sync.cancel());
      await waitForDocCount(t, db, 10);
      await sleep(5_000);
      couch.clearLog();

      await sleep(300_000);

      assert.equal(couch.countRequests(), 0, variant);
      database.bulkDocs(makeDocs(1, 50));
      await waitForDocCount(t, db, 11);
    }
  });
}

test('a live pull needs no more requests per change than the built-in replicator', async (t) => {
  const requestCounts = {};
  for (const [variant, PouchDB] of Object.entries(getPouchVariants(9))) {
    const { couch, database, url } = await setupServer(t, { docs: 10 });
    const db = createLocalDb(t, PouchDB);
    const replication = db.replicate.from(url, { live: true, batch_size: 100 });
    await waitForEvent(replication, 'paused');
    couch.clearLog();

    for (let index = 0; index < 5; index += 1) {
      const paused = waitForEvent(replication, 'paused');
      database.bulkDocs(makeDocs(1, 50 + index));
      await paused;
    }
    replication.cancel();
    await replication;
    requestCounts[variant] = couch.countRequests();
  }

  assert.ok(
    requestCounts.withWasm <= requestCounts.builtin,
    `request counts: ${JSON.stringify(requestCounts)}`,
  );
});
