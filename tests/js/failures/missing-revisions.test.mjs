// Tests revisions that `_bulk_get` does not return, because a replica lags, the revision no longer
// exists, or its result is an error. Such a revision must never be skipped.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { assertCheckpointNotAhead, pullWithFaults } from '../../support/pull-with-faults.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);
const HOUR_MS = 3_600_000;
const TIMEOUT = { timeout: 60_000 };
const BULK_GET = /_bulk_get/;

/**
 * Returns the `docs` array of a `_bulk_get` result.
 *
 * @typedef {(id: string, rev: string) => object[]} ResultDocsFactory
 */

/**
 * Creates a fault action that replaces the `_bulk_get` result of one document.
 *
 * @param {string} id
 * @param {ResultDocsFactory} makeResultDocs
 */
function replaceResult(id, makeResultDocs) {
  return faults.mapJson((json, { bodyJSON }) => ({
    results: json.results.map((result, index) =>
      result.id === id ? { id, docs: makeResultDocs(id, bodyJSON.docs[index].rev) } : result,
    ),
  }));
}

test('completes if every read from a single replica finds nothing', async (t) => {
  const { database, url } = await setupServer(t, { docs: 300 });
  database.simulateReplicaLag(() => true);
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url, { batch_size: 50 });

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('pulls the current leaves of a revision that was edited and compacted away', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  const rootRev = makeRev(1, 'f');
  const shortLeafRev = makeRev(2, 'g');
  const longLeafRev = makeRev(3, 'h');
  database.bulkDocs([makeReplicatedDoc('conflicted', [rootRev], { version: 1 })], {
    new_edits: false,
  });
  // Edit and compact after the changes were read, but before the documents are fetched.
  let hasCompacted = false;
  database.onRequest = (request) => {
    if (!BULK_GET.test(request.url) || hasCompacted) return;
    hasCompacted = true;
    const [{ rev: noteRev }] = database.leaves('note-00004');
    database.bulkDocs(
      [
        makeReplicatedDoc('conflicted', [shortLeafRev, rootRev], { version: 2 }),
        makeReplicatedDoc('conflicted', [longLeafRev, makeRev(2, 'h'), rootRev], { version: 3 }),
        makeReplicatedDoc('note-00004', [makeRev(2, 'i'), noteRev], { edited: true }),
      ],
      { new_edits: false },
    );
    database.compact();
  };
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url, { batch_size: 5 });

  assert.equal(hasCompacted, true);
  const conflictedDoc = (await takeSnapshot(db)).docs.get('conflicted');
  assert.deepEqual(
    Object.keys(conflictedDoc?.leaves ?? {}).sort(),
    [shortLeafRev, longLeafRev].sort(),
    'one requested revision is replaced by both of its leaves',
  );
  assert.equal((await db.get('note-00004')).edited, true);

  await db.replicate.from(url);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.ok(couch.countRequests(BULK_GET) > 0);
});

/**
 * The ways in which servers report a revision that they do not have.
 *
 * @type {Record<string, ResultDocsFactory>}
 */
const MISSING_REVISION_FORMATS = {
  "in CouchDB's format": (id, rev) => [
    { error: { id, rev, error: 'not_found', reason: 'missing' } },
  ],
  "in PouchDB Server's format": (_id, rev) => [{ missing: rev }],
};

/**
 * The ways in which gateways leave a revision out.
 *
 * @type {Record<string, ResultDocsFactory>}
 */
const OMISSION_FORMATS = { 'as an empty object': () => [{}], 'as an empty list': () => [] };

/**
 * Replaces the result of one document in all responses, until the returned fault is removed.
 *
 * @param {import('../../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} couch
 * @param {ResultDocsFactory} makeResultDocs
 */
function alwaysReplaceResult(couch, makeResultDocs) {
  const action = replaceResult('note-00007', makeResultDocs);
  return couch.faults.add({ when: { path: BULK_GET }, times: Infinity, action });
}

/**
 * Starts a live pull, and returns once it has reported that `note-00007` is missing.
 *
 * @param {import('node:test').TestContext} t
 * @param {any} PouchDB
 * @param {object} [options]
 */
