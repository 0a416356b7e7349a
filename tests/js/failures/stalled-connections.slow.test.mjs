// Tests connections that stay open but stop transferring data. With the default options, a live
// sync must detect the stall and deliver the next change within 30 seconds (of virtual time), even
// if responses are buffered so that heartbeats do not arrive.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { startFaultProxy } from '../../support/fault-proxy.mjs';
import { setupLink } from '../../support/link.mjs';
import { waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { nextEvent } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 30_000 };
/** Longest virtual time that a change may take to reach the other database. */
const MAX_SYNC_DELAY_MS = 30_000;

/**
 * Starts a server, and a live sync that connects to it through a fault proxy.
 *
 * @param {import('node:test').TestContext} t
 * @param {object} [remoteOptions] - Options for the remote PouchDB instance.
 */
async function startSyncThroughProxy(t, remoteOptions) {
  const { couch, database, url } = await setupServer(t, { docs: 10 });
  const proxy = await startFaultProxy(url);
  t.after(() => proxy.stop());
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(new withWasm(proxy.url, remoteOptions), { live: true, retry: true });
  t.after(() => sync.cancel());
  return { couch, database, proxy, db };
}

/**
 * Creates a document in each database, and asserts that both reach the other one in time.
 *
 * @param {import('node:test').TestContext} t
 * @param {PouchDB.Database} db
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @param {string} idPrefix
 */
async function assertSyncsInTime(t, db, database, idPrefix) {
  const serverDocId = `${idPrefix}-server`;
  const localDocId = `${idPrefix}-local`;
  const isPushed = () => database.docs.has(localDocId);
  const isPulled = async () => Boolean(await db.get(serverDocId).catch(() => null));

  const startedAt = performance.now();
  database.bulkDocs([{ _id: serverDocId }]);
  await db.put({ _id: localDocId });
  await waitFor(t, () => isPushed() && isPulled());
  const elapsedMs = performance.now() - startedAt;

  assert.ok(elapsedMs <= MAX_SYNC_DELAY_MS, `took ${elapsedMs} ms`);
}

/**
 * A `fetch` that resolves only after the whole body has arrived, as if behind a buffering proxy.
 *
 * @param {string} url
 * @param {RequestInit} init
 */
async function bufferingFetch(url, init) {
  const response = await withWasm.fetch(url, init);
  const body = await response.arrayBuffer();
  const text = async () => Buffer.from(body).toString();
  return {
    ok: response.ok,
    status: response.status,
    headers: response.headers,
    text,
    json: async () => JSON.parse(await text()),
    arrayBuffer: async () => body,
  };
}

test('recovers if the connections stall while the sync is idle', TIMEOUT, async (t) => {
  const { database, proxy, db } = await startSyncThroughProxy(t);
  await assertSyncsInTime(t, db, database, 'first');
  await sleep(60_000);

  proxy.stallConnections();

  await assertSyncsInTime(t, db, database, 'second');
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

/** Patterns for the "METHOD /path" of the request that each step of a sync sends. */
const SYNC_STEPS = {
  'reading the database info': /GET .db.$/,
  'reading a checkpoint': /GET .*_local/,
  'reading changes': /_changes(?!.*longpoll)/,
  'long polling for changes': /longpoll/,
  'fetching documents': /_bulk_get/,
  'comparing revisions': /_revs_diff/,
  'writing documents': /_bulk_docs/,
  'writing a checkpoint': /PUT .*_local/,
};

for (const [step, requestPattern] of Object.entries(SYNC_STEPS)) {
  for (const stalledPart of ['request', 'response']) {
    test(`recovers if the ${stalledPart} stalls while ${step}`, TIMEOUT, async (t) => {
      const { database, proxy, db } = await startSyncThroughProxy(t);
      // Everything works until the first matching request.
      let hasStalled = false;
      proxy.conditions.responseFault = ({ method, path }) => {
        if (hasStalled || !requestPattern.test(`${method} ${path}`)) return undefined;
        hasStalled = true;
        if (stalledPart === 'response') return { isStalled: true };
        proxy.stallConnections();
        return undefined;
      };

      await assertSyncsInTime(t, db, database, 'first');
      await waitFor(t, () => hasStalled);
      await assertSyncsInTime(t, db, database, 'second');

      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    });
  }
}

test('recovers if the connections stall and responses are buffered', TIMEOUT, async (t) => {
  const { couch, database, proxy, db } = await startSyncThroughProxy(t, { fetch: bufferingFetch });
  await assertSyncsInTime(t, db, database, 'first');
  await sleep(120_000);

  // By now, the plugin has detected the buffering, and no longer requests heartbeats.
  couch.clearLog();
  await sleep(600_000);
  const changesRequests = couch.findRequests(/_changes/);
  const heartbeatRequests = changesRequests.filter(({ query }) => query.heartbeat);
  assert.deepEqual(heartbeatRequests, []);
  assert.ok(changesRequests.length <= 31, `${changesRequests.length} requests in ten minutes`);

  proxy.stallConnections();
  await assertSyncsInTime(t, db, database, 'second');
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('recovers if the first _changes request of a filtered pull hangs', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 10 });
  couch.faults.add({ when: { path: /_changes/ }, times: 1, action: faults.hang() });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url, {
    retry: true,
    back_off_function: () => 10,
    filter: () => true,
    fastSync: { stallTimeout: 1_000 },
  });

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test(
  'recovers from hanging requests if a custom fetch ignores the abort signal',
  TIMEOUT,
  async (t) => {
    const { couch, url } = await setupServer(t, { docs: 10 });
    const db = createLocalDb(t, withWasm);
    couch.faults.add({ when: { path: /_changes/ }, times: 5, action: faults.hang() });
    const fetch = (requestUrl, { signal: _signal, ...init }) => withWasm.fetch(requestUrl, init);

    const replication = db.replicate.from(new withWasm(url, { fetch }), {
      live: true,
      retry: true,
    });
    t.after(() => replication.cancel());

    await waitFor(t, async () => (await db.info()).doc_count === 10);
  },
);

test('does not treat slow per-document downloads as stalled', TIMEOUT, async (t) => {
  const text = 'x'.repeat(100_000);
  const { couch, database, url } = await setupServer(t, {
    docs: makeDocs(8).map((doc) => ({ ...doc, text })),
  });
  // Without `_bulk_get`, the plugin fetches documents individually.
  couch.faults.add({
    when: { path: /_bulk_get/ },
    times: Infinity,
    action: faults.status(404, { error: 'not_found', reason: 'missing' }),
  });
  // At this rate, the downloads take several times as long as `stallTimeout`.
  const proxy = await startFaultProxy(url, { bytesPerSecond: 150_000 });
  t.after(() => proxy.stop());
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(proxy.url, { fastSync: { stallTimeout: 1_000 } });

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('a checkpoint may wait behind uploads for longer than the timeout', TIMEOUT, async (t) => {
  const { couch, database } = await setupServer(t);
  let upload;
  async function gateway(request, response) {
    if (request.url.includes('_bulk_docs')) upload = nextEvent(response, 'close');
    else await upload;
    couch.serve(request, response);
  }
  const { origin } = await setupLink(t, gateway, { roundTripMs: 70, upBytesPerSecond: 30_000 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs([...makeDocs(100), makeFileDoc('photo-1', 1e6), makeFileDoc('photo-2', 1e6)]);

  await db.replicate.to(`${origin}/db`);

  assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
});
