// Tests pushes with server and network faults. Every document must be stored exactly once, and
// rejected documents must be reported in the same way as by PouchDB's built-in replicator.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testParity, getPouchVariants, summarizeError } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { summarizeResult, recordEvents } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} FakeCouchDB */

const { withWasm } = getPouchVariants(9);
const BULK_DOCS = { path: /_bulk_docs/ };

/**
 * Defines a test that pushes 600 documents, one of which has two leaves, and checks that the server
 * stores each of the 601 revisions exactly once.
 *
 * @param {string} faultDescription - Completes the title of the test.
 * @param {(couch: FakeCouchDB, t: import('node:test').TestContext) => void} injectFaults
 * @param {object} [options] - Replication options.
 */
function testPushDespite(faultDescription, injectFaults, options = {}) {
  test(`stores every revision once despite ${faultDescription}`, { timeout: 60_000 }, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(600));
    const firstDoc = await db.get('note-00000');
    const conflictingLeaf = { ...firstDoc, _rev: '1-b0b', _revisions: { start: 1, ids: ['b0b'] } };
    await db.bulkDocs([conflictingLeaf], { new_edits: false });
    injectFaults(couch, t);

    const { result, error } = await recordEvents(db.replicate.to(url, options)).ended;

    assert.equal(error, undefined);
    assert.deepEqual([result.docs_written, result.doc_write_failures], [601, 0]);
    assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
    // Each revision advances the server's update sequence at most once.
    const updateCount = parseInt(database.updateSeq, 10);
    assert.ok(updateCount <= 601, `${updateCount} updates`);
  });
}

/**
 * Replaces an error's stack trace with its type, so that two replicators' errors can be compared.
 *
 * @param {Error & { id: string }} error
 */
function toComparableError({ stack, ...fields }) {
  return { ...fields, stack: typeof stack };
}

/**
 * @param {{ id: string }} a
 * @param {{ id: string }} b
 */
function compareById(a, b) {
  return a.id < b.id ? -1 : 1;
}

