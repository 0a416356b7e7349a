// Regression tests for real-world conditions in which documents were not replicated, were missing
// from `change` events, or took far too much time or traffic.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { recordEvents, waitForEvent, waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../../tools/servers/fake-couchdb/faults.mjs').Action} Action */
/** @typedef {import('../../../tools/servers/fake-couchdb/request-log.mjs').LogEntry} LogEntry */

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 60_000 };
/** Server contents for tests that need `_revs_diff`, which the plugin skips for an empty target. */
const NON_EMPTY_SERVER = { docs: [{ _id: 'existing' }] };
/** Maps each direction to its method of `db.replicate`. */
const REPLICATE_METHODS = { pull: 'from', push: 'to' };

/**
 * Creates a fault action that delays a request by a time that depends on the request.
 *
 * @param {(request: LogEntry) => number} getDelayMs
 * @returns {Action}
 */
function delayBy(getDelayMs) {
  return {
    name: 'delay',
    before: (request) =>
      new Promise((resolve) => {
        setTimeout(resolve, getDelayMs(request));
      }),
  };
}

// Pushes

test('pushes to a server that needs 30 ms per document in _revs_diff', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, NON_EMPTY_SERVER);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(3_000));
  couch.faults.add({
    when: { path: /_revs_diff/ },
    times: Infinity,
    action: delayBy(({ bodyJSON }) => 30 * Object.keys(bodyJSON).length),
  });

  const startedAt = performance.now();
  await db.replicate.to(url);
  const elapsedMs = performance.now() - startedAt;

  assert.equal(database.docs.size, 3_001);
  assert.ok(elapsedMs < 240_000, `took ${elapsedMs} ms`);
});

test('pushes long IDs through a gateway with a 128 KiB request limit', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, NON_EMPTY_SERVER);
  couch.faults.add({
    when: ({ bytesIn }) => bytesIn > 128 * 1024,
    times: Infinity,
    action: faults.html(413),
  });
  const db = createLocalDb(t, withWasm);
  const idPrefix = 'a-long-name-'.repeat(9);
  await db.bulkDocs(makeDocs(2_000).map(({ _id }) => ({ _id: `${idPrefix}${_id}` })));

  await db.replicate.to(url);

  assert.equal(database.docs.size, 2_001);
});

for (const { description, badDoc, rejectedText, action } of [
  {
    description: 'whose ID contains a lone surrogate',
    badDoc: { _id: 'note-00025\ud83c' },
    rejectedText: '\ud83c',
    action: faults.status(400, { error: 'bad_request', reason: 'invalid UTF-8 JSON' }),
  },
  {
    description: 'that a firewall blocks as SQL injection',
    badDoc: { _id: 'note-00025x', text: 'DROP TABLE notes' },
    rejectedText: 'DROP TABLE',
    action: faults.html(403),
  },
]) {
  test(`reports a document ${description}, and pushes those before it`, TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t, NON_EMPTY_SERVER);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs([...makeDocs(50), badDoc]);
    couch.faults.add({ when: faults.requestContains(rejectedText), times: Infinity, action });

    await assert.rejects(db.replicate.to(url), { id: badDoc._id });

    assert.equal(database.docs.size, 51);
  });
}

test('rarely resends multi-byte text through a proxy with a 1 MiB limit', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  couch.faults.add({
    when: ({ bytesIn }) => bytesIn > 2 ** 20,
    times: Infinity,
    action: faults.html(413),
  });
  // Each of these characters takes three bytes in UTF-8.
  const docs = makeDocs(600).map((doc) => ({ ...doc, text: '東京都の天気'.repeat(500) }));
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(docs);

  await db.replicate.to(url);

  assert.equal(database.docs.size, 600);
  const sentBytes = couch.findRequests(/_bulk_docs/).reduce((sum, { bytesIn }) => sum + bytesIn, 0);
  const docBytes = Buffer.byteLength(JSON.stringify(docs));
  assert.ok(sentBytes < 1.1 * docBytes, `sent ${sentBytes} bytes`);
});

test('pushes a 600 kB document at 10 kB per second', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'long', text: 'x'.repeat(600_000) });
  couch.faults.add({
    when: { path: /_bulk_docs/ },
    times: Infinity,
    action: delayBy(({ bytesIn }) => bytesIn / 10),
  });

  const startedAt = performance.now();
  await db.replicate.to(url);
  const elapsedMs = performance.now() - startedAt;

  assert.equal(database.docs.size, 1);
  assert.ok(elapsedMs < 120_000, `took ${elapsedMs} ms`);
});

