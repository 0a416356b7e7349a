// Tests checkpoints. They are written in the background, so they must not delay batches, but the
// final one must be stored by the time the replication completes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { defineCheckpointTests, cancelAfterBatches } from '../../support/suites/checkpoints.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { seqNumber, getPouchVariants } from '../../support/parity.mjs';
import { recordEvents } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { fakeServer } from '../../support/server-database.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../support/replication.mjs').ServerDatabase} ServerDatabase */
/** @typedef {{ last_seq?: string | number, session_id?: string }} Checkpoint */

const { withWasm } = getPouchVariants(9);
const TEST_OPTIONS = { timeout: 30_000 };
const LIVE_OPTIONS = { live: true, retry: true, back_off_function: () => 50 };

/**
 * Returns the checkpoint documents that are stored on the server.
 *
 * @param {ServerDatabase} database
 * @returns {{ id: string, body: Checkpoint }[]}
 */
function getServerCheckpoints(database) {
  return [...database.localDocs].map(([id, { body }]) => ({ id, body }));
}

/**
 * @param {ServerDatabase} database
 * @param {number} seq
 */
async function waitForServerCheckpoint(database, seq) {
  const hasSeq = ({ body }) => seqNumber(body.last_seq) === seq;
  await waitWhile(() => !getServerCheckpoints(database).some(hasSeq), 10);
}

defineCheckpointTests(fakeServer, 'withWasm');

test('does not wait for a checkpoint write after every batch', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 80 });
  couch.faults.add({
    when: { method: 'PUT', path: /_local/ },
    times: Infinity,
    action: faults.delay(150),
  });

  const startedAt = performance.now();
  const result = await createLocalDb(t, withWasm).replicate.from(url, { batch_size: 10 });
  const elapsedSeconds = (performance.now() - startedAt) / 1000;

  assert.equal(result.docs_written, 80);
  // Allow the first write, the last write, one that was already in flight, and one per second.
  const writeCount = couch.countRequests(/^PUT .*_local/);
  assert.ok(
    writeCount <= 3 + elapsedSeconds,
    `${writeCount} checkpoint writes in ${elapsedSeconds} s for 8 batches`,
  );
  assert.deepEqual(
    getServerCheckpoints(database).map(({ body }) => body.last_seq),
    [result.last_seq],
  );
});

// If the built-in replicator reaches the end of the feed while it is processing a batch, that
// batch's checkpoint is the final one.
for (const docCount of [1, 25]) {
  for (const wrapsChanges of [false, true]) {
    for (const direction of ['pull', 'push']) {
      const variant = `document count: ${docCount}${wrapsChanges ? ', wrapped changes()' : ''}`;

      test(`stores the final checkpoint before a ${direction} completes (${variant})`, async (t) => {
        const isPull = direction === 'pull';
        const { couch, database, url } = await setupServer(t, { docs: isPull ? docCount : 0 });
        couch.faults.add({
          when: { path: /_local|_bulk_get|_bulk_docs/ },
          times: Infinity,
          action: faults.delay(60),
        });
        const db = createLocalDb(t, withWasm);
        if (!isPull) await db.bulkDocs(makeDocs(docCount));
        const remote = new withWasm(url);
        const [source, target] = isPull ? [remote, db] : [db, remote];
        if (wrapsChanges) {
          const originalChanges = source.changes;
          source.changes = (...args) => originalChanges.apply(source, args);
        }

        const result = await withWasm.replicate(source, target, { batch_size: 10 });

        assert.equal(result.docs_written, docCount);
        const [{ id, body: serverCheckpoint }] = getServerCheckpoints(database);
        const localCheckpoint = await db.get(id);
        assert.deepEqual(
          [serverCheckpoint.last_seq, serverCheckpoint.session_id],
          [localCheckpoint.last_seq, localCheckpoint.session_id],
        );
      });
    }
  }
}

test(
  'resends documents to a recreated database that another tab has partly refilled',
  TEST_OPTIONS,
  async (t) => {
    const { database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const replication = db.replicate.to(url, LIVE_OPTIONS);
    await db.bulkDocs(makeDocs(40));
    await waitForServerCheckpoint(database, 40);

    // Leave only the first 10 documents on the server, with another session's checkpoint for them.
    const [{ id, body }] = getServerCheckpoints(database);
    const otherSession = { session_id: 'other', last_seq: 10 };
    database.localDocs.set(id, {
      ...database.localDocs.get(id),
      body: { ...body, ...otherSession, history: [otherSession] },
    });
    for (const { _id } of makeDocs(30, 10)) database.docs.delete(_id);
    await db.put({ _id: 'new' });

    // The test times out unless the push resends the 30 lost documents.
    await waitWhile(() => database.docs.size < 41, 10);
    replication.cancel();
    await replication;
  },
);

test(
  'does not restart a cancelled push if the server was restored from a backup',
  TEST_OPTIONS,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const replication = db.replicate.to(url, LIVE_OPTIONS);
    await db.bulkDocs(makeDocs(10));
    await waitForServerCheckpoint(database, 10);
    const checkpointBackup = new Map(database.localDocs);
    await db.bulkDocs(makeDocs(10, 100));
    await waitForServerCheckpoint(database, 20);

    database.localDocs = checkpointBackup;
    // Let the cached checkpoint expire, so that the next upload reads it from the server again.
    await sleep(600);
    const slowRead = couch.faults.add({
      when: { method: 'GET', path: /_local/ },
      times: 1,
      action: faults.delay(300),
    });
    await db.put({ _id: 'new' });
    await waitWhile(() => slowRead.hits === 0, 5);
    replication.cancel();

    assert.equal((await replication).status, 'cancelled');
  },
);