test('keeps requests under 1 MiB, a common default limit of proxies', async (t) => {
  const { couch, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const text = 'x'.repeat(100_000);
  await db.bulkDocs(makeDocs(25).map((doc) => ({ ...doc, text })));

  await db.replicate.to(url);

  const requestSizes = couch.findRequests(/_bulk_docs/).map(({ bytesIn }) => bytesIn);
  assert.ok(
    requestSizes.length >= 3 && Math.max(...requestSizes) < 2 ** 20,
    `request sizes: ${requestSizes.join(', ')}`,
  );
});

for (const [failure, action] of Object.entries({
  'a connection reset before the write': faults.resetBeforeHandling(),
  'a connection reset after the write': faults.resetAfterHandling(),
  'a truncated response': faults.truncate(1),
  'an HTML page with status 502': faults.html(502),
  'an HTML page with status 200': faults.html(200),
  'status 429 with Retry-After': faults.status(
    429,
    { error: 'too_many_requests', reason: 'slow down' },
    { 'Retry-After': '0.05' },
  ),
  'status 503': faults.status(503),
  'status 500': faults.status(500),
})) {
  testPushDespite(`${failure} for every other request`, (couch) => {
    let writeCount = 0;
    const isOddNumberedWrite = ({ url }) => {
      if (!BULK_DOCS.path.test(url)) return false;
      writeCount += 1;
      return writeCount % 2 === 1;
    };
    couch.faults.add({ when: isOddNumberedWrite, times: 6, action });
  });
}

testPushDespite(
  'two requests that hang',
  (couch) => couch.faults.add({ when: BULK_DOCS, times: 2, after: 1, action: faults.hang() }),
  { fastSync: { stallTimeout: 1000 } },
);

testPushDespite('several kinds of faults in one push', (couch, t) => {
  const writeFailures = [
    faults.resetAfterHandling(),
    faults.status(503),
    faults.resetBeforeHandling(),
    faults.html(502),
  ];
  for (const [index, action] of writeFailures.entries()) {
    couch.faults.add({ when: BULK_DOCS, after: index, times: 1, action });
  }
  couch.faults.add({
    when: { path: /_revs_diff/ },
    times: 2,
    action: faults.resetBeforeHandling(),
  });
  const checkpointFault = couch.faults.add({
    when: { method: 'PUT', path: /_local/ },
    action: faults.status(503),
  });
  t.after(() => assert.equal(checkpointFault.hits, 1, 'a checkpoint write has failed'));
});

testPushDespite('a request size limit of 5 kB', (couch) => {
  couch.limits.maxRequestSize = 5_000;
});

testParity(
  'fails with a 413 if a document is too large',
  async ({ db, url, couch, database, usesPlugin }) => {
    await db.bulkDocs([...makeDocs(60), { _id: 'note-large', text: 'x'.repeat(5_000) }]);
    couch.limits.maxDocumentSize = 4_000;
    database.limits = couch.limits;

    const { events, changes, error } = await recordEvents(db.replicate.to(url)).ended;

    // The built-in replicator writes none of the batch, and cannot identify the document.
    if (usesPlugin) {
      assert.equal(database.docs.size, 60);
      assert.equal(error.result.errors[0].id, 'note-large');
      const { _id, _rev } = await db.get('note-large');
      assert.deepEqual([error.name, error.id, error.rev], ['document_too_large', _id, _rev]);
      const reportedCount = changes.reduce((sum, { docs }) => sum + docs, 0);
      assert.equal(reportedCount, 60, 'the earlier documents emit a change');
    }
    return { events: events.filter((name) => name !== 'change'), status: error.status };
  },
  {
    check({ status }) {
      assert.equal(status, 413);
    },
  },
);

testParity(
  'reports the documents that a validation function rejects',
  async ({ db, url, database }) => {
    database.put({
      _id: '_design/check',
      validate_doc_update: `function (doc) {
        if (/3$/.test(doc._id)) throw { forbidden: 'ID ends in 3' };
        if (/4$/.test(doc._id)) throw { unauthorized: 'ID ends in 4' };
      }`,
    });
    await db.bulkDocs(makeDocs(120));

    const deniedErrors = [];
    const replication = db.replicate.to(url);
    replication.on('denied', (error) => deniedErrors.push(toComparableError(error)));
    const { events, result } = await recordEvents(replication).ended;

    return {
      events: events.filter((name) => name !== 'change'),
      deniedErrors: deniedErrors.sort(compareById),
      result: {
        ...summarizeResult(result),
        errors: result.errors.map(toComparableError).sort(compareById),
      },
      storedIds: [...database.docs.keys()].sort(),
    };
  },
  {
    check({ deniedErrors, result, storedIds }) {
      // The server has the 96 accepted documents and the design document.
      assert.deepEqual(
        [deniedErrors.length, result.doc_write_failures, storedIds.length],
        [24, 24, 97],
      );
    },
  },
);

test('resends denied documents with `doc_ids` once the server accepts them', async (t) => {
  const { database, url } = await setupServer(t);
  const [designDoc] = database.bulkDocs([
    {
      _id: '_design/check',
      validate_doc_update:
        "function (doc) { if (/3$/.test(doc._id)) throw { forbidden: 'ID ends in 3' }; }",
    },
  ]);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(20));
  /** @type {{ id: string, rev: string }[]} */
  const denials = [];
  const push = (/** @type {object} */ options) =>
    db.replicate.to(url, options).on('denied', (denial) => denials.push(denial));

  await push({});
  const { _rev: deniedRev } = await db.get('note-00003');
  const [firstDenial] = denials.map(({ id, rev }) => [id, rev]).sort();
  assert.deepEqual(firstDenial, ['note-00003', deniedRev]);

  // While the validation function exists, both documents are denied a second time.
  const resendOptions = { doc_ids: denials.map(({ id }) => id), checkpoint: false };
  await push(resendOptions);
  assert.equal(denials.length, 4);

  database.bulkDocs([{ _id: designDoc.id, _rev: designDoc.rev, _deleted: true }]);
  const result = await push(resendOptions);
  assert.deepEqual([result.docs_written, denials.length], [2, 4]);
  const storedRevs = database.leaves('note-00003').map(({ rev }) => rev);
  assert.deepEqual(storedRevs, [deniedRev]);
});

