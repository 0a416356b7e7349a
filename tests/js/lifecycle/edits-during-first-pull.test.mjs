// Tests that the edits on a new device are uploaded while its live sync is still pulling.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import { DOC_COUNT, startSlowSync } from '../../support/slow-first-sync.mjs';
import '../../support/virtual-time.mjs';

const TEST_OPTIONS = { timeout: 60_000 };
const { withWasm } = getPouchVariants(9);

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
