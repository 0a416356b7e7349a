// Connections that fall silent without being closed, and something in between that keeps answers
// back until they are whole: a live replication notices, and the next change arrives within half a
// minute. In simulated time, with the defaults.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { startFaultProxy } from '../../support/fault-proxy.mjs';
import { waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);

/** @param {import('node:test').TestContext} t @param {any} [remoteOptions] */
async function begin(t, remoteOptions) {
  const stage = await setupServer(t, { docs: 10 });
  const line = await startFaultProxy(stage.url);
  t.after(() => line.stop());
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(new withWasm(line.url, remoteOptions), { live: true, retry: true });
  t.after(() => sync.cancel());
  return { ...stage, line, db, t };
}

/**
 * A change on either side arrives on the other in time.
 * @param {Awaited<ReturnType<typeof begin>>} stage @param {string} id
 */
async function arrives({ db, database, t }, id) {
  const began = performance.now();
  database.bulkDocs([{ _id: `${id}-server` }]);
  await db.put({ _id: `${id}-device` });
  await waitFor(
    t,
    async () =>
      database.docs.has(`${id}-device`) && Boolean(await db.get(`${id}-server`).catch(() => null)),
  );
  assert.ok(performance.now() - began <= 30_000, `after ${performance.now() - began} ms`);
}

test('connections fall silent while nothing happens', { timeout: 30_000 }, async (t) => {
  const stage = await begin(t);
  await arrives(stage, 'first');
  await sleep(60_000);
  stage.line.stallConnections();
  await arrives(stage, 'second');
  assertSameDatabase(takeServerSnapshot(stage.database), await takeSnapshot(stage.db));
});

// Whatever the request, up to it everything works.
for (const [what, phase] of /** @type {[string, RegExp][]} */ ([
  ['the database is asked for', /GET .db.$/],
  ['the checkpoint is read', /GET .*_local/],
  ['changes are read', /_changes(?!.*longpoll)/],
  ['changes are waited for', /longpoll/],
  ['documents are fetched', /_bulk_get/],
  ['revisions are compared', /_revs_diff/],
  ['documents are written', /_bulk_docs/],
  ['a checkpoint is written', /PUT .*_local/],
])) {
  for (const way of /** @type {const} */ (['up', 'down'])) {
    test(
      `connections fall silent when ${what}, on the way ${way}`,
      { timeout: 30_000 },
      async (t) => {
        const stage = await begin(t);
        const { line } = stage;
        let hits = 0;
        line.conditions.responseFault = ({ method, path }) => {
          if (hits > 0 || !phase.test(`${method} ${path}`)) return undefined;
          hits += 1;
          if (way === 'down') return { stallAfterBytes: -1 };
          line.stallConnections();
          return undefined;
        };
        await arrives(stage, 'first');
        await waitFor(t, () => hits > 0);
        await arrives(stage, 'second');
        assertSameDatabase(takeServerSnapshot(stage.database), await takeSnapshot(stage.db));
      },
    );
  }
}

/** @param {string} url @param {any} init */
async function whole(url, init) {
  const { ok, status, headers, ...answer } = await withWasm
    .fetch(url, init)
    .then(async (/** @type {any} */ given) => ({
      ok: given.ok,
      status: given.status,
      headers: given.headers,
      bytes: await given.arrayBuffer(),
    }));
  const text = async () => Buffer.from(answer.bytes).toString();
  return {
    ok,
    status,
    headers,
    text,
    json: async () => JSON.parse(await text()),
    arrayBuffer: async () => answer.bytes,
  };
}

test(
  'connections fall silent behind something that keeps answers back until they are whole',
  { timeout: 30_000 },
  async (t) => {
    const stage = await begin(t, { fetch: whole });
    const { couch, line } = stage;
    await arrives(stage, 'first');
    await sleep(120_000);
    // Found out once, and remembered.
    couch.clearLog();
    await sleep(600_000);
    const asked = couch.findRequests(/_changes/);
    assert.deepEqual(
      asked.filter(({ query }) => query.heartbeat),
      [],
    );
    assert.ok(asked.length <= 31, `${asked.length} requests`);
    line.stallConnections();
    await arrives(stage, 'second');
    assertSameDatabase(takeServerSnapshot(stage.database), await takeSnapshot(stage.db));
  },
);

test(
  'the first page of a feed never comes, with a filter function',
  { timeout: 30_000 },
  async (t) => {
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
  },
);

test(
  'requests that are never answered, through a `fetch` that cannot be ended',
  { timeout: 30_000 },
  async (t) => {
    const { couch, url } = await setupServer(t, { docs: 10 });
    const db = createLocalDb(t, withWasm);
    couch.faults.add({ when: { path: /_changes/ }, times: 5, action: faults.hang() });
    const fetch = (/** @type {string} */ to, /** @type {any} */ { signal: _, ...init }) =>
      withWasm.fetch(to, init);
    const replication = db.replicate.from(new withWasm(url, { fetch }), {
      live: true,
      retry: true,
    });
    t.after(() => replication.cancel());
    await waitFor(t, async () => (await db.info()).doc_count === 10);
  },
);

test(
  'documents that come one by one, and take longer than a silence may last',
  { timeout: 30_000 },
  async (t) => {
    const text = 'x'.repeat(100_000);
    const { couch, database, url } = await setupServer(t, {
      docs: makeDocs(8).map((doc) => ({ ...doc, text })),
    });
    couch.faults.add({
      when: { path: /_bulk_get/ },
      times: Infinity,
      action: faults.status(404, { error: 'not_found', reason: 'missing' }),
    });
    const line = await startFaultProxy(url, { bytesPerSecond: 150_000 });
    t.after(() => line.stop());
    const db = createLocalDb(t, withWasm);
    await db.replicate.from(line.url, { fastSync: { stallTimeout: 1_000 } });
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  },
);