async function startBlockedPull(t, PouchDB, options = {}) {
  const server = await setupServer(t, { docs: 20 });
  const fault = alwaysReplaceResult(server.couch, MISSING_REVISION_FORMATS["in CouchDB's format"]);
  const db = createLocalDb(t, PouchDB);
  const pull = db.replicate.from(server.url, { live: true, retry: true, ...options });
  await waitForEvent(pull, 'paused', (error) => /note-00007/.test(error?.message));
  return { ...server, fault, db, pull };
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  for (const [format, makeResultDocs] of Object.entries(MISSING_REVISION_FORMATS)) {
    test(`${variant}: fails, and later pulls a revision that is missing ${format}`, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 60 });
      const fault = alwaysReplaceResult(couch, makeResultDocs);
      const db = createLocalDb(t, PouchDB);

      const pull = db.replicate.from(url, { batch_size: 10 });
      await assert.rejects(pull.then(), { code: 'fast_sync_row', message: /note-00007.*missing/ });
      assert.equal((await db.info()).doc_count, 7);
      assert.deepEqual(pull.fastSync.stats.goneRevisions, []);

      fault.remove();
      await db.replicate.from(url);
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    });
  }

  for (const [format, makeResultDocs] of Object.entries(OMISSION_FORMATS)) {
    test(`${variant}: skips and reports a revision that is omitted ${format}`, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 60 });
      alwaysReplaceResult(couch, makeResultDocs);
      const db = createLocalDb(t, PouchDB);

      const pull = db.replicate.from(url, { batch_size: 10 });
      const result = await pull;

      const builtinResult = await createLocalDb(t, builtin).replicate.from(url);
      assert.equal(result.docs_written, builtinResult.docs_written);
      assert.equal(result.last_seq, database.updateSeq);
      const [{ rev }] = database.leaves('note-00007');
      assert.deepEqual(pull.fastSync.stats.goneRevisions, [`note-00007@${rev}`]);
      // The checkpoint has advanced past the revision, so the next pull reads nothing.
      assert.equal((await db.replicate.from(url)).docs_read, 0);
    });
  }

  test(`${variant}: a live pull waits an hour for a missing revision`, TIMEOUT, async (t) => {
    const options = { back_off_function: () => 60_000 };
    const { couch, database, fault, db, pull } = await startBlockedPull(t, PouchDB, options);

    database.put({ _id: 'later' });
    couch.clearLog();
    await sleep(HOUR_MS);
    assert.equal((await db.info()).doc_count, 7);
    const downloadCount = couch.countRequests(BULK_GET);
    // Before each backoff, three attempts ask one replica, and then all.
    assert.ok(downloadCount <= 60 * 3 * 2, `${downloadCount} downloads`);

    fault.remove();
    await waitForEvent(pull, 'paused', (error) => !error);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    pull.cancel();
  });

  test(`${variant}: a live pull stops waiting for a purged revision`, TIMEOUT, async (t) => {
    const { database, db, url, pull } = await startBlockedPull(t, PouchDB);

    database.purge('note-00007');
    await waitForEvent(pull, 'paused', (error) => !error);
    pull.cancel();
    await pull;

    const nextResult = await db.replicate.from(url);
    assert.equal(nextResult.docs_read, 0);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });

  test(`${variant}: completes if a revision is purged after the feed has listed it`, async (t) => {
    const { database, url } = await setupServer(t, { docs: 20 });
    database.onRequest = ({ url: path }) => {
      if (BULK_GET.test(path)) database.purge('note-00007');
    };

    const result = await createLocalDb(t, PouchDB).replicate.from(url);

    assert.equal(result.docs_written, 19);
  });
}

/** Errors in the result of one document, and the message with which the pull should fail. */
const RESULT_ERRORS = [
  {
    description: 'a cluster error',
    fields: { error: 'internal_fabric_error', reason: 'No DB shards could be opened.' },
    expectedMessage: /note-00025.*internal_fabric_error.*No DB shards/,
  },
  {
    description: 'a "forbidden" error',
    fields: { error: 'forbidden', reason: 'access denied' },
    expectedMessage: /note-00025.*forbidden.*access denied/,
  },
  {
    description: 'an unnamed error',
    fields: { reason: 'unknown cause' },
    expectedMessage: /note-00025.*unknown cause/,
  },
];

for (const { description, fields, expectedMessage } of RESULT_ERRORS) {
  /** @type {ResultDocsFactory} */
  const makeErrorResult = (id, rev) => [{ error: { id, rev, ...fields } }];

  test(
    `writes earlier batches, then fails, if a document always returns ${description}`,
    TIMEOUT,
    async (t) => {
      const outcome = await pullWithFaults(t, withWasm, {
        options: { batch_size: 10 },
        prepare({ couch }) {
          couch.faults.add({
            when: { path: BULK_GET },
            times: Infinity,
            action: replaceResult('note-00025', makeErrorResult),
          });
        },
      });

      assert.equal(outcome.error.code, 'fast_sync_row');
      assert.match(outcome.error.message, expectedMessage);
      for (const id of outcome.sourceIds.slice(0, 20)) {
        assert.ok(outcome.writtenIds.has(id), `${id} was written`);
      }
      assertCheckpointNotAhead(outcome);
    },
  );

  test(`retries a document that returns ${description} once`, async (t) => {
    const { error, result } = await pullWithFaults(t, withWasm, {
      options: { batch_size: 10 },
      prepare({ couch }) {
        couch.faults.add({
          when: { path: BULK_GET },
          times: 1,
          action: replaceResult('note-00002', makeErrorResult),
        });
      },
    });

    assert.equal(error, undefined);
    assert.equal(result.docs_written, 60);
  });
}

