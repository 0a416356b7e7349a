// Tests pushes that are interrupted. They must send no further requests and write nothing twice,
// and the next push must upload the remaining documents.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { testParity, getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { recordEvents } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';
import { matchRequest, waitForRequest } from '../../support/replication.mjs';
import { waitWhile } from '../../support/waiting.mjs';

const { withWasm } = getPouchVariants(9);

/**
 * Waits until all requests have ended, and asserts that no new ones arrive. Checkpoint requests may
 * still arrive, because a cancelled replication saves its position.
 *
 * @param {import('../../support/replication.mjs').FakeCouchDB} couch
 */
async function assertServerIdle(couch) {
  await waitWhile(() => couch.log.some(({ end }) => end === null), 2);
  const listNonCheckpointUrls = () =>
    couch.log.map(({ url }) => url).filter((url) => !/_local/.test(url));
  const urlsBefore = listNonCheckpointUrls();
  await sleep(150);
  assert.deepEqual(listNonCheckpointUrls(), urlsBefore);
}

/** The requests that a push waits for. Each `pattern` is tested against `METHOD /path?query`. */
const PUSH_STAGES = [
  { name: '_revs_diff', pattern: /_revs_diff/ },
  { name: '_bulk_docs', pattern: /_bulk_docs/ },
  // Cancelling does not abort a checkpoint write.
  { name: 'a checkpoint write', pattern: /PUT .*_local/, staysOpen: true },
  { name: 'the database info', pattern: /GET \/db\/$/ },
];

for (const { name, pattern, staysOpen } of PUSH_STAGES) {
  test(`cancels a push that is waiting for ${name}`, { timeout: 30_000 }, async (t) => {
    const { couch, database, url } = await setupServer(t);
    // The plugin skips `_revs_diff` for an empty target.
    database.bulkDocs(makeDocs(5, 900));
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(300));
    const fault = couch.faults.add({
      when: matchRequest(pattern),
      times: Infinity,
      action: faults.hang(),
    });
    const replication = db.replicate.to(url, { batch_size: 100 });
    await waitForRequest(couch, pattern);
    await sleep(20);
    const uploadCountBefore = couch.countRequests(/_bulk_docs/);

    replication.cancel();
    fault.remove();
    const result = await replication;

    assert.equal(result.status, 'cancelled');
    assert.equal(result.doc_write_failures, 0);
    if (staysOpen) await sleep(50);
    else await assertServerIdle(couch);
    assert.equal(couch.countRequests(/_bulk_docs/), uploadCountBefore, 'no further upload is sent');

    // The next push uploads the remaining documents.
    await db.replicate.to(url);
    await db.replicate.from(url, { fastSync: false });
    assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
  });
}

testParity(
  'cancels a push from its first "change" event',
  async ({ db, url, database }) => {
    await db.bulkDocs(makeDocs(40));
    const replication = db.replicate.to(url, { batch_size: 10 });
    replication.once('change', () => replication.cancel());
    const { events, result } = await recordEvents(replication).ended;
    await sleep(50);
    return {
      events,
      status: result.status,
      docsWritten: result.docs_written,
      serverDocCount: database.docs.size,
    };
  },
  {
    check({ status, serverDocCount }) {
      assert.deepEqual([status, serverDocCount], ['cancelled', 10]);
    },
  },
);

for (const side of ['source', 'target']) {
  test(`stops a push if its ${side} is destroyed`, { timeout: 30_000 }, async (t) => {
    const { couch, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(300));
    const remote = new withWasm(url);
    couch.faults.add({ when: { path: /_bulk_docs/ }, times: 1, after: 1, action: faults.hang() });
    const recording = recordEvents(db.replicate.to(remote, { batch_size: 20 }));
    await waitWhile(() => couch.countRequests(/_bulk_docs/) < 2, 2);

    await (side === 'source' ? db : remote).destroy();
    await recording.ended;

    assert.ok(
      recording.result?.status === 'cancelled' || recording.error,
      'the push is cancelled or fails',
    );
    await assertServerIdle(couch);
  });
}

test('fails a push if the local database is closed while documents are being read', async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(300));

  const push = db.replicate.to(url);
  const originalGet = db._get;
  db._get = (...args) => {
    if (!db._closed) db.close();
    return originalGet.apply(db, args);
  };

  await assert.rejects(push.then(), /closed|not open/);
});
