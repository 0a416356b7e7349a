// Pins the sequential round trips and the requests of ordinary syncs. Also checks that a pull from
// CouchDB never needs more round trips than with the built-in replicator.
//
// In virtual time, code and transfers take no time, so the clock counts the round trips on the
// longest chain of requests. A backoff counts as the round trips that would have fit into it.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { startLink } from '../../../tools/servers/link.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { TEST_LINK_OPTIONS } from '../../support/link.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';
import { describePulls, ROUND_TRIP_MS, setupCouchDB } from './round-trip-fixtures.mjs';

/**
 * What each task costs in Node: the round trips until its last note is stored, the round trips until
 * its last response, and its requests. A new connection takes a round trip.
 *
 * Every app pays for a higher number, so look for another solution before you raise one.
 */
const COSTS = {
  'a first pull of 80 notes': { password: [3, 5, 6], token: [3, 5, 6] },
  // These fill the first page of the feed, so a further request has to confirm its end.
  'a first pull of 1,000 notes': { password: [4, 6, 10], token: [3, 5, 10] },
  'a first pull of 1,000 notes next to a settings document': {
    password: [4, 6, 10],
    token: [3, 5, 10],
  },
  'a first push of 80 notes': { password: [5, 6, 5], token: [4, 5, 5] },
  'a first push of 1,000 notes': { password: [6, 7, 6], token: [5, 6, 6] },
  // The README, docs/troubleshooting.md and docs/existing-app.md compare these two.
  'a first push of 2,000 notes': { password: [7, 8, 7], token: [6, 7, 7] },
  'a first push of 2,000 notes in batches of 25': { password: [84, 86, 178], token: [84, 86, 178] },
  'reopening without news': { password: [0, 3, 5], token: [0, 2, 5] },
  'reopening with 10 new notes': { password: [3, 4, 7], token: [3, 4, 7] },
  'reopening with 500 new notes': { password: [4, 5, 10], token: [4, 5, 10] },
  // The push compares the pulled notes, and only then writes its checkpoint.
  'reopening live with 10 new notes': { password: [3, 5, 10], token: [3, 5, 10] },
  'reopening with a local edit': { password: [4, 5, 7], token: [3, 4, 7] },
  'a live edit': { password: [1, 3, 6], token: [1, 3, 6] },
  // The pulled notes are compared after the edit is stored.
  'the first edit after a pull of 1,000 notes': { password: [5, 7, 13], token: [4, 6, 13] },
  'a copy of 1,000 notes on a server': { password: [7, 9, 15], token: [5, 7, 15] },
};

describePulls('CouchDB', setupCouchDB);

const AUTHORIZATIONS = { password: `Basic ${btoa('anna:secret')}`, token: 'Bearer anna' };

/** Longer than any delay of the plugin, and shorter than the life of an idle connection. */
const SETTLE_MS = 3_000;

/** An app whose server is behind a link with handshakes. */
async function setupApp(t, authorization) {
  const { withWasm: PouchDB } = getPouchVariants(9);
  const { couch, database } = await setupServer(t, { idleTimeout: 10 * SETTLE_MS });
  const options = { ...TEST_LINK_OPTIONS, hasHandshake: true };
  const link = await startLink(
    { port: Number(new URL(couch.url).port) },
    { roundTripMs: ROUND_TRIP_MS },
    options,
  );
  t.after(link.close);
  const open = (name = 'db') =>
    new PouchDB(`http://127.0.0.1:${link.port}/${name}`, { headers: { authorization } });
  const db = createLocalDb(t, PouchDB);

  async function startLiveSync() {
    const sync = db.sync(open(), { live: true, retry: true });
    t.after(() => sync.cancel());
    await sleep(SETTLE_MS);
    return { sync };
  }

  /** Syncs some notes, and waits until the server has closed all connections. */
  async function syncEarlier() {
    database.bulkDocs(makeDocs(20));
    await db.sync(open());
    await db.sync(open());
    await sleep(20 * SETTLE_MS);
  }

  /** Returns the costs from now on, in the format of {@link COSTS}. */
  async function measure(replication, noteCount) {
    const startedAt = performance.now();
    const earlierCount = link.exchanges.length;
    let storedAt = startedAt;
    let storedCount = 0;
    replication.on('change', (info) => {
      storedAt = performance.now();
      storedCount += (info.change ?? info).docs.length;
    });
    await sleep(SETTLE_MS);
    // Small batches take longer.
    while (performance.now() - storedAt < SETTLE_MS / 2) await sleep(SETTLE_MS);
    replication.cancel();
    assert.equal(storedCount, noteCount);
    const exchanges = link.exchanges.slice(earlierCount);
    const toRoundTrips = (time) => Math.round((time - startedAt) / ROUND_TRIP_MS);
    for (const { start, request } of exchanges) t.diagnostic(`${toRoundTrips(start)} ${request}`);
    const endedAt = Math.max(...exchanges.map(({ end }) => end ?? 0));
    return [toRoundTrips(storedAt), toRoundTrips(endedAt), exchanges.length];
  }

  return { couch, database, db, open, startLiveSync, syncEarlier, measure };
}