test('accepts _bulk_get results that are reversed or sorted by ID', async (t) => {
  const reverseResults = faults.mapJson(({ results }) => ({ results: results.toReversed() }));
  const sortResults = faults.mapJson(({ results }) => ({
    results: results.toSorted((a, b) => (a.id < b.id ? -1 : 1)),
  }));

  for (const action of [reverseResults, sortResults]) {
    const { error, result } = await pullWithFaults(t, withWasm, {
      docs: makeDocs(30).toReversed(),
      prepare({ couch, database }) {
        const [{ rev: parentRev }] = database.leaves('note-00004');
        const conflictingLeaves = ['a', 'b', 'c'].map((branch) =>
          makeReplicatedDoc('note-00004', [makeRev(2, branch), parentRev], { branch }),
        );
        database.bulkDocs(conflictingLeaves, { new_edits: false });
        couch.faults.add({ when: { path: BULK_GET }, times: Infinity, action });
      },
    });

    assert.equal(error, undefined);
    assert.equal(result.docs_written, 32);
  }
});

test('never writes a document that it did not request', TIMEOUT, async (t) => {
  for (const isFirstResult of [false, true]) {
    /** @type {{ hits: number }} */
    let fault;
    const { db, error, docs } = await pullWithFaults(t, withWasm, {
      prepare({ couch }) {
        fault = couch.faults.add({
          when: { path: BULK_GET },
          times: Infinity,
          action: faults.unexpectedResult({ id: 'unexpected', first: isFirstResult }),
        });
      },
    });

    assert.ok(fault.hits > 0, 'the server has sent the unrequested document');
    if (error) assert.equal(error.code, 'fast_sync_bad_shape');
    const isEmitted = docs.some((idAndRev) => idAndRev.startsWith('unexpected '));
    assert.ok(!isEmitted, 'no `change` event has the unrequested document');
    const { rows } = await db.allDocs({ keys: ['unexpected'] });
    assert.equal(rows[0].error, 'not_found');
  }
});

test('creates no conflict when updating a first revision fetched without history', async (t) => {
  const { database, url } = await setupServer(t, { docs: 30 });
  const pluginDb = createLocalDb(t, withWasm);
  const builtinDb = createLocalDb(t, builtin);
  for (const db of [pluginDb, builtinDb]) await db.replicate.from(url);

  for (let edit = 0; edit < 3; edit += 1) database.put({ ...database.get('note-00009'), edit });
  for (const db of [pluginDb, builtinDb]) await db.replicate.from(url);

  const pluginSnapshot = await takeSnapshot(pluginDb);
  const builtinSnapshot = await takeSnapshot(builtinDb);
  assertSameDatabase(builtinSnapshot, pluginSnapshot);
  assert.deepEqual(pluginSnapshot.docs.get('note-00009')?.conflicts, []);
  assertSameDatabase(takeServerSnapshot(database), pluginSnapshot);
});

// PouchDB 7's built-in replicator writes the winning revision again instead, in every direction.
test('PouchDB 7: replicates a generation 1 tombstone if the target has the winner', async (t) => {
  const { withWasm: PouchDB } = getPouchVariants(7);
  const tombstone = makeReplicatedDoc('conflicted', [makeRev(1, 'a')], { _deleted: true });
  const winner = makeReplicatedDoc('conflicted', [makeRev(1, 'b')], { text: 'winner' });
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, PouchDB);
  const pushTarget = couch.db('pushed');
  const copyTarget = couch.db('copied');
  database.bulkDocs([tombstone, winner], { new_edits: false });
  for (const target of [pushTarget, copyTarget]) target.bulkDocs([winner], { new_edits: false });
  await db.bulkDocs([winner], { new_edits: false });

  const pull = await db.replicate.from(url);
  const push = await db.replicate.to(couch.dbUrl('pushed'));
  const copy = await PouchDB.replicate(url, couch.dbUrl('copied'));

  assert.deepEqual([pull.docs_written, push.docs_written, copy.docs_written], [1, 1, 1]);
  const targetSnapshots = [
    await takeSnapshot(db),
    takeServerSnapshot(pushTarget),
    takeServerSnapshot(copyTarget),
  ];
  for (const snapshot of targetSnapshots)
    assertSameDatabase(takeServerSnapshot(database), snapshot);
});
