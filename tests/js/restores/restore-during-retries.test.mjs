// Tests a source that is restored while a pull retries a request. The restored server reuses its
// sequences, so a checkpoint from the feed that was read before would skip new documents for good.
// The built-in replicator avoids that by stopping at the failure.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { backUpDatabase } from '../../support/backup.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 120_000 };
const DOWNLOAD = { path: /_bulk_get/ };
const CHECKPOINT_WRITE = { method: 'PUT', path: /_local/ };
const UNAVAILABLE = { status: 503, headers: {}, body: { error: 'unavailable' } };

/** Returns a logger for the plugin, and a function that counts the restarts that it has seen. */
function watchRestarts() {
  const warnings = [];
  return {
    logger: { debug() {}, warn: (message) => warnings.push(message) },
    countRestarts: () => warnings.filter((message) => message.includes('Restarting')).length,
  };
}

/**
 * Takes a backup, adds ten documents, and restores the backup at the next matching request. The
 * server then gets 15 other documents, so that its sequence does not reveal the restore.
 *
 * @param {any} response - The response to that request, or `null` to handle it as usual.
 */
function restoreAt({ couch, database }, fault, response = UNAVAILABLE) {
  const restore = backUpDatabase(database);
  const seqsAtBackup = [...database.seqs];
  database.bulkDocs(makeDocs(10, 100));
  const before = () => {
    restore();
    database.seqs = seqsAtBackup;
    database.bulkDocs(makeDocs(15, 200));
    return response ?? undefined;
  };
  return couch.faults.add({ ...fault, action: { name: 'restore', before } });
}

async function listMissing(db, database) {
  const { rows } = await db.allDocs();
  return [...database.docs.keys()].filter((id) => !rows.some((row) => row.id === id));
}

const CASES = {
  'a download': { fault: { when: DOWNLOAD } },
  'a download that finds nothing': { fault: { when: DOWNLOAD }, response: null },
  'a download with only a local checkpoint': {
    fault: { when: DOWNLOAD },
    options: { checkpoint: 'target' },
  },
  'a download after a backup that has the checkpoint': {
    fault: { when: DOWNLOAD },
    hasPulledBefore: true,
  },
  'the first checkpoint': { fault: { when: CHECKPOINT_WRITE } },
  'a later checkpoint': { fault: { when: CHECKPOINT_WRITE }, hasPulledBefore: true },
  'a throttled checkpoint': {
    fault: { when: CHECKPOINT_WRITE },
    response: { status: 429, headers: {}, body: { error: 'too_many_requests' } },
  },
  'a checkpoint that gets a maintenance page': {
    fault: { when: CHECKPOINT_WRITE },
    response: { status: 200, headers: { 'content-type': 'text/html' }, body: '<html></html>' },
  },
};

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  // On the plain route, a failed request ends the attempt, as with the built-in replicator.
  const retry = PouchDB === withoutWasm;

  for (const [name, { fault, options, hasPulledBefore, response }] of Object.entries(CASES)) {
    test(`${variant}: skips nothing after a restore during ${name}`, TIMEOUT, async (t) => {
      const server = await setupServer(t, { docs: 2 });
      const db = createLocalDb(t, PouchDB);
      if (hasPulledBefore) await db.replicate.from(server.url, options);
      const restore = restoreAt(server, fault, response);

      await db.replicate.from(server.url, { ...options, retry });
      // As in PouchDB, a pull completes without the source's checkpoint after a 4xx status.
      if (response?.status === 429) await db.replicate.from(server.url, options);

      assert.equal(restore.hits, 1);
      assert.deepEqual(await listMissing(db, server.database), []);
    });
  }

  test(`${variant}: skips nothing after a restore during a live pull`, TIMEOUT, async (t) => {
    const server = await setupServer(t, { docs: 2 });
    const db = createLocalDb(t, PouchDB);
    const pull = db.replicate.from(server.url, { live: true, retry });
    await waitForEvent(pull, 'paused');

    restoreAt(server, { when: DOWNLOAD });
    await sleep(30_000);

    assert.deepEqual(await listMissing(db, server.database), []);
    pull.cancel();
  });

  test(`${variant}: a cancelled pull does not store a doubtful position`, TIMEOUT, async (t) => {
    const server = await setupServer(t, { docs: 2 });
    const db = createLocalDb(t, PouchDB);
    restoreAt(server, { when: DOWNLOAD, after: 3 });
    const pull = db.replicate.from(server.url, {
      retry,
      batch_size: 3,
      fastSync: { concurrency: 1 },
    });
    pull.on('checkpoint', ({ checkpoint }) => {
      if (parseInt(checkpoint, 10) >= 9) pull.cancel();
    });
    await pull;

    await db.replicate.from(server.url);

    assert.deepEqual(await listMissing(db, server.database), []);
  });
}

