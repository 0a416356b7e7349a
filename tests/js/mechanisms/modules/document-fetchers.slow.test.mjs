// Tests the downloads of the planned route against a server with faults. Complete replications are
// compared in parity/fetcher-parity.slow.test.mjs.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { openDatabase, serverOf } from '../../../../js/databases/open.ts';
import { LockoutGuard } from '../../../../js/http/lockout-guard.ts';
import fastSync from '../../../../js/index.ts';
import { Log } from '../../../../js/core/log.ts';
import { StatsCollector } from '../../../../js/core/stats.ts';
import { fetchDocuments, standaloneContextOf } from '../../../../js/transfer/transfer.ts';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { loadFreshPouchDB, createLocalDb } from '../../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../../support/fixtures.mjs';
import {
  assertSameDatabase,
  takeServerSnapshot,
  takeSnapshot,
} from '../../../support/snapshot.mjs';
import '../../../support/virtual-time.mjs';

/** @import { Doc, RevisionRef } from '../../../../js/protocol/types.ts' */
/** @import { Options } from '../../../../js/public-types.ts' */
/** @import { Database } from '../../../../tools/servers/fake-couchdb/database.mjs' */
/** @import { FakeCouchDBOptions } from '../../../../tools/servers/fake-couchdb/index.mjs' */

const PouchDB = loadFreshPouchDB().plugin(fastSync);
const TEST_OPTIONS = { timeout: 60_000 };
const BULK_GET = { path: /_bulk_get/ };
const ANY_REQUEST = { path: /./ };

/**
 * Starts a server and creates an empty local database. `options` in the result is for
 * {@link fetchAll}, and `abort` stops that.
 *
 * @param {import('node:test').TestContext} t
 * @param {FakeCouchDBOptions & { docs?: number | object[], pluginOptions?: Options, user?: string
 *   }} [setup] `user` is the user to log in as.
 */
async function setupDatabases(t, { pluginOptions = {}, user, ...serverOptions } = {}) {
  const { couch, database } = await setupServer(t, serverOptions);
  const db = createLocalDb(t, PouchDB);
  const stats = new StatsCollector();
  const log = new Log();
  const openOptions = { stats, log, pluginOptions };
  const remote = new PouchDB(couch.dbUrl('db', { user }));
  const source = await openDatabase(remote, openOptions);
  const target = await openDatabase(db, openOptions);
  const controller = new AbortController();
  t.after(() => {
    controller.abort();
    source.close();
  });
  const options = {
    ...standaloneContextOf(source, target, openOptions),
    signal: controller.signal,
  };
  return { couch, database, db, options, abort: () => controller.abort() };
}

/**
 * @param {Database} database
 * @returns {RevisionRef[]}
 */
function listLeaves(database) {
  return [...database.docs.keys()].flatMap((id) =>
    database.leaves(id).map(({ rev }) => ({ id, rev })),
  );
}

/**
 * @param {Doc[]} docs
 * @returns {RevisionRef[]}
 */
function toRevisions(docs) {
  return docs.map(({ _id, _rev }) => ({ id: _id, rev: _rev }));
}

/** Fetches revisions until one fails. `counts` holds the number of documents in each part. */
async function fetchAll(options, revisions) {
  const parts = [];
  const onDocs = (docs) => void parts.push(docs);
  const error = await fetchDocuments(options, revisions, onDocs, options).catch((error) => error);
  return { docs: parts.flat(), error, counts: parts.map(({ length }) => length) };
}

