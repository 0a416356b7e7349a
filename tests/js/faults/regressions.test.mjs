// Scenes from the field in which documents did not arrive, were not told of, or cost far too much.
// A pull is played with the engine and without.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { recordEvents, waitForEvent, waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const ways = /** @type {[string, any][]} */ ([
  ['the engine', withWasm],
  ['without the engine', withoutWasm],
]);
const limit = { timeout: 60_000 };
const again = { retry: true, back_off_function: () => 50 };

/** What is sent takes its time. @param {(entry: any) => number} ms */
const slow = (ms) => ({
  name: 'slow',
  before: (/** @type {any} */ entry) =>
    new Promise((resolve) => {
      setTimeout(resolve, ms(entry));
    }),
});

// Uploads

test('a server that needs 30 ms for each revision it compares', limit, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: [{ _id: 'there' }] });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(3_000));
  couch.faults.add({
    when: { path: /_revs_diff/ },
    times: Infinity,
    action: slow(({ bodyJSON }) => 30 * Object.keys(bodyJSON).length),
  });
  const startedAt = performance.now();
  await db.replicate.to(url);
  assert.equal(database.docs.size, 3_001);
  const elapsedMs = performance.now() - startedAt;
  assert.ok(elapsedMs < 240_000, `after ${elapsedMs} ms`);
});

test('long ids, and a gateway that takes 128 kB', limit, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: [{ _id: 'there' }] });
  couch.faults.add({
    when: ({ bytesIn }) => bytesIn > 131_072,
    times: Infinity,
    action: faults.html(413),
  });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(
    makeDocs(2_000).map(({ _id }) => ({ _id: `${'a-long-name-'.repeat(9)}${_id}` })),
  );
  await db.replicate.to(url);
  assert.equal(database.docs.size, 2_001);
});

for (const [what, document, text, action] of /** @type {[string, any, string, any][]} */ ([
  [
    'an id that is no valid text',
    { _id: 'note-00025\ud83c' },
    '\ud83c',
    faults.status(400, { error: 'bad_request', reason: 'invalid UTF-8 JSON' }),
  ],
  [
    'a note that a firewall takes for an attack',
    { _id: 'note-00025x', text: 'DROP TABLE notes' },
    'DROP TABLE',
    faults.html(403),
  ],
])) {
  test(`${what}: the others arrive, and it is named`, limit, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: [{ _id: 'there' }] });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs([...makeDocs(50), document]);
    couch.faults.add({ when: faults.containing(text), times: Infinity, action });
    await assert.rejects(db.replicate.to(url), /note-00025/);
    assert.equal(database.docs.size, 51);
  });
}

test(
  'three bytes a character, and a proxy that takes 1 MB: hardly anything is sent twice',
  limit,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    couch.faults.add({
      when: ({ bytesIn }) => bytesIn > 2 ** 20,
      times: Infinity,
      action: faults.html(413),
    });
    const docs = makeDocs(600).map((note) => ({ ...note, text: '東京都の天気'.repeat(500) }));
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(docs);
    await db.replicate.to(url);
    assert.equal(database.docs.size, 600);
    const sent = couch.findRequests(/_bulk_docs/).reduce((sum, { bytesIn }) => sum + bytesIn, 0);
    assert.ok(sent < 1.1 * Buffer.byteLength(JSON.stringify(docs)), `${sent} bytes`);
  },
);

test('one document of 600 kB on a line that carries 10 kB a second', limit, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'long', text: 'x'.repeat(600_000) });
  couch.faults.add({
    when: { path: /_bulk_docs/ },
    times: Infinity,
    action: slow(({ bytesIn }) => bytesIn / 10),
  });
  const startedAt = performance.now();
  await db.replicate.to(url);
  assert.equal(database.docs.size, 1);
  const elapsedMs = performance.now() - startedAt;
  assert.ok(elapsedMs < 120_000, `after ${elapsedMs} ms`);
});

test('edits that are stemmed away before they are sent', limit, async (t) => {
  const { database, couch, url } = await setupServer(t, { docs: [{ _id: 'there' }] });
  const db = createLocalDb(t, withWasm, { revs_limit: 3, auto_compaction: true });
  const edit = async () =>
    db.put({ ...(await db.get('edited').catch(() => ({ _id: 'edited' }))), at: Math.random() });
  await edit();
  // After the feed named it, and before it is read.
  const comparing = couch.faults.add({ when: { path: /_revs_diff/ }, action: faults.delay(300) });
  const push = db.replicate.to(url, { live: true });
  await waitFor(t, () => comparing.hits > 0);
  for (let at = 0; at < 10; at += 1) await edit();
  await waitFor(t, async () => database.get('edited')?._rev === (await db.get('edited'))._rev);
  push.cancel();
  assert.equal((await push).status, 'cancelled');
});

// Live, and without `retry`

for (const [what, action] of /** @type {[string, any][]} */ ([
  ['an empty object', faults.status(200, {})],
  ['no `last_seq`', faults.status(200, { results: [] })],
  ['a redirect', faults.status(302, '', { Location: '/' })],
])) {
  test(`${what}, once, where changes are waited for`, limit, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 1 });
    const db = createLocalDb(t, withWasm);
    const pull = db.replicate.from(url, { live: true });
    await waitForEvent(pull, 'paused');
    const odd = couch.faults.add({ when: { path: /_changes/ }, action });
    database.bulkDocs(makeDocs(1, 1));
    await waitFor(t, () => odd.hits > 0);
    database.bulkDocs(makeDocs(1, 2));
    await waitFor(t, async () => (await db.info()).doc_count === 3);
    pull.cancel();
    assert.equal((await pull).status, 'cancelled');
  });
}

