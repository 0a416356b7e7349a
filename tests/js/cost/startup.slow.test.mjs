// Tests how many sequential round trips a nearly up-to-date client needs, because they determine
// the sync time on a high-latency connection.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { loadFreshPlugin, loadFreshPouchDB, createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';
import { reopenLocalDb } from '../../support/replication.mjs';

const { withWasm } = getPouchVariants(9);

/** Simulates another process: the CommonJS build shares no in-memory state with `withWasm`. */
const OtherProcessPouchDB = loadFreshPouchDB().plugin(loadFreshPlugin());

/** If no request arrives for this long, the client is assumed to be waiting for responses. */
const CLIENT_IDLE_MS = 150;

/**
 * Makes the server delay all responses until the client is idle, and then send them together. Each
 * such group of requests is one round trip.
 *
 * @param {import('../../support/replication.mjs').FakeCouchDB} couch
 * @returns {string[][]} An array that receives the requests of each round trip.
 */
function recordRoundTrips(couch) {
  /** @type {string[][]} */
  const roundTrips = [];
  /** @type {{ requestLine: string, respond: () => void }[]} */
  const delayedRequests = [];
  /** @type {NodeJS.Timeout | undefined} */
  let idleTimer;

  function sendResponses() {
    const requests = delayedRequests.splice(0);
    roundTrips.push(requests.map(({ requestLine }) => requestLine));
    for (const { respond } of requests) respond();
  }

  /**
   * @param {{ method: string, url: string }} request
   * @returns {Promise<void>}
   */
  function delayRequest({ method, url }) {
    return new Promise((resolve) => {
      delayedRequests.push({ requestLine: `${method} ${url}`, respond: resolve });
      clearTimeout(idleTimer);
      idleTimer = setTimeout(sendResponses, CLIENT_IDLE_MS);
    });
  }

  couch.faults.add({
    when: () => true,
    times: Infinity,
    action: { name: 'group into round trips', before: delayRequest },
  });
  return roundTrips;
}

test(
  'a sync after an app restart pulls new documents in two round trips and completes in three',
  { timeout: 60_000 },
  async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 300 });
    const db = createLocalDb(t, withWasm);
    // The first sync pulls everything. The second one advances the push past the pulled documents.
    await db.sync(url);
    await db.sync(url);
    database.bulkDocs(makeDocs(10, 1000));
    await db.bulkDocs(makeDocs(2, 2000));
    const roundTrips = recordRoundTrips(couch);

    const sync = reopenLocalDb(OtherProcessPouchDB, db).sync(url);
    let roundTripsUntilPulled = 0;
    sync.on('change', ({ direction }) => {
      if (direction === 'pull') roundTripsUntilPulled ||= roundTrips.length;
    });
    const { pull, push } = await sync;

    assert.deepEqual([pull.docs_written, push.docs_written], [10, 2]);
    assert.ok(
      roundTripsUntilPulled <= 2 && roundTrips.length <= 3,
      JSON.stringify(roundTrips, null, 2),
    );
  },
);

test('a new device requests the changes in the first round trip', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 12 });
  const roundTrips = recordRoundTrips(couch);

  await createLocalDb(t, withWasm).replicate.from(url);

  assert.match(roundTrips[0].join(), /_changes/);
});

test('with a password, that is its only request in the first round trip', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 12, users: { admin: 'secret' } });
  const roundTrips = recordRoundTrips(couch);

  await createLocalDb(t, withWasm).replicate.from(url.replace('://', '://admin:secret@'));

  assert.equal(roundTrips[0].length, 1);
  assert.match(roundTrips[0][0], /_changes/);
  assert.match(roundTrips[1].join(), /_bulk_get/);
});

test('a live edit reaches another client in two round trips', { timeout: 60_000 }, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 30 });
  const sender = createLocalDb(t, withWasm);
  const receiver = createLocalDb(t, OtherProcessPouchDB);
  await sender.sync(url);
  await receiver.sync(url);
  const senderSync = sender.sync(url, { live: true, retry: true });
  const receiverSync = receiver.sync(url, { live: true, retry: true });
  await Promise.all([waitForEvent(senderSync, 'paused'), waitForEvent(receiverSync, 'paused')]);
  // Wait until both clients have opened their long polls.
  await sleep(500);
  const roundTrips = recordRoundTrips(couch);

  const editReceived = waitForEvent(receiverSync, 'change');
  await sender.put({ _id: 'edit' });
  await editReceived;

  assert.ok(roundTrips.length <= 2, JSON.stringify(roundTrips, null, 2));
  senderSync.cancel();
  receiverSync.cancel();
});

test('the first documents are written, with `pending`, while the first page arrives', async (t) => {
  const { url } = await setupServer(t, { docs: 400 });
  let endResponse = () => {};

  /** Delivers half of the changes after a moment, and the rest when `endResponse` is called. */
  async function fetchInTwoParts(resource, init) {
    const response = await fetch(resource, init);
    if (!resource.includes('_changes')) return response;
    const bytes = new Uint8Array(await response.arrayBuffer());
    const body = new ReadableStream({
      async start(controller) {
        // In Node, a response that arrives within 150 ms is not divided.
        await sleep(200);
        controller.enqueue(bytes.subarray(0, bytes.length / 2));
        endResponse = () => {
          controller.enqueue(bytes.subarray(bytes.length / 2));
          controller.close();
        };
      },
    });
    return new Response(body, response);
  }

  const pull = createLocalDb(t, withWasm).replicate.from(url, { fetch: fetchInTwoParts });
  const { docs_written, pending } = await waitForEvent(pull, 'change');
  endResponse();

  assert.ok(docs_written < 400);
  assert.equal(docs_written + pending, 400);
  assert.equal((await pull).docs_written, 400);
});

test('a first push reads its feed once, and compares a few notes', async (t) => {
  const { couch } = await setupServer(t, { roundTripMs: 100 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(3));
  const filter = t.mock.fn(() => true);

  const push = db.replicate.to(`${couch.url}/new`, { filter });

  assert.equal((await push).docs_written, 3);
  assert.equal(filter.mock.callCount(), 3);
  assert.equal(couch.countRequests(/_revs_diff/), 1);
});

test('a first push only uploads what the server lacks', async (t) => {
  const { database, url } = await setupServer(t, { roundTripMs: 100 });
  const db = createLocalDb(t, withWasm);
  const notes = makeDocs(200).map((note) => ({ ...note, _rev: '1-a' }));
  await db.bulkDocs(notes, { new_edits: false });
  database.bulkDocs(notes.slice(1), { new_edits: false });

  const { docs_written } = await db.replicate.to(url);

  assert.equal(docs_written, 1);
});
