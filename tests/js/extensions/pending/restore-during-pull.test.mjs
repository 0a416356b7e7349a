// Tests a restore in the middle of the pull of a one-shot sync, whose push has had nothing to do. The
// checkpoint of that push is in the backup, so it is the next push that uploads what the server has lost.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { backUpDatabase } from '../../../support/backup.mjs';
import { makeDocs, setupServer } from '../../../support/fixtures.mjs';
import { getPouchVariants } from '../../../support/parity.mjs';
import { createLocalDb, pendingUploads } from '../../../support/pouchdb.mjs';
import { waitForEvent } from '../../../support/record-events.mjs';
import { findIdsMissingOnServer } from '../../../support/replication.mjs';
import '../../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);

/** The number of documents that have been pulled by then. */
const MOMENTS = { 'before the first checkpoint': 10, 'after several checkpoints': 150 };

for (const [moment, pulledCount] of Object.entries(MOMENTS)) {
  test(`the next sync uploads what a restore ${moment} of the pull has lost`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 5, roundTripMs: 300 });
    const db = createLocalDb(t, withWasm);
    await db.sync(url);
    await db.sync(url);
    const restore = backUpDatabase(database);
    database.bulkDocs(makeDocs(300, 10));
    const sync = db.sync(url, { retry: true, batch_size: 10, batches_limit: 1 });
    await waitForEvent(sync.pull, 'change', ({ docs_written }) => docs_written >= pulledCount);

    restore();
    couch.faults.add({ when: () => true, times: 3, action: faults.status(503) });
    await sync;
    if (pulledCount === MOMENTS['after several checkpoints']) {
      const pendingIds = new Set(await pendingUploads(db, url));
      const lostIds = await findIdsMissingOnServer(db, database);
      assert.ok(lostIds.length >= pulledCount && lostIds.every((id) => pendingIds.has(id)));
    }

    await db.sync(url);

    assert.equal(database.docs.size, (await db.info()).doc_count);
    assert.deepEqual(await pendingUploads(db, url), []);
  });
}