test(
  'honors `since: 0` while a cancelled push is still writing its checkpoint',
  TEST_OPTIONS,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(10));
    const replication = db.replicate.to(url, { live: true });
    await waitForServerCheckpoint(database, 10);
    for (const { _id } of makeDocs(10)) database.docs.delete(_id);
    const slowWrite = couch.faults.add({
      when: { method: 'PUT', path: /_local/ },
      times: 1,
      action: faults.delay(500),
    });
    await db.put({ _id: 'new' });
    await waitWhile(() => slowWrite.hits === 0, 10);

    replication.cancel();
    await db.replicate.to(url, { since: 0 });

    assert.equal(database.docs.size, 11);
  },
);

test(
  'honors `since: 0` across retries if the source has become read-only',
  TEST_OPTIONS,
  async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 30 });
    const mirror = couch.db('mirror');
    const mirrorUrl = couch.dbUrl('mirror');
    await withWasm.replicate(url, mirrorUrl, {});
    database.readOnly = true;
    mirror.docs.clear();
    couch.faults.add({
      when: { path: /mirror\/_bulk_docs/ },
      after: 1,
      times: 8,
      action: faults.status(500),
    });

    await withWasm.replicate(url, mirrorUrl, {
      since: 0,
      retry: true,
      batch_size: 10,
      back_off_function: () => 10,
    });

    assert.equal(mirror.docs.size, 30);
  },
);

test('uses the same checkpoint if the server and database info requests fail at first', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  couch.faults.add({ when: { path: /^\/(db\/)?$/ }, times: 5, action: faults.status(503) });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url, { retry: true, back_off_function: () => 10 });
  await db.replicate.from(url);

  assert.equal(database.localDocs.size, 1);
});

test('stores the last reported checkpoint on both sides if a slow pull is cancelled', async (t) => {
  const { database, url } = await setupServer(t, { docs: 100 });
  const db = createLocalDb(t, withWasm);
  const originalBulkDocs = db._bulkDocs;
  db._bulkDocs = (...args) => setTimeout(() => originalBulkDocs.apply(db, args), 400);

  const reportedSeq = await cancelAfterBatches(db.replicate.from(url, { batch_size: 10 }), 4);
  // A second pull becomes active only after the first one has finished writing its checkpoint.
  const secondPull = db.replicate.from(url, { batch_size: 10, since: undefined });
  secondPull.on('active', () => secondPull.cancel());
  await secondPull;

  const [{ id, body: serverCheckpoint }] = getServerCheckpoints(database);
  const localCheckpoint = await db.get(id);
  assert.deepEqual(
    [seqNumber(serverCheckpoint.last_seq), seqNumber(localCheckpoint.last_seq)],
    [reportedSeq, reportedSeq],
  );
});

test('alternates with the built-in replicator to finish a pull that keeps failing', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 300 });
  const db = createLocalDb(t, withWasm);

  let pulledCount = 0;
  for (let attempt = 0; pulledCount < 300; attempt += 1) {
    assert.ok(attempt < 40, 'the pull finishes within 40 attempts');
    const fault = couch.faults.add({
      when: { path: /_changes|_bulk_get/ },
      after: 6,
      times: Infinity,
      action: faults.status(400),
    });
    const usesPlugin = attempt % 2 === 0;
    const options = usesPlugin ? { batch_size: 20 } : { batch_size: 20, fastSync: false };
    await recordEvents(db.replicate.from(url, options)).ended;
    fault.remove();

    const { doc_count: docCount } = await db.info();
    assert.ok(docCount >= pulledCount);
    pulledCount = docCount;
    if (attempt === 2) {
      database.bulkDocs(database.leaves('note-00001').map(({ doc }) => ({ ...doc, edited: true })));
    }
  }
  await db.replicate.from(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

for (const version of /** @type {const} */ ([8, 7])) {
  test(`shares checkpoints with the built-in replicator of PouchDB ${version}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 60 });
    const db = createLocalDb(t, getPouchVariants(version).withWasm);

    // The two replicators take turns. Each must continue from the other one's checkpoint.
    let checkpointSeq = 0;
    for (const { options, batchCount } of [
      { options: { batch_size: 10 }, batchCount: 2 },
      { options: { batch_size: 10, fastSync: false }, batchCount: 2 },
      { options: { batch_size: 10 }, batchCount: Infinity },
    ]) {
      const { rows } = await db.allDocs();
      const writtenIds = new Set(rows.map(({ id }) => id));
      couch.clearLog();

      const lastSeq = await cancelAfterBatches(db.replicate.from(url, options), batchCount);

      const sinceSeqs = couch.findRequests(/_changes/).map(({ query }) => seqNumber(query.since));
      const resumeSeq = Math.min(...sinceSeqs);
      // The built-in replicator may be cancelled before it stores its last batch's checkpoint.
      assert.ok(
        resumeSeq >= checkpointSeq - options.batch_size,
        `the previous pull reached sequence ${checkpointSeq}, but this one started at ${resumeSeq}`,
      );
      const refetchedIds = couch
        .findRequests(/_bulk_get/)
        .flatMap(({ bodyJSON }) => bodyJSON?.docs ?? [])
        .map(({ id }) => id)
        .filter((id) => writtenIds.has(id));
      assert.deepEqual(refetchedIds, [], 'no document is fetched again after it was written');
      checkpointSeq = lastSeq;
      // The plugin writes its last checkpoint after `cancel()`, and the built-in replicator does not
      // wait for that.
      if (options.fastSync !== false) await waitForServerCheckpoint(database, checkpointSeq);
    }
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));

    couch.clearLog();
    await db.replicate.from(url, { batch_size: 10, fastSync: false });
    const [firstChangesRequest] = couch.findRequests(/_changes/);
    assert.equal(seqNumber(firstChangesRequest.query.since), 60);
  });
}