/** @typedef {(app: Awaited<ReturnType<typeof setupApp>>) => Promise<number[]>} Task */

/** @type {(count: number) => Task} */
const firstPull =
  (count) =>
  ({ database, db, open, measure }) => {
    database.bulkDocs(makeDocs(count));
    return measure(db.replicate.from(open()), count);
  };

/** @type {(count: number, options?: object) => Task} */
const firstPush =
  (count, options) =>
  async ({ db, open, measure }) => {
    await db.bulkDocs(makeDocs(count));
    return measure(db.replicate.to(open(), options), count);
  };

/** @type {(newCount: number, options?: object) => Task} */
const reopening =
  (newCount, options) =>
  async ({ database, db, open, syncEarlier, measure }) => {
    await syncEarlier();
    database.bulkDocs(makeDocs(newCount, 100));
    return measure(db.sync(open(), options), newCount);
  };

/** @type {Record<keyof typeof COSTS, Task>} */
const TASKS = {
  'a first pull of 80 notes': firstPull(80),
  'a first pull of 1,000 notes': firstPull(1_000),
  'a first push of 80 notes': firstPush(80),
  'a first push of 1,000 notes': firstPush(1_000),
  'a first push of 2,000 notes': firstPush(2_000),
  'a first push of 2,000 notes in batches of 25': firstPush(2_000, { batch_size: 25 }),
  'reopening without news': reopening(0),
  'reopening with 10 new notes': reopening(10),
  'reopening with 500 new notes': reopening(500),
  'reopening live with 10 new notes': reopening(10, { live: true, retry: true }),

  async 'a first pull of 1,000 notes next to a settings document'(app) {
    await app.db.put({ _id: 'settings' });
    return firstPull(1_000)(app);
  },

  async 'reopening with a local edit'({ db, open, syncEarlier, measure }) {
    await syncEarlier();
    await db.put({ _id: 'edit' });
    return measure(db.sync(open()), 1);
  },

  async 'a live edit'({ db, syncEarlier, startLiveSync, measure }) {
    await syncEarlier();
    const { sync } = await startLiveSync();
    await db.put({ _id: 'edit' });
    return measure(sync, 1);
  },

  async 'the first edit after a pull of 1,000 notes'({ database, db, open, measure }) {
    database.bulkDocs(makeDocs(1_000));
    const remote = open();
    await db.replicate.from(remote);
    await db.put({ _id: 'edit' });
    return measure(db.sync(remote, { live: true, retry: true }), 1);
  },

  'a copy of 1,000 notes on a server'({ couch, database, open, measure }) {
    database.bulkDocs(makeDocs(1_000));
    couch.db('copy');
    return measure(open().replicate.to(open('copy')), 1_000);
  },
};

for (const [name, task] of Object.entries(TASKS)) {
  for (const [kind, authorization] of Object.entries(AUTHORIZATIONS)) {
    test(`the costs of ${name} with a ${kind} are unchanged`, async (t) => {
      const costs = await task(await setupApp(t, authorization));

      assert.deepEqual(costs, COSTS[name][kind]);
    });
  }
}
