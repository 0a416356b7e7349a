// Tests when the status changes: as soon as a change or an outage is known.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../../support/fixtures.mjs';
import { getPouchVariants } from '../../../support/parity.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { waitFor } from '../../../support/record-events.mjs';
import '../../../support/virtual-time.mjs';
import { collectEvents, waitForDocCount } from '../../../support/replication.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const TEST_OPTIONS = { timeout: 60_000 };
const LIVE = { live: true, retry: true };

/** The default of the `stallTimeout` option. */
const STALL_TIMEOUT_MS = 20_000;

/** Matches requests for the data of attachments, with and without multipart. */
const ATTACHMENT_REQUEST = /attachments=true|\/photo\?/;

/**
 * @param {import('node:test').TestContext} t
 * @param {any} replication
 * @param {string} state
 */
function waitForState(t, replication, state) {
  return waitFor(t, () => replication.fastSync.status.state === state);
}

/**
 * Starts a live sync, waits until it is up to date, and collects its statuses from then on.
 *
 * @param {import('node:test').TestContext} t
 * @param {typeof withWasm} PouchDB
 * @param {object} [remoteOptions]
 */
async function startIdleSync(t, PouchDB, remoteOptions) {
  const { couch, database, url } = await setupServer(t, { docs: 3 });
  const db = createLocalDb(t, PouchDB);
  const sync = db.sync(new PouchDB(url, remoteOptions), LIVE);
  t.after(() => sync.cancel());
  await waitForState(t, sync, 'up-to-date');
  return { couch, database, db, sync, statuses: collectEvents(sync, 'status') };
}

