// Connections that fall silent without being closed, and something in between that keeps answers
// back until they are whole: a live replication notices, and the next change arrives within half a
// minute. In simulated time, with the defaults.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { pouchesOnce } from '../../support/parity.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { startLine } from '../../support/fault-proxy.mjs';
import { waitFor } from '../../support/record-events.mjs';
import { local } from '../../support/pouchdb.mjs';
import { notes, scene } from '../../support/fixtures.mjs';
import { compare, serverSnapshot, snapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { fast } = pouchesOnce(9);

/** @param {import('node:test').TestContext} t @param {any} [remoteOptions] */
async function begin(t, remoteOptions) {
  const stage = await scene(t, { docs: 10 });
  const line = await startLine(stage.url);
  t.after(() => line.stop());
  const db = local(t, fast);
  const sync = db.sync(new fast(line.url, remoteOptions), { live: true, retry: true });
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
  stage.line.silence();
  await arrives(stage, 'second');
  compare(serverSnapshot(stage.database), await snapshot(stage.db));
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
        line.conditions.fate = ({ method, path }) => {
          if (hits > 0 || !phase.test(`${method} ${path}`)) return undefined;
          hits += 1;
          if (way === 'down') return { silentAfter: -1 };
          line.silence();
          return undefined;
        };
        await arrives(stage, 'first');
        await waitFor(t, () => hits > 0);
        await arrives(stage, 'second');
        compare(serverSnapshot(stage.database), await snapshot(stage.db));
      },
    );
  }
}

/** @param {string} url @param {any} init */
async function whole(url, init) {
  const { ok, status, headers, ...answer } = await fast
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
    const asked = couch.matching(/_changes/);
    assert.deepEqual(
      asked.filter(({ query }) => query.heartbeat),
      [],
    );
    assert.ok(asked.length <= 31, `${asked.length} requests`);
    line.silence();
    await arrives(stage, 'second');
    compare(serverSnapshot(stage.database), await snapshot(stage.db));
  },
);

test(
  'the first page of a feed never comes, with a filter function',
  { timeout: 30_000 },
  async (t) => {
    const { couch, database, url } = await scene(t, { docs: 10 });
    couch.faults.add({ when: { path: /_changes/ }, times: 1, action: faults.hang() });
    const db = local(t, fast);
    await db.replicate.from(url, {
      retry: true,
      back_off_function: () => 10,
      filter: () => true,
      fastSync: { stallTimeout: 1_000 },
    });
    compare(serverSnapshot(database), await snapshot(db));
  },
);

test(
  'requests that are never answered, through a `fetch` that cannot be ended',
  { timeout: 30_000 },
  async (t) => {
    const { couch, url } = await scene(t, { docs: 10 });
    const db = local(t, fast);
    couch.faults.add({ when: { path: /_changes/ }, times: 5, action: faults.hang() });
    const fetch = (/** @type {string} */ to, /** @type {any} */ { signal: _, ...init }) =>
      fast.fetch(to, init);
    const replication = db.replicate.from(new fast(url, { fetch }), { live: true, retry: true });
    t.after(() => replication.cancel());
    await waitFor(t, async () => (await db.info()).doc_count === 10);
  },
);

test(
  'documents that come one by one, and take longer than a silence may last',
  { timeout: 30_000 },
  async (t) => {
    const text = 'x'.repeat(100_000);
    const { couch, database, url } = await scene(t, {
      docs: notes(8).map((doc) => ({ ...doc, text })),
    });
    couch.faults.add({
      when: { path: /_bulk_get/ },
      times: Infinity,
      action: faults.status(404, { error: 'not_found', reason: 'missing' }),
    });
    const line = await startLine(url, { bytesPerSecond: 150_000 });
    t.after(() => line.stop());
    const db = local(t, fast);
    await db.replicate.from(line.url, { fastSync: { stallTimeout: 1_000 } });
    compare(serverSnapshot(database), await snapshot(db));
  },
);
