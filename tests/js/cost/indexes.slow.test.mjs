// Tests that a list with an index shows its first rows during a long pull.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { nextEvent } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const DOC_COUNT = 500;
const OPTIONS = { batch_size: 100 };

const { withWasm } = getPouchVariants(9);

async function createIndexedDb(t, PouchDB) {
  const db = createLocalDb(t, PouchDB);
  const map = 'function (doc) { emit(doc.text); }';
  await db.put({ _id: '_design/list', views: { list: { map } } });
  await db.query('list');
  return db;
}

/** The feed starts with 300 deletions. A single write would be ordered by ID. */
async function setupServerWithDeletions(t) {
  const deletions = makeDocs(300, DOC_COUNT).map(({ _id }) => ({ _id, _deleted: true }));
  const server = await setupServer(t, { docs: deletions });
  server.database.bulkDocs(makeDocs(DOC_COUNT));
  return server;
}

for (const version of /** @type {const} */ ([7, 8, 9])) {
  for (const variant of ['withWasm', 'withoutWasm']) {
    test(`PouchDB ${version} ${variant}: a query returns before the second write`, async (t) => {
      const { url } = await setupServer(t, { docs: DOC_COUNT });
      const db = await createIndexedDb(t, getPouchVariants(version)[variant]);

      const pull = db.replicate.from(url, OPTIONS);
      const [{ docs_written: firstCount }] = await nextEvent(pull, 'change');
      const { rows } = await db.query('list');
      const result = await pull;

      assert.equal(rows.length, firstCount);
      assert.equal(result.docs_written, DOC_COUNT);
    });
  }
}

test('a query returns the `first` documents before the next write', async (t) => {
  const { url } = await setupServer(t, { docs: DOC_COUNT });
  const db = await createIndexedDb(t, withWasm);

  const pull = db.replicate.from(url, { ...OPTIONS, fastSync: { first: { limit: 20 } } });
  await nextEvent(pull, 'first');
  await new Promise((resolve) => {
    setTimeout(resolve, 100);
  });
  const { rows } = await db.query('list');
  await pull;

  assert.equal(rows.length, 20);
});

for (const limit of [200, 450]) {
  test(`an index that is queried early catches up with all ${limit} \`first\` documents`, async (t) => {
    const { url } = await setupServer(t, { docs: 2_000, roundTripMs: 50 });
    const db = await createIndexedDb(t, withWasm);
    const feed = db.changes({ live: true, since: 'now' }).once('change', () => db.query('list'));
    t.after(() => feed.cancel());

    const pull = db.replicate.from(url, { fastSync: { first: { limit } } });
    await nextEvent(pull, 'first');
    await sleep(250);
    const { rows } = await db.query('list');
    await pull;

    assert.equal(rows.length, limit);
  });
}

test('the `first` event does not wait for a query that the app makes in it', async (t) => {
  const { url } = await setupServer(t, { docs: 2_000, roundTripMs: 50 });
  const timeFirstEvent = async (db) => {
    const startedAt = performance.now();
    const pull = db.replicate.from(url, { fastSync: { first: { limit: 200 } } });
    await nextEvent(pull, 'first');
    const elapsedMs = performance.now() - startedAt;
    await pull;
    return elapsedMs;
  };
  const withSettings = createLocalDb(t, withWasm);
  await withSettings.put({ _id: 'settings' });

  const withoutIndexMs = await timeFirstEvent(withSettings);
  const withIndexMs = await timeFirstEvent(await createIndexedDb(t, withWasm));

  assert.ok(withIndexMs < withoutIndexMs + 50, `${withIndexMs} ms and ${withoutIndexMs} ms`);
});

test('a pull waits for a second index that is queried after the first', async (t) => {
  const { url } = await setupServer(t, { docs: DOC_COUNT });
  const db = await createIndexedDb(t, withWasm);
  await db.put({
    _id: '_design/ids',
    views: { ids: { map: 'function (doc) { emit(doc._id); }' } },
  });
  await db.query('ids');

  const pull = db.replicate.from(url, OPTIONS);
  const [{ docs_written: firstCount }] = await nextEvent(pull, 'change');
  await db.query('ids');
  await sleep(50);
  const { rows } = await db.query('list');
  await pull;

  assert.equal(rows.length, firstCount);
});

test('the first batch of a long pull is small, even if the feed arrives at once', async (t) => {
  const { url } = await setupServer(t, { docs: 1_500 });
  const db = await createIndexedDb(t, withWasm);

  const pull = db.replicate.from(url);
  await sleep(100);

  assert.ok(pull.fastSync.stats.docsWritten <= 101);
  assert.equal((await pull).docs_written, 1_500);
});

test('a delayed query returns early, even if the feed starts with deletions', async (t) => {
  const { url } = await setupServerWithDeletions(t);
  const db = await createIndexedDb(t, withWasm);

  const pull = db.replicate.from(url, OPTIONS);
  await nextEvent(pull, 'change');
  await new Promise((resolve) => {
    setTimeout(resolve, 500);
  });
  const { rows } = await db.query('list');
  await pull;

  assert.ok(rows.length > 0 && rows.length < DOC_COUNT, `${rows.length} rows`);
});

test('nothing is prefetched until more than deletions are written', async (t) => {
  const { couch, url } = await setupServerWithDeletions(t);
  const db = await createIndexedDb(t, withWasm);

  const pull = db.replicate.from(url, OPTIONS);
  const change = await waitForEvent(pull, 'change', ({ docs }) => docs.some(({ text }) => text));
  await new Promise((resolve) => {
    setTimeout(resolve, 100);
  });
  const requested = couch.log.flatMap(({ bodyJSON }) => bodyJSON?.docs ?? []);
  await pull;

  assert.equal(requested.length, change.docs_written);
});

for (const [description, onChange] of Object.entries({
  'is not queried': () => {},
  'never catches up': (db, view) => db.emit('indexing', { view }),
})) {
  test(`a pull completes if an index ${description}`, async (t) => {
    const { url } = await setupServer(t, { docs: DOC_COUNT });
    const db = await createIndexedDb(t, withWasm);
    const [[{ view }]] = await Promise.all([nextEvent(db, 'indexing'), db.query('list')]);

    const result = await db.replicate.from(url, OPTIONS).on('change', () => onChange(db, view));

    assert.equal(result.docs_written, DOC_COUNT);
    assert.equal(db.listenerCount('indexing'), 0);
  });
}

test('a pull that is cancelled while it waits for an index writes nothing more', async (t) => {
  const { url } = await setupServer(t, { docs: DOC_COUNT });
  const db = await createIndexedDb(t, withWasm);
  const pull = db.replicate.from(url, OPTIONS);
  await nextEvent(pull, 'change');
  const before = await db.info();

  pull.cancel();
  await pull;

  assert.deepEqual(await db.info(), before);
  assert.equal(db.listenerCount('indexing'), 0);
});

test('a pull does not wait for a query if there is no index', async (t) => {
  const { url } = await setupServer(t, { docs: DOC_COUNT });
  const db = createLocalDb(t, withWasm);
  const events = [];
  db.on('newListener', (event) => events.push(event));

  await db.replicate.from(url, OPTIONS);

  assert.ok(!events.includes('indexing'));
});