/** @param {number} count */
function makePhotos(count) {
  const photo = { content_type: 'image/jpeg', data: Buffer.alloc(3_000).toString('base64') };
  return makeDocs(count).map((doc) => ({ ...doc, _attachments: { photo } }));
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  const TRANSFERS = {
    download: {
      path: /_bulk_get|\/edit\?/,
      edit: ({ database }) => database.bulkDocs([{ _id: 'edit' }]),
    },
    upload: { path: /_bulk_docs/, edit: ({ db }) => db.put({ _id: 'edit' }) },
  };
  // Only the planned route retries requests, and has timeouts.
  const isPlanned = PouchDB === withWasm;
  const DELAYS = { slow: faults.delay(12_000), ...(isPlanned && { failing: faults.status(503) }) };

  for (const [transfer, { path, edit }] of Object.entries(TRANSFERS)) {
    for (const [kind, action] of Object.entries(DELAYS)) {
      test(`is "syncing" during a ${kind} ${transfer} (${variant})`, TEST_OPTIONS, async (t) => {
        const setup = await startIdleSync(t, PouchDB);
        const fault = setup.couch.faults.add({ when: { path }, times: Infinity, action });

        await edit(setup);
        await waitFor(t, () => fault.hits > 0);

        assert.equal(setup.sync.fastSync.status.state, 'syncing');
        fault.remove();
        await waitForState(t, setup.sync, 'up-to-date');
      });
    }

    test(`restarts \`done\` for a single ${transfer} (${variant})`, TEST_OPTIONS, async (t) => {
      const setup = await startIdleSync(t, PouchDB);

      await edit(setup);
      await waitFor(t, () => setup.statuses.at(-1)?.state === 'up-to-date');
      await sleep(1);

      const shown = new Set(setup.statuses.map(({ state, done }) => `${state} ${done}`));
      assert.deepEqual([...shown], ['syncing 0', 'syncing 0.99', 'up-to-date 1']);
    });
  }

  test(`restarts \`done\` for a backlog (${variant})`, TEST_OPTIONS, async (t) => {
    const { database, db, statuses } = await startIdleSync(t, PouchDB);

    database.bulkDocs(makeDocs(100, 100));
    await waitForDocCount(t, db, 103);

    assert.ok(statuses.some(({ state, done }) => state === 'syncing' && done === 0));
  });

  /** @type {typeof PouchDB.fetch} */
  const fetch = (url, init) => PouchDB.fetch(url, init);

  test(`is "offline" in an outage with a custom fetch (${variant})`, TEST_OPTIONS, async (t) => {
    const { couch, db, sync, statuses } = await startIdleSync(t, PouchDB, { fetch });

    couch.goOffline();
    await db.put({ _id: 'edit' });
    await waitFor(t, () => sync.fastSync.status.error);
    const secondSync = db.sync(new PouchDB(couch.dbUrl('db'), { fetch }));
    const error = await secondSync.catch((thrown) => thrown);

    assert.equal(error.code, 'ECONNREFUSED');
    assert.equal(secondSync.fastSync.status.state, 'offline');
    assert.equal(sync.fastSync.status.state, 'offline');
    assert.ok(statuses.every(({ state }) => state !== 'error'));
  });

  test(`has the code and status of any error (${variant})`, TEST_OPTIONS, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 1 });
    const readFailure = async (remote) => {
      const pull = createLocalDb(t, PouchDB).replicate.from(remote);
      await assert.rejects(pull);
      const { error } = pull.fastSync.status;
      assert.equal(error instanceof Error, true);
      return [error.code, error.status];
    };
    couch.faults.add({ when: () => true, times: Infinity, action: faults.status(401) });
    const failingFetch = () => Promise.reject(Object.assign(new Error('native'), { code: -1009 }));

    assert.deepEqual(await readFailure(url), [isPlanned ? 'fast_sync_status' : undefined, 401]);
    assert.deepEqual(await readFailure(new PouchDB(url, { fetch: failingFetch })), [
      -1009,
      undefined,
    ]);
  });

  const OUTAGES = {
    'closes connections': { action: faults.resetBeforeHandling(), state: 'offline' },
    ...(isPlanned && { 'does not respond': { action: faults.hang(), state: 'offline' } }),
    'is behind a proxy that sends 502': { action: faults.html(502), state: 'error' },
    'sends 503': { action: faults.status(503), state: 'error' },
  };

  for (const [outage, { action, state }] of Object.entries(OUTAGES)) {
    for (const [transport, remoteOptions] of Object.entries({ default: {}, custom: { fetch } })) {
      const title = `reports in time a server that ${outage} during attachment downloads`;
      test(`${title} (${variant}, ${transport} fetch)`, TEST_OPTIONS, async (t) => {
        const { couch, url } = await setupServer(t, { docs: makePhotos(40) });
        /** @type {number} */
        let outageStartedAt;
        const when = (request) => {
          if (ATTACHMENT_REQUEST.test(request.url)) outageStartedAt ??= performance.now();
          return outageStartedAt !== undefined;
        };
        couch.faults.add({ when, times: Infinity, action });
        const db = createLocalDb(t, PouchDB);
        const pull = db.replicate.from(new PouchDB(url, remoteOptions), { retry: true });
        t.after(() => pull.cancel());
        /** @type {number} */
        let reportedAt;
        pull.on('status', (status) => {
          if (status.state === state) reportedAt ??= performance.now();
        });

        await waitFor(t, () => reportedAt);

        // This is virtual time.
        const delayMs = reportedAt - outageStartedAt;
        assert.ok(delayMs <= STALL_TIMEOUT_MS, `reported after ${delayMs} ms`);
        couch.faults.clear();
        await pull;
        assert.equal((await db.info()).doc_count, 40);
        assert.equal(pull.fastSync.status.state, 'up-to-date');
      });
    }
  }

  test(`is not "offline" while only a download is slow (${variant})`, TEST_OPTIONS, async (t) => {
    const { couch, url } = await setupServer(t, { docs: makePhotos(2) });
    couch.faults.add({ when: { path: ATTACHMENT_REQUEST }, action: faults.delay(30_000) });
    const pull = createLocalDb(t, PouchDB).replicate.from(url);
    const statuses = collectEvents(pull, 'status');

    await pull;

    assert.deepEqual(
      statuses.filter(({ error }) => error),
      [],
    );
  });
}

for (const [name, options] of Object.entries({
  'without a filter': {},
  'with a filter': { filter: (doc) => !doc.isPrivate },
})) {
  test(`offline ${name}, an edit does not read the other pending notes again`, async (t) => {
    const { couch, url } = await setupServer(t);
    couch.faults.add({ when: () => true, times: Infinity, action: faults.status(502) });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(300));
    const sync = db.sync(url, { ...LIVE, ...options }).on('status', () => {});
    t.after(() => sync.cancel());
    const waitForCount = (count) => waitFor(t, () => sync.fastSync.status.pendingUploads === count);
    await waitForCount(300);
    await sleep(STALL_TIMEOUT_MS);
    const readFeed = t.mock.method(db, '_changes');

    const { rev } = await db.put({ _id: 'draft' });
    await waitForCount(301);
    await db.put({ _id: 'draft', _rev: rev, isPrivate: true });
    await db.bulkDocs([{ _id: 'second' }, { _id: 'third' }]);
    await sleep(1_000);

    assert.equal(sync.fastSync.status.pendingUploads, options.filter ? 302 : 303);
    const starts = readFeed.mock.calls.map((call) => call.arguments[0].since);
    assert.ok(starts.length > 0 && starts.every((since) => since >= 300), String(starts));
  });
}