test('pushes the latest revision if `revs_limit` prunes the queued one', TIMEOUT, async (t) => {
  const { database, couch, url } = await setupServer(t, NON_EMPTY_SERVER);
  const db = createLocalDb(t, withWasm, { revs_limit: 3, auto_compaction: true });
  const editDoc = async () => {
    const doc = await db.get('edited').catch(() => ({ _id: 'edited' }));
    await db.put({ ...doc, value: Math.random() });
  };
  await editDoc();

  // Edit the document after the changes feed has reported it, but before the push reads it.
  const diffDelay = couch.faults.add({ when: { path: /_revs_diff/ }, action: faults.delay(300) });
  const push = db.replicate.to(url, { live: true });
  await waitFor(t, () => diffDelay.hits > 0);
  for (let edit = 0; edit < 10; edit += 1) await editDoc();

  await waitFor(t, async () => database.get('edited')?._rev === (await db.get('edited'))._rev);
  push.cancel();
  assert.equal((await push).status, 'cancelled');
});

// Live replications without the `retry` option

for (const [response, action] of Object.entries({
  'an empty object': faults.status(200, {}),
  'a body without `last_seq`': faults.status(200, { results: [] }),
  'a redirect': faults.status(302, '', { Location: '/' }),
})) {
  test(`continues a live pull if _changes returns ${response} once`, TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 1 });
    const db = createLocalDb(t, withWasm);
    const pull = db.replicate.from(url, { live: true });
    await waitForEvent(pull, 'paused');

    const fault = couch.faults.add({ when: { path: /_changes/ }, action });
    database.bulkDocs(makeDocs(1, 1));
    await waitFor(t, () => fault.hits > 0);
    database.bulkDocs(makeDocs(1, 2));

    await waitFor(t, async () => (await db.info()).doc_count === 3);
    pull.cancel();
    assert.equal((await pull).status, 'cancelled');
  });
}

for (const { cause, action, code } of [
  {
    cause: 'the server becomes unreachable',
    action: faults.resetBeforeHandling(),
    code: 'fast_sync_network',
  },
  {
    cause: 'the session expires',
    action: faults.status(401, {
      error: 'unauthorized',
      reason: 'You are not authorized to access this db.',
    }),
    code: 'fast_sync_status',
  },
]) {
  for (const [direction, method] of Object.entries(REPLICATE_METHODS)) {
    test(`fails a live ${direction} with ${code} if ${cause}`, TIMEOUT, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 1 });
      const db = createLocalDb(t, withWasm);
      const replication = db.replicate[method](url, { live: true });
      await waitForEvent(replication, 'paused');

      couch.faults.add({ when: { path: /./ }, times: Infinity, action });
      // A change in the source makes the replication send a request.
      if (direction === 'pull') database.bulkDocs(makeDocs(1, 1));
      else await db.put({ _id: 'new' });

      await assert.rejects(replication, { code });
    });
  }
}

