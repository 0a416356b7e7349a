// Tests cancellation at every stage of a replication. The promise must settle as it does with the
// built-in replicator, no request may stay open or be sent later, and Node must be able to exit.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { setTimeout as sleep } from 'node:timers/promises';
import { test } from 'node:test';
import { testParity, getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { recordEvents, waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';
import { matchRequest, waitForRequest } from '../../support/replication.mjs';
import { trackWait } from '../../support/pending-waits.mjs';
import { waitWhile } from '../../support/waiting.mjs';

const { withWasm } = getPouchVariants(9);

/** How long to wait for stray requests after a replication has ended. */
const GRACE_PERIOD_MS = 200;

/**
 * Asserts that all requests end and that no new ones arrive. Checkpoint requests may still arrive,
 * because a cancelled replication saves its position.
 *
 * @param {import('../../support/replication.mjs').FakeCouchDB} couch
 */
async function assertServerIdle(couch) {
  await sleep(GRACE_PERIOD_MS);
  const openRequests = couch.log
    .filter(({ end }) => end === null)
    .map(({ method, url }) => `${method} ${url}`);
  assert.deepEqual(openRequests, [], 'no request is still open');

  const countNonCheckpointRequests = () =>
    couch.log.filter(({ url }) => !/_local/.test(url)).length;
  const countBefore = countNonCheckpointRequests();
  await sleep(GRACE_PERIOD_MS);
  assert.equal(countNonCheckpointRequests(), countBefore, 'no further request is sent');
}

/** The requests that a pull waits for. Each `pattern` is tested against `METHOD /path?query`. */
const PULL_STAGES = [
  { name: 'the database info', pattern: /^GET \/db\/$/ },
  { name: 'the server info', pattern: /^GET \/$/ },
  { name: 'the checkpoint', pattern: /^GET .*_local/ },
  { name: 'the changes feed', pattern: /_changes/ },
  { name: 'the second page of the changes feed', pattern: /_changes.*since=[1-9]/, docs: 1100 },
  { name: 'documents', pattern: /_bulk_get/ },
  {
    name: 'an attachment',
    pattern: /note-00000|attachments=true/,
    docs: [{ _id: 'note-00000', _attachments: { a: { content_type: 'image/png', data: 'AAAA' } } }],
  },
  { name: 'a long poll', pattern: /feed=longpoll/, options: { live: true } },
];

for (const { name, pattern, docs = 30, options } of PULL_STAGES) {
  test(`cancels a pull that is waiting for ${name}`, { timeout: 20_000 }, async (t) => {
    const { couch, url } = await setupServer(t, { docs });
    const db = createLocalDb(t, withWasm);
    // A long poll stays open without an injected fault.
    if (!options?.live) {
      couch.faults.add({ when: matchRequest(pattern), times: Infinity, action: faults.hang() });
    }
    const replication = db.replicate.from(url, options);
    const recording = recordEvents(replication);
    await waitForRequest(couch, pattern);

    replication.cancel();
    await recording.ended;

    assert.equal(recording.result?.status, 'cancelled', String(recording.error));
    await assertServerIdle(couch);
  });
}

test('finishes an in-flight checkpoint write after cancel(), like the built-in replicator', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 30 });
  couch.faults.add({
    when: { method: 'PUT', path: /_local/ },
    times: Infinity,
    action: faults.delay(300),
  });
  const replication = createLocalDb(t, withWasm).replicate.from(url);
  const recording = recordEvents(replication);
  await waitForRequest(couch, /^PUT .*_local/);

  replication.cancel();
  await recording.ended;

  assert.equal(recording.result?.status, 'cancelled', String(recording.error));
  await assertServerIdle(couch);
  assert.equal(database.localDocs.size, 1);
});

test('cancels without an error if documents are written and a checkpoint read still hangs', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 30 });
  couch.faults.add({
    when: { method: 'GET', path: /_local/ },
    times: Infinity,
    action: faults.hang(),
  });
  const replication = createLocalDb(t, withWasm).replicate.from(url);
  const recording = recordEvents(replication);

  replication.on('change', () => setTimeout(() => replication.cancel(), 20));
  await recording.ended;

  assert.equal(recording.result?.status, 'cancelled', String(recording.error));
  assert.equal(recording.result?.docs_written, 30);
  await assertServerIdle(couch);
});

test('cancels before the WebAssembly engine has loaded', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 10 });
  const db = createLocalDb(t, withWasm);

  const replication = db.replicate.from(url);
  replication.cancel();

  assert.equal((await replication).status, 'cancelled');
  await assertServerIdle(couch);
  assert.equal((await db.info()).doc_count, 0);
});