test('downloads each document once if every third request for them fails', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 1_000 });
  let downloadCount = 0;
  const failure = couch.faults.add({
    when: ({ path }) => path.endsWith('_bulk_get') && ++downloadCount % 3 === 0,
    times: Infinity,
    action: faults.html(502),
  });
  const db = createLocalDb(t, withWasm);

  const result = await db.replicate.from(url, { batch_size: 20 });

  assert.equal(result.docs_written, 1_000);
  assert.deepEqual(await listMissing(db, database), []);
  const requestedCount = couch
    .findRequests(/_bulk_get/)
    .flatMap(({ bodyJSON }) => bodyJSON.docs).length;
  assert.ok(requestedCount <= 1_000 + failure.hits * 20, `${requestedCount} were requested`);
});

test('an outage of an idle live pull causes no restart', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 2 });
  const db = createLocalDb(t, withWasm);
  const { logger, countRestarts } = watchRestarts();
  const pull = db.replicate.from(url, { live: true, retry: true, fastSync: { logger } });
  await waitForEvent(pull, 'paused');
  await sleep(5_000);
  couch.goOffline();
  await couch.goOnline();
  await sleep(5_000);

  database.put({ _id: 'after' });
  await sleep(5_000);

  assert.deepEqual(await listMissing(db, database), []);
  assert.equal(countRestarts(), 0);
  pull.cancel();
});

test('a read-only pull skips nothing if a restore ends a long outage', TIMEOUT, async (t) => {
  const server = await setupServer(t, { docs: 2 });
  const { couch, database, url } = server;
  const db = createLocalDb(t, withWasm);
  const forbidden = faults.status(403, { error: 'forbidden', reason: 'read-only' });
  couch.faults.add({ when: CHECKPOINT_WRITE, times: Infinity, action: forbidden });
  await db.replicate.from(url);
  const outage = couch.faults.add({
    when: { path: /_bulk_get|note-/ },
    times: Infinity,
    action: faults.html(502),
  });
  restoreAt(server, { when: DOWNLOAD }, null);

  const pull = db.replicate.from(url, { retry: true });
  await waitForEvent(pull, 'requestError');
  await waitForEvent(pull, 'active');
  outage.remove();
  await pull;

  assert.deepEqual(await listMissing(db, database), []);
});

test('ends after two restarts on a busy source that lacks one revision', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 400, roundTripMs: 100 });
  const action = faults.reportMissing(['note-00005']);
  couch.faults.add({ when: DOWNLOAD, times: Infinity, action });
  let writeCount = 0;
  const timer = setInterval(() => database.put({ _id: `busy-${writeCount++}` }), 250);
  t.after(() => clearInterval(timer));
  const { logger, countRestarts } = watchRestarts();

  const pull = createLocalDb(t, withWasm).replicate.from(url, { fastSync: { logger } });

  await assert.rejects(pull.then(), /note-00005/);
  assert.equal(countRestarts(), 2);
});

test('a server without _bulk_get causes no restart', TIMEOUT, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 20 });
  couch.faults.add({ when: DOWNLOAD, times: Infinity, action: faults.status(404) });
  const { logger, countRestarts } = watchRestarts();

  await createLocalDb(t, withWasm).replicate.from(url, { fastSync: { logger } });

  assert.equal(countRestarts(), 0);
});
