// Tests that a pull starts without the engine, and that the engine can take over at any moment.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import transformPouch from 'transform-pouch';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, loadFreshPlugin, loadFreshPouchDB } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const ENGINE = new WebAssembly.Module(
  new Uint8Array(readFileSync(new URL('../../../dist/engine.wasm', import.meta.url))),
);
const BULK_GET = { path: /_bulk_get/ };
const ATTACHMENTS = { 'a.bin': { content_type: 'application/octet-stream', data: 'aGVsbG8=' } };

/**
 * Starts a server, and installs a copy of the plugin whose engine loads late.
 *
 * @param {import('node:test').TestContext} t
 * @param {number | object[]} docs
 * @param {number} loadsAtRequest The engine loads when the `_bulk_get` with this number arrives.
 */
async function setupLateEngine(t, docs, loadsAtRequest) {
  const server = await setupServer(t, { docs });
  server.couch.roundTripMs = 50;
  const compiled = new Promise((resolve) => {
    const action = { name: 'load the engine', before: async () => resolve(ENGINE) };
    server.couch.faults.add({ when: BULK_GET, after: loadsAtRequest - 1, action });
  });
  t.mock.method(WebAssembly, 'compile', () => compiled);
  const PouchDB = loadFreshPouchDB().plugin(loadFreshPlugin()).plugin(transformPouch);
  const db = createLocalDb(t, PouchDB);
  const assertPulled = async () =>
    assertSameDatabase(takeServerSnapshot(server.database), await takeSnapshot(db));
  return { ...server, db, remote: new PouchDB(server.url), assertPulled };
}

/** Returns the number of revisions in each request for documents without their attachments. */
function listRequestSizes(couch) {
  const requests = couch.findRequests(/_bulk_get/).filter(({ query }) => !query.attachments);
  return requests.map(({ bodyJSON }) => bodyJSON.docs.length);
}

test('a pull completes if the engine never loads, and starts with a small request', async (t) => {
  const { couch, db, remote, assertPulled } = await setupLateEngine(t, 300, Infinity);

  await db.replicate.from(remote);

  assert.deepEqual(
    listRequestSizes(couch).sort((a, b) => a - b),
    [50, 250],
  );
  await assertPulled();
});

for (const options of [{}, { batch_size: 70 }, { fastSync: { concurrency: 1 } }]) {
  for (const requestNumber of [1, 3]) {
    test(`the engine takes over at request ${requestNumber} without repeating any, with ${JSON.stringify(options)}`, async (t) => {
      const docs = makeDocs(900).map((doc, index) =>
        index % 20 === 0 ? { ...doc, _attachments: ATTACHMENTS } : doc,
      );
      const { couch, db, remote, assertPulled } = await setupLateEngine(t, docs, requestNumber);
      const writtenIds = [];

      await db.replicate
        .from(remote, options)
        .on('change', (info) => writtenIds.push(...info.docs.map(({ _id }) => _id)));

      assert.deepEqual(
        writtenIds,
        docs.map(({ _id }) => _id),
      );
      assert.equal(
        listRequestSizes(couch).reduce((sum, size) => sum + size),
        docs.length,
      );
      assert.ok(couch.log.some(({ headers }) => headers.accept === 'multipart/mixed'));
      await assertPulled();
    });
  }
}

test('each document passes a wrapper once, whichever fetcher it comes from', async (t) => {
  const { db, remote } = await setupLateEngine(t, 1_200, 1);
  remote.transform({ outgoing: (doc) => ({ ...doc, passes: (doc.passes ?? 0) + 1 }) });

  await db.replicate.from(remote);

  const { rows } = await db.allDocs({ include_docs: true });
  assert.deepEqual(
    rows.map(({ doc }) => doc.passes),
    Array(1_200).fill(1),
  );
});

test('the engine requests the rest of a response that is cut off after it took over', async (t) => {
  const docs = makeDocs(150).map((doc) => ({ ...doc, text: 'x'.repeat(20_000) }));
  const { db, remote, assertPulled } = await setupLateEngine(t, docs, 1);

  await db.replicate.from(remote, { fastSync: { maxBufferBytes: 1_100_000 } });

  await assertPulled();
});

test('the engine cuts off a slow response, and keeps its documents', async (t) => {
  const { couch, db, url, assertPulled } = await setupLateEngine(t, 100, 1);

  /** Delivers documents at 2 kB per second. */
  async function fetchSlowly(resource, init) {
    const response = await fetch(resource, init);
    if (!resource.includes('_bulk_get')) return response;
    const bytes = Array.from(new Uint8Array(await response.arrayBuffer()));
    const body = new ReadableStream({
      async pull(controller) {
        await sleep(500);
        controller.enqueue(new Uint8Array(bytes.splice(0, 1_000)));
        if (bytes.length === 0) controller.close();
      },
    });
    return new Response(body, response);
  }
  await db.replicate.from(url, { fetch: fetchSlowly });

  const [firstSize, secondSize] = listRequestSizes(couch);
  assert.ok(secondSize < firstSize, `requests for ${firstSize} and ${secondSize} documents`);
  await assertPulled();
});

test('a revision that is missing from an adopted request is retried', async (t) => {
  const { couch, db, remote, assertPulled } = await setupLateEngine(t, 400, 1);
  const when = faults.requestContains('note-00399');
  const fault = couch.faults.add({ when, times: 2, action: faults.reportMissing(['note-00399']) });

  await db.replicate.from(remote);

  assert.equal(fault.hits, 2);
  await assertPulled();
});

test('the failure of an adopted request fails the pull, and the next one completes', async (t) => {
  const { couch, db, remote, assertPulled } = await setupLateEngine(t, 400, 1);
  const action = faults.status(429, undefined, { 'retry-after': '1' });
  couch.faults.add({ when: faults.requestContains('note-00399'), times: Infinity, action });

  await assert.rejects(db.replicate.from(remote), { status: 429 });
  couch.faults.clear();
  await db.replicate.from(remote);

  await assertPulled();
});