test('cancels during a write to the local database', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 300 });
  const db = createLocalDb(t, withWasm);
  const originalBulkDocs = db.bulkDocs;
  const writeStarted = new Promise((resolve) => {
    db.bulkDocs = async (...args) => {
      resolve(undefined);
      await sleep(50);
      return originalBulkDocs.apply(db, args);
    };
  });
  const replication = db.replicate.from(url, { batch_size: 50 });
  await trackWait('the first local write', () => writeStarted);

  replication.cancel();

  assert.equal((await replication).status, 'cancelled');
  await assertServerIdle(couch);

  // The next pull fetches the documents that were not written.
  db.bulkDocs = originalBulkDocs;
  await db.replicate.from(url);
  assert.equal((await db.info()).doc_count, 300);
});

test('cancels during backoff', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 10 });
  couch.faults.add({ when: { path: /./ }, times: Infinity, action: faults.status(500) });
  const replication = createLocalDb(t, withWasm).replicate.from(url, {
    live: true,
    retry: true,
    back_off_function: () => 50,
  });
  await waitForEvent(replication, 'paused');

  replication.cancel();

  assert.equal((await replication).status, 'cancelled');
  await sleep(100);
  await assertServerIdle(couch);
});

for (const eventName of ['active', 'change', 'paused']) {
  testParity(
    `cancels a pull from its first "${eventName}" event`,
    async ({ db, url, couch, usesPlugin }) => {
      const replication = db.replicate.from(url, { batch_size: 10 });
      replication.once(eventName, () => replication.cancel());
      const result = await replication;
      if (usesPlugin) await assertServerIdle(couch);
      return { status: result.status, docsWritten: result.docs_written };
    },
    {
      docs: 40,
      check({ status }) {
        assert.equal(status, 'cancelled');
      },
    },
  );
}

test('sync.cancel() stops both directions', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 40 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(5, 700));
  const sync = db.sync(url, { live: true, retry: true });
  await waitForEvent(sync, 'paused');

  sync.cancel();
  await sync;

  await assertServerIdle(couch);
});

for (const side of ['source', 'target']) {
  test(`stops a pull if its ${side} is destroyed`, { timeout: 20_000 }, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 300 });
    const db = createLocalDb(t, withWasm);
    const remote = new withWasm(url);
    couch.faults.add({ when: { path: /_bulk_get/ }, times: 1, after: 1, action: faults.hang() });
    const recording = recordEvents(db.replicate.from(remote, { batch_size: 20 }));
    await waitForRequest(couch, /_bulk_get/);

    await (side === 'source' ? remote : db).destroy();
    await recording.ended;

    assert.ok(
      recording.result?.status === 'cancelled' || recording.error,
      'the pull is cancelled or fails',
    );
    await assertServerIdle(couch);
  });
}

/**
 * Replications to run in a child process, with the status that each must print. A request that
 * matches `cancelAt` hangs and triggers `cancel()`. A request that matches `failAt` fails.
 */
const EXIT_SCENARIOS = [
  { name: 'a completed pull', direction: 'from', status: 'complete' },
  { name: 'a completed push', direction: 'to', status: 'complete' },
  { name: 'a cancelled live pull', direction: 'from', status: 'cancelled', mode: 'live' },
  { name: 'a cancelled live sync', direction: 'sync', status: 'cancelled', mode: 'live' },
  { name: 'a cancelled download', direction: 'from', status: 'cancelled', cancelAt: /_bulk_get/ },
  { name: 'a cancelled upload', direction: 'to', status: 'cancelled', cancelAt: /_bulk_docs/ },
  { name: 'a failed pull', direction: 'from', status: 'error', failAt: /_changes/ },
];

for (const { name, direction, status, mode = 'once', cancelAt, failAt } of EXIT_SCENARIOS) {
  test(`lets the Node process exit after ${name}`, { timeout: 60_000 }, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 30 });
    const script = fileURLToPath(
      new URL('../../support/subprocess/replicate-and-exit.mjs', import.meta.url),
    );
    const execution = promisify(execFile)(process.execPath, [script, direction, url, mode], {
      signal: t.signal,
    });
    if (cancelAt) {
      couch.faults.add({
        when: { path: cancelAt },
        action: {
          name: 'cancel and hang',
          before(request, signal) {
            // The child process cancels its replication when its input ends.
            execution.child.stdin.end();
            return faults.hang().before(request, signal);
          },
        },
      });
    }
    if (failAt) {
      couch.faults.add({ when: { path: failAt }, times: Infinity, action: faults.html(200) });
    }

    const { stdout } = await execution;

    assert.equal(stdout.trim(), status);
  });
}

test('cancel() still works after removeAllListeners()', async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const replication = db.replicate.to(url, { live: true, retry: true });
  await db.put({ _id: 'before' });
  await waitWhile(() => database.docs.size === 0, 10);

  replication.removeAllListeners();
  replication.cancel();
  await db.put({ _id: 'after' });
  await sleep(300);

  assert.deepEqual([...database.docs.keys()], ['before']);
});