describe('fetching documents', TEST_OPTIONS, () => {
  test('requests each revision once, and returns the documents in order', async (t) => {
    const { couch, database, db, options } = await setupDatabases(t, { docs: 1500 });
    database.bulkDocs(
      [
        makeReplicatedDoc('conflicted', [makeRev(2, 'a'), makeRev(1, 'c')], { branch: 'a' }),
        makeReplicatedDoc('conflicted', [makeRev(2, 'b'), makeRev(1, 'c')], { branch: 'b' }),
        makeReplicatedDoc('deleted', [makeRev(2, 'd'), makeRev(1, 'd')], { _deleted: true }),
      ],
      { new_edits: false },
    );
    const revisions = listLeaves(database);

    const { docs, counts } = await fetchAll(options, revisions);

    assert.deepEqual(toRevisions(docs), revisions);
    assert.ok(counts[0] < 1000, 'the first documents are returned before the others arrive');
    const requestedRevisions = couch
      .findRequests(BULK_GET.path)
      .flatMap(({ bodyJSON }) => bodyJSON.docs);
    assert.equal(requestedRevisions.length, revisions.length);
    await db.bulkDocs({ docs, new_edits: false });
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });

  test('fetches every revision despite a series of transient faults', async (t) => {
    const { couch, database, options } = await setupDatabases(t, {
      docs: 700,
      pluginOptions: { stallTimeout: 1000 },
    });
    const actions = [
      faults.resetBeforeHandling(),
      faults.truncate(9_000, { reset: true }),
      faults.status(503, {}, { 'Retry-After': '0.1' }),
      faults.html(502),
      faults.truncate(4_000),
      faults.hang(),
      faults.resetAfterHandling(),
      faults.html(200),
      faults.truncateResults(3),
    ];
    for (const [index, action] of actions.entries()) {
      couch.faults.add({ when: BULK_GET, after: index % 2, action });
    }
    const revisions = listLeaves(database);

    const { docs, error } = await fetchAll(options, revisions);

    assert.deepEqual([toRevisions(docs), error], [revisions, undefined]);
  });

  for (const [response, action] of Object.entries({
    'a 403 page': faults.html(403),
    'a 400 error': faults.status(400, { error: 'bad_request', reason: 'invalid' }),
    'a 502 page': faults.html(502),
  })) {
    for (const blockedId of ['note-00000', 'note-00123']) {
      test(`isolates ${blockedId} if a firewall blocks it with ${response}`, async (t) => {
        const { couch, database, options } = await setupDatabases(t, { docs: 200 });
        couch.faults.add({ when: faults.requestContains(blockedId), times: Infinity, action });

        const { docs, error } = await fetchAll(options, listLeaves(database));

        assert.equal(docs.length, Number(blockedId.slice(-5)));
        assert.equal(error.id, blockedId);
        const requestCount = couch.countRequests(/_bulk_get|note/);
        // If its very first `_bulk_get` fails, PouchDB sends a GET for each document too.
        const maxCount = blockedId === 'note-00000' ? 210 : 60;
        assert.ok(requestCount < maxCount, `${requestCount} requests`);
      });
    }

    test(`reports the only revision as failed if it is blocked with ${response}`, async (t) => {
      const { couch, database, options } = await setupDatabases(t, { docs: 10 });
      const revision = listLeaves(database)[3];
      couch.faults.add({ when: faults.requestContains(revision.id), times: Infinity, action });

      const { docs, error } = await fetchAll(options, [revision]);

      assert.deepEqual([docs.length, error.id], [0, revision.id]);
    });
  }

  for (const [failure, action] of Object.entries({
    'a 403 page': faults.html(403),
    'a 500 error': faults.status(500),
    'a connection reset': faults.resetBeforeHandling(),
  })) {
    test(`rejects without trying each document if all requests get ${failure}`, async (t) => {
      const { couch, database, options } = await setupDatabases(t, { docs: 500 });
      couch.faults.add({ when: ANY_REQUEST, times: Infinity, action });

      const { docs, error } = await fetchAll(options, listLeaves(database));

      assert.ok(error && docs.length === 0);
      assert.ok(couch.countRequests() < 60, `${couch.countRequests()} requests`);
    });
  }

  test('does not retry if the server rejects the password', async (t) => {
    const { couch, database, options } = await setupDatabases(t, {
      docs: 500,
      users: { admin: 'secret' },
      user: 'admin',
    });
    await serverOf(options.source)?.isCouchDB();
    couch.clearLog();
    const body = { error: 'unauthorized', reason: 'Name or password is incorrect.' };
    couch.faults.add({ when: ANY_REQUEST, times: Infinity, action: faults.status(401, body) });

    const { error } = await fetchAll(options, listLeaves(database));

    assert.deepEqual([error.name, error.status], ['unauthorized', 401]);
    assert.ok(couch.countRequests() <= 3, `${couch.countRequests()} requests`);
  });

  test('falls back to single GETs without _bulk_get, also in later transfers', async (t) => {
    const { couch, database, options, abort } = await setupDatabases(t, { docs: 60 });
    couch.faults.add({
      when: BULK_GET,
      times: Infinity,
      action: faults.status(404, { error: 'not_found', reason: 'missing' }),
    });
    couch.faults.add({
      when: { path: /note-00010/ },
      times: Infinity,
      action: faults.status(500),
    });
    const revisions = listLeaves(database);

    const { docs, error } = await fetchAll(options, revisions);

    assert.deepEqual([docs.length, error.id], [10, 'note-00010']);

    abort();
    couch.clearLog();
    const laterResult = await fetchAll({ ...options, signal: t.signal }, revisions.slice(0, 5));

    assert.equal(laterResult.docs.length, 5);
    assert.equal(couch.countRequests(BULK_GET.path), 0);
  });

  test('fetches attachments whether or not the server accepts attachments=true', async (t) => {
    const docsWithAttachments = makeDocs(40, 100).map((doc, index) => {
      const data = btoa(`hello ${'x'.repeat(index * 999)}`);
      return { ...doc, _attachments: { 'a b/c.txt': { content_type: 'text/plain', data } } };
    });

    for (const acceptsParameter of [true, false]) {
      const { couch, database, db, options } = await setupDatabases(t, {
        docs: [...makeDocs(60), ...docsWithAttachments],
      });
      if (!acceptsParameter) {
        couch.faults.add({
          when: { path: /attachments=true/ },
          times: Infinity,
          action: faults.status(406, 'Not acceptable'),
        });
      }

      const { docs } = await fetchAll(options, listLeaves(database));

      await db.bulkDocs({ docs, new_edits: false });
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    }
  });

  test('fetches documents that are larger than maxBufferBytes', async (t) => {
    const sourceDocs = makeDocs(12).map((doc, index) => ({
      ...doc,
      text: 'x'.repeat(index % 3 === 0 ? 200_000 : 20),
    }));

    const { database, options } = await setupDatabases(t, {
      docs: sourceDocs,
      pluginOptions: { maxBufferBytes: 65_536 },
    });
    const revisions = listLeaves(database);

    const { docs } = await fetchAll(options, revisions);

    assert.deepEqual(toRevisions(docs), revisions);
  });

  test('replaces superseded revisions with their leaves, and reports missing ones', async (t) => {
    const { database, options } = await setupDatabases(t);
    const firstRev = makeRev(1, 'root');
    database.bulkDocs(
      ['edited', 'conflicted', 'unchanged'].map((id) => makeReplicatedDoc(id, [firstRev])),
      { new_edits: false },
    );
    database.bulkDocs(
      [
        makeReplicatedDoc('edited', [makeRev(2, 'edit'), firstRev], { edited: true }),
        makeReplicatedDoc('conflicted', [makeRev(2, 'a'), firstRev]),
        makeReplicatedDoc('conflicted', [makeRev(2, 'b'), firstRev]),
      ],
      { new_edits: false },
    );
    database.compact();
    const ids = ['edited', 'conflicted', 'unchanged', 'absent'];
    const revisions = ids.map((id) => ({ id, rev: firstRev }));

    const { docs, error } = await fetchAll(options, revisions);

    assert.match(error.message, /^absent at .* missing$/);
    const fetchedIds = new Set(docs.map(({ _id }) => _id));
    assert.deepEqual(fetchedIds, new Set(['edited', 'conflicted', 'unchanged']));
    for (const doc of docs) assert.ok(doc._revisions, `${doc._id} has a revision history`);
  });

  test('extends the timeout for a document that always exceeds stallTimeout', async (t) => {
    const { couch, database, options } = await setupDatabases(t, {
      docs: 3,
      pluginOptions: { stallTimeout: 1000 },
    });
    couch.faults.add({
      when: faults.requestContains('note-00001'),
      times: Infinity,
      action: faults.delay(3_000),
    });

    const { docs, error } = await fetchAll(options, listLeaves(database));

    assert.deepEqual([docs.length, error], [3, undefined]);
    assert.ok(options.stats.snapshot().retries > 0);
  });

  test('rejects and sends no more requests after an abort', async (t) => {
    const { couch, database, options, abort } = await setupDatabases(t, { docs: 100 });
    couch.faults.add({ when: BULK_GET, times: Infinity, action: faults.delay(50) });
    setTimeout(abort, 20);

    const { error } = await fetchAll(options, listLeaves(database));

    assert.match(error.message, /cancelled/);
    // Requests that were already sent may still reach the server.
    await sleep(100);
    const requestCount = couch.countRequests();
    await sleep(100);
    assert.equal(couch.countRequests(), requestCount);
  });
});

test('does not time out a request that is still queued', TEST_OPTIONS, async (t) => {
  const { database, options } = await setupDatabases(t, {
    docs: 1,
    pluginOptions: { stallTimeout: 1000 },
  });
  // Every request waits in the lockout guard's queue for longer than `stallTimeout`.
  const { acquire } = LockoutGuard.prototype;
  t.mock.method(LockoutGuard.prototype, 'acquire', async function (signal) {
    await sleep(1200);
    return acquire.call(this, signal);
  });

  const { docs } = await fetchAll(options, listLeaves(database));

  assert.equal(docs.length, 1);
  assert.equal(options.stats.snapshot().retries, 0);
});
