// Tests hosts that shut an idle server down, and start it again for the next request. PouchDB's
// built-in replicator has no timeout, so it waits for them.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { holdEachRequest, holdFirstRequest } from '../../support/sleeping-hosts.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../../tools/servers/fake-couchdb/faults.mjs').BeforeHook} BeforeHook */

const { withWasm, withoutWasm } = getPouchVariants(9);
const TEST_OPTIONS = { timeout: 60_000 };
const START_DURATION_MS = 130_000;

/**
 * Lets the second request arrive before the first. Firefox does that in about one sync of thirty.
 *
 * @param {BeforeHook} host
 * @returns {BeforeHook}
 */
function swapFirstRequests(host) {
  let requestCount = 0;
  return async (entry, signal) => {
    requestCount += 1;
    if (requestCount === 1) await sleep(100);
    return host(entry, signal);
  };
}

/** @type {Record<string, () => BeforeHook>} */
const HOSTS = {
  'holds all requests until it has started'() {
    let started;
    return () => (started ??= sleep(START_DURATION_MS));
  },
  'holds each request for the whole time': () =>
    holdFirstRequest(START_DURATION_MS, faults.delay(START_DURATION_MS).before),
  'holds the first request, and sends 503 for others': () =>
    holdFirstRequest(START_DURATION_MS, faults.status(503).before),
  'holds the first request, and closes other connections': () =>
    holdFirstRequest(START_DURATION_MS, faults.resetBeforeHandling().before),
  'gets two requests in reverse order, and holds each': () =>
    swapFirstRequests(holdEachRequest(START_DURATION_MS)),
  'gets two requests in reverse order, and sends 503 for the later one': () =>
    swapFirstRequests(holdFirstRequest(START_DURATION_MS, faults.status(503).before)),
};

const REMOTE_OPTIONS = {
  'default options': {},
  skip_setup: { skip_setup: true },
  'a custom fetch': { fetch: (url, init) => withWasm.fetch(url, init) },
};

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  for (const [host, createHook] of Object.entries(HOSTS)) {
    for (const [optionsName, remoteOptions] of Object.entries(REMOTE_OPTIONS)) {
      test(
        `waits for a host that ${host} (${variant}, ${optionsName})`,
        TEST_OPTIONS,
        async (t) => {
          const { couch, database, url } = await setupServer(t, { docs: 5 });
          const db = createLocalDb(t, PouchDB);

          // The second sync knows the server, and starts with other requests.
          for (const firstNumber of [100, 200]) {
            await db.bulkDocs(makeDocs(2, firstNumber));
            database.bulkDocs(makeDocs(2, firstNumber + 50));
            const action = { name: 'asleep', before: createHook() };
            const fault = couch.faults.add({ when: {}, times: Infinity, action });
            const sync = db.sync(new PouchDB(url, remoteOptions));

            await sync;

            assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
            assert.equal(sync.fastSync.status.error, null);
            fault.remove();
          }
          // A lost response to `GET /` would have changed the IDs of the checkpoints.
          await db.sync(url, { fastSync: false });
          const checkpointWrites = couch.findRequests(/PUT .*_local/);
          assert.equal(new Set(checkpointWrites.map((request) => request.url)).size, 2);
        },
      );
    }
  }
}

test(
  'is "offline" while a host does not respond, and fails in the end',
  TEST_OPTIONS,
  async (t) => {
    const { couch, url } = await setupServer(t);
    couch.faults.add({ when: {}, times: Infinity, action: faults.hang() });
    const sync = createLocalDb(t, withWasm).sync(url);
    const ended = sync.catch((error) => error);

    await sleep(41_000);

    assert.equal(sync.fastSync.status.state, 'offline');
    assert.equal((await ended).code, 'fast_sync_stalled');
  },
);

test('replaces dead connections after one timeout', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 5 });
  const fault = couch.faults.add({ when: {}, times: Infinity, action: faults.hang() });
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(url);
  await sleep(1_000);
  fault.remove();

  await sleep(21_000);

  assert.equal((await db.info()).doc_count, 5);
  await sync;
});

test(
  'keeps its requests open while a host starts, and only adds probes',
  TEST_OPTIONS,
  async (t) => {
    const { couch, url } = await setupServer(t, { docs: 5 });
    const signals = [];
    const hold = HOSTS['holds all requests until it has started']();
    const before = (entry, signal) => {
      signals.push(signal);
      return hold(entry, signal);
    };
    couch.faults.add({ when: {}, times: Infinity, action: { name: 'asleep', before } });
    const db = createLocalDb(t, withWasm);
    const pull = db.replicate.from(url);
    await sleep(1_000);
    const requestCount = signals.length;

    await sleep(START_DURATION_MS - 2_000);

    assert.ok(signals.slice(0, requestCount).every(({ aborted }) => !aborted));
    const probes = couch.log.slice(requestCount).map(({ method, path }) => `${method} ${path}`);
    assert.deepEqual(new Set(probes), new Set(['GET /db/']));
    assert.ok(probes.length <= 8, `${probes.length} probes`);
    assert.equal(pull.fastSync.status.state, 'offline');
    assert.equal((await pull).docs_written, 5);
  },
);

test('a live push without `retry` outlasts a host that falls asleep', TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const push = db.replicate.to(url, { live: true });
  t.after(() => push.cancel());
  await waitForEvent(push, 'paused');
  const action = { name: 'asleep', before: HOSTS['holds all requests until it has started']() };
  couch.faults.add({ when: {}, times: Infinity, action });

  await db.put({ _id: 'while asleep' });
  await sleep(START_DURATION_MS);
  await db.put({ _id: 'afterwards' });

  await sleep(START_DURATION_MS);
  assert.deepEqual([...database.docs.keys()].sort(), ['afterwards', 'while asleep']);
});

test(
  'sends a mistyped password at most four times while a host starts',
  TEST_OPTIONS,
  async (t) => {
    const { couch, url } = await setupServer(t, { users: { anna: 'right' } });
    const action = { name: 'asleep', before: HOSTS['holds all requests until it has started']() };
    couch.faults.add({ when: {}, times: Infinity, action });

    const sync = createLocalDb(t, withWasm).sync(url.replace('://', '://anna:wrong@'));

    await assert.rejects(Promise.resolve(sync), { status: 401 });
    assert.ok(couch.countRequests() <= 4, `${couch.countRequests()} requests`);
  },
);
