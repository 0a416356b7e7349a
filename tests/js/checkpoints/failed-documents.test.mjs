// Tests that no checkpoint passes a document that has failed, whatever happens before the next
// attempt. Each of these scenarios has caused a lost document in the past.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 60_000 };
/** The ID of the document that fails in these tests. */
const FAILING_ID = 'note-00007';
const SERVER_ERROR = { error: 'internal_server_error', reason: 'busy' };
const NOT_FOUND = { error: 'not_found', reason: 'missing' };

/**
 * Makes `_bulk_get` return an error as the result for {@link FAILING_ID}.
 *
 * @param {import('../../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} couch
 * @param {(rev: string) => { error: string, reason: string } | undefined} getError - Called for
 *   each requested revision of the document. Returns `undefined` to let the revision through.
 */
function injectResultError(couch, getError) {
  couch.faults.add({
    when: { path: /_bulk_get/ },
    times: Infinity,
    action: faults.mapJson((json, { bodyJSON }) => ({
      results: json.results.map((result, index) => {
        if (result.id !== FAILING_ID) return result;
        const { rev } = bodyJSON.docs[index];
        const error = getError(rev);
        if (!error) return result;
        return { id: FAILING_ID, docs: [{ error: { id: FAILING_ID, rev, ...error } }] };
      }),
    })),
  });
}

/**
 * Writes a new revision of {@link FAILING_ID} on the server.
 *
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @param {object} fields
 */
function updateFailingDoc(database, fields) {
  const [{ rev }] = database.leaves(FAILING_ID);
  database.bulkDocs([{ _id: FAILING_ID, _rev: rev, ...fields }]);
}

test('pulls a failed document if the server goes offline during its retry', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  let isFailing = true;
  injectResultError(couch, () => (isFailing ? SERVER_ERROR : undefined));
  const db = createLocalDb(t, withWasm);
  const replication = db.replicate.from(url, { retry: true, back_off_function: () => 100 });
  await waitForEvent(replication, 'requestError');

  let wentOffline = false;
  database.onRequest = (request) => {
    if (wentOffline || !request.url.includes('_bulk_get')) return;
    wentOffline = true;
    couch.goOffline();
    isFailing = false;
    database.bulkDocs(makeDocs(1, 100));
    setTimeout(() => couch.goOnline(), 300);
  };
  await replication;

  assert.ok(wentOffline);
  await db.replicate.from(url);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('does not treat a revision as missing because of server errors', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  let attempt = 1;
  let recoveryTime = Infinity;
  // Two attempts get a server error. In the third, the revision is "missing" for one second.
  injectResultError(couch, () => {
    if (attempt < 3) return SERVER_ERROR;
    if (attempt === 3) recoveryTime = Math.min(recoveryTime, performance.now() + 1000);
    return performance.now() < recoveryTime ? NOT_FOUND : undefined;
  });
  const db = createLocalDb(t, withWasm);

  const replication = db.replicate.from(url, { retry: true, back_off_function: () => 50 });
  replication.on('requestError', () => {
    attempt += 1;
  });
  await replication;

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test(
  'pulls the last of several edits made while a replica lacks the document',
  TIMEOUT,
  async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 20 });
    const db = createLocalDb(t, withWasm);
    const replication = db.replicate.from(url, { live: true, retry: true });
    await waitForEvent(replication, 'paused');
    const recoveryTime = performance.now() + 1000;
    injectResultError(couch, () => (performance.now() < recoveryTime ? NOT_FOUND : undefined));

    const pulled = waitForEvent(replication, 'change', ({ docs }) =>
      docs.some((doc) => doc.edit === 4),
    );

    for (let edit = 1; edit <= 4; edit += 1) {
      const requestsBeforeEdit = couch.countRequests(/_bulk_get/);
      updateFailingDoc(database, { edit });
      await waitWhile(() => couch.countRequests(/_bulk_get/) === requestsBeforeEdit, 10);
    }

    await pulled;
    replication.cancel();
    await replication;
  },
);

test(
  'retries the newer revision if a batch has two changes of one document',
  TIMEOUT,
  async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 1050 });
    // The document is edited between two pages of the changes feed, so it appears in both.
    let changesRequests = 0;
    database.onRequest = (request) => {
      if (!request.url.includes('_changes')) return;
      changesRequests += 1;
      if (changesRequests === 2) updateFailingDoc(database, { edited: true });
    };
    const recoveryTime = performance.now() + 1500;
    injectResultError(couch, (rev) =>
      rev.startsWith('2-') && performance.now() < recoveryTime ? NOT_FOUND : undefined,
    );
    const db = createLocalDb(t, withWasm);

    await db.replicate.from(url, { batch_size: 1200, selector: { _id: { $gt: null } } });

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  },
);

test(
  'does not resurrect a failed document that is deleted before its retry',
  TIMEOUT,
  async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 20 });
    let isFailing = true;
    injectResultError(couch, () => (isFailing ? SERVER_ERROR : undefined));
    const db = createLocalDb(t, withWasm);

    const replication = db.replicate.from(url, { retry: true, back_off_function: () => 50 });
    replication.on('requestError', () => {
      if (isFailing) updateFailingDoc(database, { _deleted: true });
      isFailing = false;
    });
    await replication;

    await assert.rejects(db.get(FAILING_ID), { status: 404 });
  },
);

test('withoutWasm: retries a document whose attachment is briefly missing', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  const photo = { content_type: 'image/png', data: Buffer.alloc(3_000, 7).toString('base64') };
  database.bulkDocs([{ _id: 'photo', _attachments: { photo } }]);
  couch.faults.add({
    when: { method: 'GET', path: /\/db\/photo/ },
    times: 2,
    action: faults.status(404, NOT_FOUND),
  });
  const db = createLocalDb(t, withoutWasm);

  await db.replicate.from(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(
    `${variant}: keeps retrying a revision if the feed repeats an older one`,
    TIMEOUT,
    async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 10 });
      const [{ rev: oldRev }] = database.leaves(FAILING_ID);
      database.put({ _id: FAILING_ID, _rev: oldRev, edited: true });
      database.put({ _id: 'last' });
      // A lagging replica repeats the change for the old revision at the end of the feed.
      couch.faults.add({
        when: { path: /_changes/ },
        action: faults.mapJson((json) => {
          const staleChange = { id: FAILING_ID, seq: json.last_seq, changes: [{ rev: oldRev }] };
          return { ...json, results: [...json.results, staleChange] };
        }),
      });
      let isFailing = true;
      injectResultError(couch, (rev) => (isFailing && rev !== oldRev ? SERVER_ERROR : undefined));
      const db = createLocalDb(t, PouchDB);

      // The first pull may fail, but its checkpoint must not skip the new revision.
      await db.replicate.from(url, { batch_size: 1 }).catch(() => {});
      isFailing = false;
      await db.replicate.from(url);

      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    },
  );
}

test(
  'does not retry an upload once the document no longer matches the filter',
  TIMEOUT,
  async (t) => {
    const { database, url } = await setupServer(t);
    database.isShardBusy = () => true;
    const db = createLocalDb(t, withWasm);
    const { rev } = await db.put({ _id: FAILING_ID, shared: true });
    const push = db.replicate.to(url, { live: true, retry: true, selector: { shared: true } });
    await waitForEvent(push, 'paused', (error) => Boolean(error));

    await db.put({ _id: FAILING_ID, _rev: rev });
    database.isShardBusy = null;
    await waitForEvent(push, 'paused', (error) => !error);

    assert.equal(database.docs.size, 0);
  },
);
