// Interrupts a pull at every possible point. Each time, the checkpoints must cover only documents
// that were written, and a second pull must complete the replication, whether it uses the plugin or
// PouchDB's built-in replicator.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { decodeSeq } from '../../../tools/servers/fake-couchdb/seq.mjs';
import { countTurns, waitTurns } from '../../support/event-loop.mjs';
import { recordEvents } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 120_000 };
/** Small enough that the pull needs several batches. */
const BATCH_SIZE = 8;
/** Number of subtests started at a time. Each may spend seconds retrying a failed request. */
const SUBTEST_CONCURRENCY = 4;

/**
 * Starts a server whose database has plain documents, attachments, a conflict and a deletion.
 *
 * @param {import('node:test').TestContext} t
 */
async function setupSourceServer(t) {
  const _attachments = { a: { content_type: 'text/plain', data: 'aGVsbG8=' } };
  const docs = makeDocs(36).map((doc, index) =>
    index === 5 || index === 30 ? { ...doc, _attachments } : doc,
  );
  const server = await setupServer(t, { docs });
  const [{ rev: revToDelete }] = server.database.leaves('note-00002');
  server.database.bulkDocs(
    [
      makeReplicatedDoc('conflicted', [makeRev(2, 'a'), makeRev(1, 'f')], { branch: 'a' }),
      makeReplicatedDoc('conflicted', [makeRev(2, 'b'), makeRev(1, 'f')], { branch: 'b' }),
      makeReplicatedDoc('note-00002', [makeRev(2, 'd'), revToDelete], { _deleted: true }),
    ],
    { new_edits: false },
  );
  return server;
}

/**
 * Asserts that the target has every revision up to its own checkpoint and up to the source's
 * checkpoint.
 *
 * @param {PouchDB.Database} target
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} source
 */
async function assertCheckpointedDocsExist(target, source) {
  const [checkpointId, sourceCheckpoint] = [...source.localDocs][0] ?? [];
  const targetCheckpoint = checkpointId ? await target.get(checkpointId).catch(() => ({})) : {};
  for (const checkpoint of [sourceCheckpoint?.body ?? {}, targetCheckpoint]) {
    const { last_seq: seq } = /** @type {{ last_seq?: unknown }} */ (checkpoint);
    if (typeof seq !== 'string') continue;
    const shardSeqs = decodeSeq(seq, source.uuid, source.seqs.length);
    const coveredDocs = [...source.docs.values()].filter((doc) => doc.seq <= shardSeqs[doc.shard]);
    const leafRevsById = Object.fromEntries(
      coveredDocs.map(({ id }) => [id, source.leaves(id).map((leaf) => leaf.rev)]),
    );
    const missingRevs = await target.revsDiff(leafRevsById);
    assert.deepEqual(missingRevs, {}, `the target has every revision up to ${seq}`);
  }
}

/**
 * Returns the options for resuming a pull: with the built-in replicator in even-numbered cases, and
 * with the plugin otherwise.
 *
 * @param {number} caseNumber
 */
function getResumeOptions(caseNumber) {
  return { batch_size: BATCH_SIZE, fastSync: caseNumber % 2 === 0 ? false : undefined };
}

test('resumes a pull that fails after any number of requests', TIMEOUT, async (t) => {
  const baseline = await setupSourceServer(t);
  await createLocalDb(t, withWasm).replicate.from(baseline.url, { batch_size: BATCH_SIZE });
  const totalRequests = baseline.couch.log.length;

  const testFailureAfter = (/** @type {number} */ requestCount) =>
    t.test(`after ${requestCount} requests`, async (t) => {
      const { couch, database, url } = await setupSourceServer(t);
      const db = createLocalDb(t, withWasm);
      // The server handles two requests, but their responses are lost.
      couch.faults.add({
        when: { path: /./ },
        after: requestCount,
        times: 2,
        action: faults.resetAfterHandling(),
      });
      // All later requests fail with a permanent error, so that the pull ends without a backoff.
      couch.faults.add({
        when: { path: /./ },
        after: requestCount,
        times: Infinity,
        action: faults.status(400),
      });

      await recordEvents(db.replicate.from(url, { batch_size: BATCH_SIZE })).ended;
      couch.faults.clear();
      await assertCheckpointedDocsExist(db, database);

      await db.replicate.from(url, getResumeOptions(requestCount));
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    });

  const queue = Array.from({ length: totalRequests }, (_, index) => index);
  const runWorker = async () => {
    while (queue.length > 0) await testFailureAfter(queue.shift());
  };
  await Promise.all(Array.from({ length: SUBTEST_CONCURRENCY }, runWorker));
});