// Pulls

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(
    `${variant}: emits every document if checkpoints fail during slow writes`,
    TIMEOUT,
    async (t) => {
      const { couch, url } = await setupServer(t, { docs: 1_000 });
      const db = createLocalDb(t, PouchDB);
      await db.info();
      const originalBulkDocs = db._bulkDocs;
      db._bulkDocs = function (...args) {
        setTimeout(() => originalBulkDocs.apply(this, args), 150);
      };
      couch.faults.add({
        when: { method: 'PUT', path: /_local/ },
        times: 3,
        action: faults.status(503),
      });

      const pull = db.replicate.from(url, {
        retry: true,
        back_off_function: () => 50,
        batch_size: 50,
      });
      const { docs: emittedDocs, result } = await recordEvents(pull).ended;

      assert.deepEqual([result?.status, new Set(emittedDocs).size], ['complete', 1_000]);
    },
  );

  test(
    `${variant}: pulls a revision that a restarting replica lacks for 3 seconds`,
    TIMEOUT,
    async (t) => {
      const { couch, url } = await setupServer(t, { docs: 20 });
      const db = createLocalDb(t, PouchDB);
      const fault = couch.faults.add({
        when: { path: /_bulk_get/ },
        times: Infinity,
        action: faults.reportMissing(['note-00005']),
      });
      setTimeout(() => fault.remove(), 3_000);

      await db.replicate.from(url, { retry: true });

      assert.equal((await db.info()).doc_count, 20);
    },
  );

  test(
    `${variant}: fails instead of hanging if a full disk blocks checkpoint writes`,
    TIMEOUT,
    async (t) => {
      const { url } = await setupServer(t, { docs: 3_000 });
      const db = createLocalDb(t, PouchDB);
      await db.info();
      const originalBulkDocs = db._bulkDocs;
      const originalPutLocal = db._putLocal;
      let writeCount = 0;
      const isDiskFull = () => writeCount >= 2;
      db._bulkDocs = function (...args) {
        writeCount += 1;
        if (!isDiskFull()) {
          originalBulkDocs.apply(this, args);
          return;
        }
        const callback = args.at(-1);
        const name = 'QuotaExceededError';
        callback(Object.assign(new Error(name), { name, status: 500 }));
      };
      // The `idb` adapter never calls back after the browser has aborted a transaction.
      const lostCheckpoints = [];
      db._putLocal = function (doc, ...args) {
        if (!isDiskFull()) originalPutLocal.call(this, doc, ...args);
        else if ('last_seq' in doc) lostCheckpoints.push(doc);
      };
      const assertPullFails = () =>
        assert.rejects(db.replicate.from(url, { batch_size: 500 }), {
          code: 'fast_sync_storage_full',
        });

      const startedAt = performance.now();
      await assertPullFails();
      assert.deepEqual(lostCheckpoints, [], 'the next pull would wait for them');
      await assertPullFails();
      // The unfinished writes of the second pull must not block the third.
      await assertPullFails();
      const elapsedMs = performance.now() - startedAt;

      assert.ok(elapsedMs < 120_000, `took ${elapsedMs} ms`);
      assert.equal(writeCount, 4, 'each pull ends at its first failed write');
    },
  );

  test(`${variant}: uses little traffic to retry an unreadable document`, TIMEOUT, async (t) => {
    const bytes = await measureFailedAttempts(t, PouchDB);

    const builtinBytes = await measureFailedAttempts(t, builtin);
    assert.ok(bytes <= 2 * builtinBytes, `${bytes}, not ${builtinBytes} bytes`);
  });
}

/** Returns the bytes that five later attempts download while the first document is unreadable. */
async function measureFailedAttempts(t, PouchDB) {
  const { couch, database, url } = await setupServer(t, { docs: 2_000, roundTripMs: 50 });
  database.isShardBusy = (id) => id === 'note-00000';
  const pull = createLocalDb(t, PouchDB).replicate.from(url, { live: true, retry: true });
  const awaitFailures = async (count) => {
    for (let each = 0; each < count; each += 1) await waitForEvent(pull, 'requestError');
  };
  await awaitFailures(2);
  couch.clearLog();
  await awaitFailures(5);
  pull.cancel();
  return couch.log.reduce((sum, { bytesOut }) => sum + bytesOut, 0);
}

// Both directions

/**
 * Matches the requests that read or write `note-00005` or `note-00006`.
 *
 * @param {LogEntry} request
 */
function transfersHangingDoc(request) {
  const transfersDocs = /_bulk|note/.test(request.url);
  return (
    transfersDocs && ['note-00005', 'note-00006'].some((id) => faults.requestContains(id)(request))
  );
}

for (const batchSize of [1, 100]) {
  for (const [direction, method] of Object.entries(REPLICATE_METHODS)) {
    test(
      `a ${direction} with batch size ${batchSize} waits at two documents whose requests hang`,
      TIMEOUT,
      async (t) => {
        const isPull = direction === 'pull';
        const { couch, database, url } = await setupServer(t, { docs: isPull ? 30 : 0 });
        const db = createLocalDb(t, withWasm);
        if (!isPull) await db.bulkDocs(makeDocs(30));
        const countTargetDocs = async () =>
          isPull ? (await db.info()).doc_count : database.docs.size;
        const fault = couch.faults.add({
          when: transfersHangingDoc,
          times: Infinity,
          action: faults.hang(),
        });

        const startedAt = performance.now();
        const replication = db.replicate[method](url, {
          live: true,
          retry: true,
          batch_size: batchSize,
        });
        await waitFor(t, async () => (await countTargetDocs()) >= 5);
        const elapsedMs = performance.now() - startedAt;

        assert.ok(elapsedMs < 1_800_000, `took ${elapsedMs} ms`);
        const error = await waitForEvent(replication, 'requestError', ({ id }) => id !== undefined);
        assert.deepEqual([error.id, await countTargetDocs()], ['note-00005', 5]);
        fault.remove();
        await waitFor(t, async () => (await countTargetDocs()) === 30);
        replication.cancel();
        await replication;
      },
    );
  }
}