for (const [what, action, code] of /** @type {[string, any, string][]} */ ([
  ['loses its server', faults.resetBeforeHandling(), 'fast_sync_network'],
  [
    'outlives its session',
    faults.status(401, {
      error: 'unauthorized',
      reason: 'You are not authorized to access this db.',
    }),
    'fast_sync_status',
  ],
])) {
  for (const direction of /** @type {const} */ (['from', 'to'])) {
    test(
      `a live replication ${direction} a server that ${what}: the error has a code`,
      limit,
      async (t) => {
        const { couch, database, url } = await setupServer(t, { docs: 1 });
        const db = createLocalDb(t, withWasm);
        const replication = db.replicate[direction](url, { live: true });
        await waitForEvent(replication, 'paused');
        couch.faults.add({ when: { path: /./ }, times: Infinity, action });
        if (direction === 'from') database.bulkDocs(makeDocs(1, 1));
        else await db.put({ _id: 'new' });
        await assert.rejects(replication, { code });
      },
    );
  }
}

// Pulls

for (const [how, PouchDB] of ways) {
  test(
    `checkpoints fail while a slow disk writes: every document is told, ${how}`,
    limit,
    async (t) => {
      const { couch, url } = await setupServer(t, { docs: 1_000 });
      const db = createLocalDb(t, PouchDB);
      await db.info();
      const { _bulkDocs: write } = db;
      db._bulkDocs = function (/** @type {any[]} */ ...args) {
        setTimeout(() => write.apply(this, args), 150);
      };
      couch.faults.add({
        when: { method: 'PUT', path: /_local/ },
        times: 3,
        action: faults.status(503),
      });
      const { docs, result } = await recordEvents(
        db.replicate.from(url, { ...again, batch_size: 50 }),
      ).ended;
      assert.deepEqual([result?.status, new Set(docs).size], ['complete', 1_000]);
    },
  );

  test(`a replica that restarts says "missing" for three seconds, ${how}`, limit, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 20 });
    const db = createLocalDb(t, PouchDB);
    const restarting = couch.faults.add({
      when: { path: /_bulk_get/ },
      times: Infinity,
      action: faults.reportMissing(['note-00005']),
    });
    setTimeout(restarting.remove, 3_000);
    const { docs_written: written } = await db.replicate.from(url);
    assert.equal(written, 20);
  });

  test(
    `a full disk on which a write has no answer: it ends, and so does the next one, ${how}`,
    limit,
    async (t) => {
      const { url } = await setupServer(t, { docs: 3_000 });
      const db = createLocalDb(t, PouchDB);
      await db.info();
      const { _bulkDocs: write, _putLocal: save } = db;
      let writes = 0;
      db._bulkDocs = function (/** @type {any[]} */ ...args) {
        writes += 1;
        if (writes < 2) write.apply(this, args);
        else
          args.at(-1)(
            Object.assign(new Error('QuotaExceededError'), {
              name: 'QuotaExceededError',
              status: 500,
            }),
          );
      };
      // As `idb` after the browser aborted a transaction.
      db._putLocal = function (/** @type {any[]} */ ...args) {
        if (writes < 2) save.apply(this, args);
      };
      const startedAt = performance.now();
      for (let turn = 0; turn < 2; turn += 1) {
        await assert.rejects(db.replicate.from(url, { batch_size: 500 }), {
          code: 'fast_sync_storage_full',
        });
      }
      const elapsedMs = performance.now() - startedAt;
      assert.ok(elapsedMs < 120_000, `after ${elapsedMs} ms`);
    },
  );

  test(`a document that can never be read costs little, ${how}`, limit, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 2_000 });
    database.isShardBusy = (id) => id === 'note-00000';
    const db = createLocalDb(t, PouchDB);
    const pull = db.replicate.from(url, { live: true, retry: true });
    let attempts = 0;
    pull.on('requestError', () => {
      attempts += 1;
    });
    await waitFor(t, () => attempts === 2);
    couch.clearLog();
    await waitFor(t, () => attempts === 7);
    const bytes = couch.log.reduce((sum, { bytesOut }) => sum + bytesOut, 0);
    assert.ok(bytes < 5 * 10_000, `${bytes} bytes for 5 attempts`);
    assert.equal((await db.info()).doc_count, 1_999);
    pull.cancel();
    await pull;
  });
}

for (const batch of [1, 100]) {
  for (const [how, PouchDB] of ways) {
    for (const direction of /** @type {const} */ (['from', 'to'])) {
      test(
        `two documents that the server never answers, ${direction}, ${batch} at a time, ${how}`,
        limit,
        async (t) => {
          const pulls = direction === 'from';
          const { couch, database, url } = await setupServer(t, { docs: pulls ? 30 : 0 });
          const db = createLocalDb(t, PouchDB);
          if (!pulls) await db.bulkDocs(makeDocs(30));
          const when = (/** @type {any} */ entry) =>
            /_bulk|note/.test(entry.url) &&
            ['note-00005', 'note-00006'].some((id) => faults.containing(id)(entry));
          couch.faults.add({ when, times: Infinity, action: faults.hang() });
          const startedAt = performance.now();
          const replication = db.replicate[direction](url, {
            live: true,
            retry: true,
            batch_size: batch,
          });
          await waitFor(
            t,
            async () => (pulls ? (await db.info()).doc_count : database.docs.size) === 28,
          );
          const elapsedMs = performance.now() - startedAt;
          assert.ok(elapsedMs < 1_800_000, `after ${elapsedMs} ms`);
          replication.cancel();
          await replication;
        },
      );
    }
  }
}