testParity(
  'a pushed validation function does not reject the documents in its own batch',
  async ({ db, url, database }) => {
    const designDoc = {
      _id: '_design/check',
      validate_doc_update: "function () { throw { forbidden: 'read only' }; }",
    };
    await db.bulkDocs([designDoc, ...makeDocs(120)]);
    const firstPush = await recordEvents(db.replicate.to(url, { batch_size: 200 })).ended;

    await db.bulkDocs(makeDocs(5, 500));
    const secondPush = await recordEvents(db.replicate.to(url, { batch_size: 200 })).ended;

    return {
      firstResult: summarizeResult(firstPush.result),
      secondPushFailures: secondPush.result.doc_write_failures,
      storedCount: database.docs.size,
    };
  },
  {
    check({ firstResult, secondPushFailures, storedCount }) {
      assert.deepEqual([firstResult.docs_written, secondPushFailures, storedCount], [121, 5, 121]);
    },
  },
);

for (const { cause, status, body } of [
  {
    cause: 'the session expires',
    status: 401,
    body: { error: 'unauthorized', reason: 'You are not authorized to access this db.' },
  },
  {
    cause: 'the user has no write access',
    status: 403,
    body: { error: 'forbidden', reason: 'access denied' },
  },
  {
    cause: 'the server has an internal error',
    status: 500,
    body: { error: 'internal_server_error', reason: 'No DB shards could be opened.' },
  },
]) {
  testParity(
    `fails with a ${status} if ${cause}`,
    async ({ db, url, couch }) => {
      await db.bulkDocs(makeDocs(60));
      couch.faults.add({ when: BULK_DOCS, times: Infinity, action: faults.status(status, body) });

      const { events, error } = await recordEvents(db.replicate.to(url)).ended;

      return { events, error: summarizeError(error), failures: error.result.doc_write_failures };
    },
    {
      check({ error }) {
        assert.equal(error.status, status);
      },
    },
  );
}

test('fails with a 401 from _revs_diff while an earlier batch is being written', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 5 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(3_000));
  couch.faults.add({ when: BULK_DOCS, times: Infinity, action: faults.delay(300) });
  couch.faults.add({
    when: { path: /_revs_diff/ },
    after: 1,
    times: Infinity,
    action: faults.status(401, { error: 'unauthorized', reason: 'Name or password is incorrect.' }),
  });

  await assert.rejects(db.replicate.to(url, { batch_size: 500 }), {
    status: 401,
    name: 'unauthorized',
  });
});

test('resumes a failed push without resending stored documents', async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(300));
  const fault = couch.faults.add({
    when: BULK_DOCS,
    after: 3,
    times: Infinity,
    action: faults.status(500),
  });
  const { error } = await recordEvents(db.replicate.to(url, { batch_size: 50 })).ended;
  assert.equal(error.status, 500);
  const storedCount = database.docs.size;
  assert.ok(storedCount > 0 && storedCount < 300, `${storedCount} documents were stored`);

  fault.remove();
  couch.clearLog();
  await db.replicate.to(url, { batch_size: 50 });

  assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
  const sentDocs = couch.findRequests(/_bulk_docs/).flatMap(({ bodyJSON }) => bodyJSON.docs);
  assert.equal(sentDocs.length, 300 - storedCount, 'only the remaining documents are sent');
});

test('counts retried writes, and fails if every write hangs', { timeout: 60_000 }, async (t) => {
  const { couch, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);

  await db.bulkDocs(makeDocs(20));
  couch.faults.add({ when: BULK_DOCS, times: 2, action: faults.status(503) });
  const push = db.replicate.to(url);
  await push;
  assert.equal(push.fastSync.stats.retries, 2);

  await db.bulkDocs(makeDocs(20, 100));
  couch.faults.add({ when: BULK_DOCS, times: Infinity, action: faults.hang() });
  await assert.rejects(db.replicate.to(url, { fastSync: { stallTimeout: 1000 } }), {
    code: 'fast_sync_stalled',
  });
});