test('resumes a pull that fails at any write to the target', TIMEOUT, async (t) => {
  for (const method of ['bulkDocs', 'put']) {
    for (let failingCall = 1; failingCall <= 5; failingCall += 1) {
      await t.test(`at call ${failingCall} of ${method}()`, async (t) => {
        const { database, url } = await setupSourceServer(t);
        const db = createLocalDb(t, withWasm);
        const originalMethod = db[method];
        let calls = 0;
        db[method] = (...args) => {
          calls += 1;
          if (calls === failingCall) return Promise.reject(new Error('disk full'));
          return originalMethod.apply(db, args);
        };

        const pull = db.replicate.from(url, { batch_size: BATCH_SIZE });
        const { error } = await recordEvents(pull).ended;

        // Checkpoints are written once a second and at the end, so `put` may be called too few
        // times to reach the failing call.
        assert.equal(error?.message, calls >= failingCall ? 'disk full' : undefined);
        await assertCheckpointedDocsExist(db, database);

        db[method] = originalMethod;
        await db.replicate.from(url, getResumeOptions(failingCall));
        assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
      });
    }
  }
});

test('resumes a pull that is cancelled at any moment', TIMEOUT, async (t) => {
  const { database, url } = await setupSourceServer(t);
  const baselinePull = createLocalDb(t, withWasm).replicate.from(url, { batch_size: BATCH_SIZE });
  const totalTurns = await countTurns(baselinePull);

  // Cancels at about 20 points, spread evenly over the event loop turns of a complete pull.
  for (let turns = 0; turns < totalTurns; turns += Math.ceil(totalTurns / 20)) {
    // Remove the checkpoints of earlier targets.
    database.localDocs.clear();
    const db = createLocalDb(t, withWasm);
    const replication = db.replicate.from(url, { batch_size: BATCH_SIZE });

    await waitTurns(turns);
    replication.cancel();
    await replication;
    await assertCheckpointedDocsExist(db, database);

    await db.replicate.from(url, { batch_size: BATCH_SIZE });
    assertSameDatabase(
      takeServerSnapshot(database),
      await takeSnapshot(db),
      `after cancel() at event loop turn ${turns}, the databases`,
    );
  }
});

test('resumes a pull during which the source or the target is closed', async (t) => {
  for (const closedSide of ['target', 'source']) {
    const { couch, database, url } = await setupSourceServer(t);
    const dbName = `closed-${closedSide}`;
    const target = new withWasm(dbName, { adapter: 'memory' });
    const source = new withWasm(url);
    const dbToClose = closedSide === 'target' ? target : source;

    const replication = target.replicate.from(source, { batch_size: BATCH_SIZE });
    let closePromise;
    replication.once('change', () => {
      closePromise = dbToClose.close();
    });
    await recordEvents(replication).ended;
    await closePromise;
    await sleep(200);

    const openRequests = couch.log.filter(({ end }) => end === null);
    assert.deepEqual(openRequests, [], 'no request is left open');

    const reopenedTarget = new withWasm(dbName, { adapter: 'memory' });
    t.after(() => reopenedTarget.destroy());
    await assertCheckpointedDocsExist(reopenedTarget, database);
    await reopenedTarget.replicate.from(url, { batch_size: BATCH_SIZE });
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(reopenedTarget));
  }
});
