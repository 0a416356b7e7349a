// Tests the push of a new device's live sync, which opens its feed after the pull has caught up.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const TEST_OPTIONS = { timeout: 60_000 };
const DOC_COUNT = 600;
const { withWasm } = getPouchVariants(9);

/**
 * Starts a sync whose pull takes several simulated seconds, and waits for its first documents.
 *
 * @param {import('node:test').TestContext} t
 */
async function startSlowSync(t, options = {}) {
  const server = await setupServer(t, { docs: DOC_COUNT });
  server.couch.faults.add({
    when: { path: /_bulk_get/ },
    times: Infinity,
    action: faults.delay(1_000),
  });
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(server.url, {
    live: true,
    retry: true,
    batch_size: 100,
    batches_limit: 1,
    fastSync: { concurrency: 1 },
    ...options,
  });
  t.after(() => sync.cancel());
  await waitForEvent(sync, 'change');
  const waitForPull = () =>
    waitForEvent(sync.pull, 'change', ({ docs_written }) => docs_written === DOC_COUNT);
  return { ...server, db, sync, waitForPull };
}

test('the push sends no checkpoints or restore checks during the pull', TEST_OPTIONS, async (t) => {
  const { couch, sync, waitForPull } = await startSlowSync(t);
  const earlierCount = couch.log.length;

  await waitForPull();

  const paths = couch.log.slice(earlierCount).map(({ path }) => path);
  assert.equal(new Set(paths.filter((path) => path.includes('_local'))).size, 1);
  assert.equal(couch.countRequests(/_revs_diff/), 0);
  await waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');
  assert.equal(sync.fastSync.status.pendingUploads, 0);
});

test('an edit is uploaded before the pull has caught up', TEST_OPTIONS, async (t) => {
  const { database, db, sync } = await startSlowSync(t);

  await db.put({ _id: 'edit' });
  await waitFor(t, () => database.docs.has('edit'));

  assert.ok(sync.fastSync.stats.pull.docsWritten < DOC_COUNT);
});

test(
  'edits around the end of the pull are uploaded, if they pass the filter',
  TEST_OPTIONS,
  async (t) => {
    const push = { filter: ({ _id }) => _id !== 'private' };
    const { database, db, waitForPull } = await startSlowSync(t, { push });
    const ids = Array.from({ length: 30 }, (_, index) => `edit-${index}`);

    await waitForPull();
    for (const _id of ['private', ...ids]) await db.put({ _id });

    await waitFor(t, () => ids.every((id) => database.docs.has(id)));
    assert.ok(!database.docs.has('private'));
  },
);

test(
  'an edit that a cancelled push has not read is uploaded by the next',
  TEST_OPTIONS,
  async (t) => {
    const { database, db, sync, url } = await startSlowSync(t);

    await db.put({ _id: 'edit' });
    sync.cancel();
    await sync;
    await db.replicate.to(url);

    assert.ok(database.docs.has('edit'));
  },
);

for (const [device, docs] of Object.entries({ 'a new': [], 'a used': [{ _id: 'earlier' }] })) {
  test(`${device} device uploads an edit before the sync pauses`, TEST_OPTIONS, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: DOC_COUNT });
    couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action: faults.delay(1_000) });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(docs);
    // Without a checkpoint on the server, the pull ends right after its last write.
    const sync = db.sync(url, { live: true, pull: { checkpoint: 'target' } });
    t.after(() => sync.cancel());
    await waitForEvent(sync.pull, 'change');

    await Promise.all([db.put({ _id: 'edit' }), waitForEvent(sync, 'paused')]);

    assert.ok(database.docs.has('edit'));
    // Otherwise the server stops first, and the sync fails after the test.
    sync.cancel();
    await sync;
  });
}
