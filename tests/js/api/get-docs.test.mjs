// Tests the standalone functions `getDocs()` and `bulkGet()`. They must behave like PouchDB's
// internal `getDocs()` and like `db.bulkGet()`.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bulkGet, getDocs } from '../../../dist/index.js';
import { getPouchVariants, summarizeError } from '../../support/parity.mjs';
import { serializeBody } from '../../../tools/servers/fake-couchdb/http.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { createLocalDb, loadBuiltinGetDocs } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../../dist/index.js').BulkGetOptions} BulkGetOptions */
/** @typedef {import('../../support/replication.mjs').ServerDatabase} ServerDatabase */

const { builtin, withWasm: PouchDB } = getPouchVariants(9);

/**
 * Starts a server with `plainDocCount` plain documents and four more leaves: two conflicting ones
 * with different data under the same attachment name, a tombstone, and one with a text attachment.
 *
 * @param {import('node:test').TestContext} t
 * @param {number} [plainDocCount]
 */
async function setupSource(t, plainDocCount = 30) {
  const server = await setupServer(t, { docs: makeDocs(plainDocCount) });
  server.database.bulkDocs(
    [
      makeReplicatedDoc('conflicted', [makeRev(2, 'a'), makeRev(1, 'f')], {
        branch: 'a',
        _attachments: { a: { content_type: 'image/png', data: 'AAAA' } },
      }),
      makeReplicatedDoc('conflicted', [makeRev(2, 'b'), makeRev(1, 'f')], {
        branch: 'b',
        _attachments: { a: { content_type: 'image/png', data: 'BBBB' } },
      }),
      makeReplicatedDoc('deleted', [makeRev(2, 'g'), makeRev(1, 'g')], { _deleted: true }),
      makeReplicatedDoc('text', [makeRev(1, 't')], {
        _attachments: {
          't.txt': {
            content_type: 'text/plain',
            data: Buffer.from('hello '.repeat(99)).toString('base64'),
          },
        },
      }),
    ],
    { new_edits: false },
  );
  return { ...server, remote: new PouchDB(server.url) };
}

/**
 * Returns the `revsDiff()` result for a target that lacks every leaf of the database.
 *
 * @param {ServerDatabase} database
 * @returns {Record<string, { missing: string[] }>}
 */
function makeFullDiff(database) {
  return Object.fromEntries(
    [...database.docs.keys()].map((id) => [
      id,
      { missing: database.leaves(id).map((leaf) => leaf.rev) },
    ]),
  );
}

/**
 * Returns every leaf of the database, in the format of `bulkGet()`'s `docs` option.
 *
 * @param {ServerDatabase} database
 * @returns {{ id: string, rev: string }[]}
 */
function listLeaves(database) {
  return [...database.docs.keys()].flatMap((id) =>
    database.leaves(id).map(({ rev }) => ({ id, rev })),
  );
}

const builtinGetDocs = loadBuiltinGetDocs();

/** Makes the server fail every request that matches. */
function failAlways(couch, when, action = faults.status(500)) {
  couch.faults.add({ when, times: Infinity, action });
}

/** Changes the results of the server's `_bulk_get` responses for documents. */
function mapResults(couch, map) {
  function after(response) {
    const { results } = JSON.parse(serializeBody(response.body).toString());
    return { ...response, body: { results: results.flatMap(map) } };
  }
  failAlways(couch, { path: /_bulk_get(?!.*attachments)/ }, { name: 'changed results', after });
}

const toErrorRow = ({ id }) => ({
  id,
  docs: [{ error: { id, error: 'forbidden', reason: 'no' } }],
});

function saveTextAgain(source, letters, fields = {}) {
  const toDoc = (letter) =>
    makeReplicatedDoc('text', [makeRev(2, letter), makeRev(1, 't')], fields);
  return source.bulkDocs(letters.map(toDoc), { new_edits: false });
}

/** What happens between the diff and the call, for any source. */
const SOURCE_EVENTS = {
  'nothing has changed': () => {},
  'a document was saved again': ({ source }) => saveTextAgain(source, ['u']),
  'a document was deleted': ({ source }) => saveTextAgain(source, ['u'], { _deleted: true }),
  'a document got a conflict': ({ source }) => saveTextAgain(source, ['u', 'v']),
  'a document is unknown': ({ diffs }) => (diffs.unknown = { missing: [makeRev(1, 'n')] }),
  'a revision and its parent are missing': ({ diffs }) =>
    diffs.deleted.missing.push(makeRev(1, 'g')),
  'the diff is invalid': ({ diffs }) => (diffs.text = {}),
  'the call is cancelled': ({ state }) => (state.cancelled = true),
};

const SERVER_EVENTS = {
  ...SOURCE_EVENTS,
  'the source was closed': ({ source }) => source.close(),
  'an attachment fails': ({ couch }) => failAlways(couch, { path: /t\.txt|attachments=true/ }),
  'an attachment is gone': ({ couch }) => {
    const action = faults.status(404, { error: 'not_found', reason: 'missing' });
    failAlways(couch, { path: /t\.txt|attachments=true/ }, action);
  },
  'every request fails': ({ couch }) => failAlways(couch, {}),
  'every request for one document fails': ({ couch }) =>
    failAlways(couch, ({ url, body }) => `${url} ${body}`.includes('note-00020')),
  'one row is an error': ({ couch }) =>
    mapResults(couch, (result) => (result.id === 'note-00000' ? toErrorRow(result) : result)),
  'all rows are errors': ({ couch }) => mapResults(couch, toErrorRow),
  'a row is omitted': ({ couch }) =>
    mapResults(couch, (result) => (result.id === 'text' ? [] : result)),
};

const SOURCES = {
  'the planned route': { events: SERVER_EVENTS, open: (_t, url) => new PouchDB(url) },
  'the plain route': { events: SERVER_EVENTS, open: (_t, url) => new builtin(url) },
  'a local source': {
    events: SOURCE_EVENTS,
    async open(t, url) {
      const db = createLocalDb(t, PouchDB, { auto_compaction: true });
      await db.replicate.from(url);
      return db;
    },
  },
};

for (const [sourceName, { events, open }] of Object.entries(SOURCES)) {
  /** @type {[string, (context: any) => unknown][]} */
  const namedEvents = Object.entries(events);
  for (const [eventName, happen] of namedEvents) {
    test(`getDocs() equals PouchDB's with ${sourceName} if ${eventName}`, async (t) => {
      async function run(callGetDocs) {
        const { couch, database, url } = await setupSource(t);
        const source = await open(t, url);
        const target = createLocalDb(t, PouchDB);
        const diffs = makeFullDiff(database);
        const state = {};
        // PouchDB takes the failure of a first `_bulk_get` for a lack of support.
        await callGetDocs(source, target, { deleted: diffs.deleted }, state);
        await happen({ couch, source, diffs, state });
        return callGetDocs(source, target, diffs, state).catch(({ status }) => ({ status }));
      }

      assert.deepEqual(await run(getDocs), await run(builtinGetDocs));
    });
  }
}

test('getDocs() returns the leaf of a local revision that was stemmed', async (t) => {
  const source = createLocalDb(t, PouchDB, { revs_limit: 1 });
  const first = await source.put({ _id: 'note' });
  const second = await source.put({ _id: 'note', _rev: first.rev });

  const { docs } = await getDocs(source, source, { note: { missing: [first.rev] } }, {});

  assert.deepEqual(
    docs.map(({ _rev }) => _rev),
    [second.rev],
  );
});

test('getDocs() and bulkGet() only send _bulk_get', async (t) => {
  const { remote, couch, database } = await setupSource(t);
  const { deleted } = makeFullDiff(database);

  await getDocs(remote, createLocalDb(t, PouchDB), { deleted }, {});
  await bulkGet(remote, { docs: listLeaves(database) });

  assert.deepEqual(
    couch.log.map(({ url }) => url),
    ['/db/_bulk_get?revs=true&latest=true', '/db/_bulk_get'],
  );
});

test('getDocs() returns every missing revision, ready for bulkDocs()', async (t) => {
  const { remote, database } = await setupSource(t, 300);
  const db = createLocalDb(t, PouchDB);
  const diffs = makeFullDiff(database);
  const originalDiffs = structuredClone(diffs);

  const { ok, docs } = await getDocs(remote, db, diffs, {});

  assert.equal(ok, true);
  assert.deepEqual(diffs, originalDiffs, 'the argument is not modified');
  assert.deepEqual(
    docs.map((doc) => [doc._id, doc._rev]),
    Object.entries(diffs).flatMap(([id, { missing }]) => missing.map((rev) => [id, rev])),
  );
  for (const doc of docs) assert.equal(doc._revisions?.ids[0], doc._rev.replace(/^\d+-/, ''));
  await db.bulkDocs({ docs, new_edits: false });
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('getDocs() returns attachments as Buffers in Node, never as stubs', async (t) => {
  const { remote } = await setupSource(t);
  const diffs = {
    conflicted: { missing: [makeRev(2, 'a'), makeRev(2, 'b')] },
    text: { missing: [makeRev(1, 't')] },
  };

  const { docs } = await getDocs(remote, createLocalDb(t, PouchDB), diffs, {});

  const attachments = /** @type {{ data: Buffer, stub?: boolean, length?: number }[]} */ (
    docs.map((doc) => Object.values(doc._attachments)[0])
  );
  for (const attachment of attachments) {
    assert.ok(Buffer.isBuffer(attachment.data));
    assert.equal(attachment.stub, undefined);
    assert.equal(attachment.length, undefined);
  }
  assert.deepEqual(
    attachments.map(({ data }) => data.toString('base64').slice(0, 8)),
    ['AAAA', 'BBBB', 'aGVsbG8g'],
  );
});

test('getDocs() sends no request if no revision is missing', async (t) => {
  const { remote, couch } = await setupSource(t);
  await remote.info();
  couch.clearLog();
  const emptyResult = { ok: true, docs: [] };

  assert.deepEqual(await getDocs(remote, createLocalDb(t, PouchDB), {}, {}), emptyResult);
  assert.deepEqual(
    await getDocs(remote, createLocalDb(t, PouchDB), { 'note-00001': { missing: [] } }, {}),
    emptyResult,
  );
  assert.equal(couch.countRequests(), 0);
});

test('getDocs() returns `ok: false` and the other documents if the source lacks a revision', async (t) => {
  const { remote, database } = await setupSource(t);
  const diffs = { ...makeFullDiff(database), unknown: { missing: [makeRev(1, 'n')] } };

  const { ok, docs } = await getDocs(remote, createLocalDb(t, PouchDB), diffs, {});

  assert.equal(ok, false);
  assert.equal(docs.length, 34);
});

test('getDocs() and bulkGet() work without installing the plugin', async (t) => {
  const { url, database } = await setupSource(t);
  const remote = new builtin(url);
  const diffs = { ...makeFullDiff(database), unknown: { missing: [makeRev(1, 'n')] } };
  const query = { docs: [{ id: 'note-00001' }] };

  const { ok, docs } = await getDocs(remote, createLocalDb(t, builtin), diffs, {});

  assert.deepEqual([ok, docs.length], [false, 34]);
  assert.deepEqual(await bulkGet(remote, query), await remote.bulkGet(query));
});

test('getDocs() rejects if `state.cancelled` is set during a request', async (t) => {
  const { remote, couch } = await setupSource(t);
  couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.delay(50) });
  const diffs = { 'note-00001': { missing: [makeRev(1, 'z')] } };
  const state = { cancelled: false };

  const resultPromise = getDocs(remote, createLocalDb(t, PouchDB), diffs, state);
  setTimeout(() => {
    state.cancelled = true;
  }, 20);

  await assert.rejects(resultPromise, /^Error: cancelled$/);
});

test('getDocs() rejects with an error that has a code and does not contain the password', async (t) => {
  const password = 'hunter2';
  const { couch, database } = await setupServer(t, { docs: 60, users: { admin: password } });
  const remote = new PouchDB(couch.dbUrl('db', { user: 'admin' }));
  // As in PouchDB, failures only become rows while the server may lack `_bulk_get`.
  await getDocs(remote, createLocalDb(t, PouchDB), makeFullDiff(database), {});
  couch.faults.add({
    when: { path: /_bulk_get|note/ },
    times: Infinity,
    action: faults.status(500),
  });

  await assert.rejects(
    getDocs(remote, createLocalDb(t, PouchDB), makeFullDiff(database), {}),
    (/** @type {import('../../../dist/index.js').FastSyncError} */ error) => {
      assert.deepEqual([error.code, error.status], ['fast_sync_status', 500]);
      assert.ok(!`${error.message} ${JSON.stringify(error)}`.includes(password));
      return true;
    },
  );
});

test('getDocs() supports a local source, and a source with an overridden bulkGet()', async (t) => {
  const { remote, database } = await setupSource(t);
  const localSource = createLocalDb(t, PouchDB);
  await localSource.replicate.from(remote);
  const db = createLocalDb(t, PouchDB);

  const { ok, docs } = await getDocs(localSource, db, makeFullDiff(database), {});

  assert.equal(ok, true);
  await db.bulkDocs({ docs, new_edits: false });
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));

  let wasCalledCorrectly = false;
  const originalBulkGet = remote.bulkGet;
  remote.bulkGet = async function (options) {
    wasCalledCorrectly = this === remote && options.revs && options.latest;
    return originalBulkGet.call(this, options);
  };
  const diffs = { 'note-00002': { missing: [database.leaves('note-00002')[0].rev] } };

  const result = await getDocs(remote, createLocalDb(t, PouchDB), diffs, {});

  assert.deepEqual([result.ok, result.docs.length, wasCalledCorrectly], [true, 1, true]);
});

/**
 * Functions that create `bulkGet()` options, by description.
 *
 * @type {Record<string, (database: ServerDatabase) => BulkGetOptions>}
 */
const BULK_GET_CASES = {
  'revisions with their history': (database) => ({ docs: listLeaves(database), revs: true }),
  'revisions without their history': (database) => ({ docs: listLeaves(database) }),
  'base64 attachments': (database) => ({ docs: listLeaves(database), attachments: true }),
  'binary attachments': (database) => ({
    docs: listLeaves(database),
    attachments: true,
    binary: true,
    revs: true,
  }),
  'IDs without a revision': (database) => ({
    docs: [...database.docs.keys()].map((id) => ({ id })),
    revs: true,
  }),
  'a non-leaf revision': () => ({ docs: [{ id: 'edited', rev: makeRev(1, 'e') }], revs: true }),
  'a non-leaf revision with `latest`': () => ({
    docs: [{ id: 'edited', rev: makeRev(1, 'e') }],
    revs: true,
    latest: true,
  }),
  'the parent of two conflicting leaves with `latest`': () => ({
    docs: [{ id: 'conflicted', rev: makeRev(1, 'f') }],
    latest: true,
  }),
  'unknown documents and revisions': () => ({
    docs: [
      { id: 'unknown', rev: makeRev(1, 'n') },
      { id: 'note-00001', rev: makeRev(4, 'n') },
      { id: 'unknown' },
    ],
    revs: true,
  }),
  'duplicate revisions': (database) => ({
    docs: [...listLeaves(database).slice(0, 3), ...listLeaves(database).slice(0, 3)],
  }),
  'an empty list': () => ({ docs: [] }),
};

for (const [description, makeOptions] of Object.entries(BULK_GET_CASES)) {
  test(`bulkGet() returns the same as db.bulkGet() for ${description}`, async (t) => {
    const { remote, database, url } = await setupSource(t, 260);
    const parent = makeReplicatedDoc('edited', [makeRev(1, 'e')], { n: 1 });
    const child = makeReplicatedDoc('edited', [makeRev(2, 'e'), makeRev(1, 'e')], { n: 2 });
    database.bulkDocs([parent], { new_edits: false });
    database.bulkDocs([child], { new_edits: false });

    const expected = await new builtin(url).bulkGet(makeOptions(database));
    assert.deepEqual(await bulkGet(remote, makeOptions(database)), expected);

    // On a local database, PouchDB's `bulkGet()` never settles for an empty list.
    if (makeOptions(database).docs.length === 0) return;
    const db = createLocalDb(t, PouchDB);
    await db.replicate.from(remote);
    assert.deepEqual(
      await bulkGet(db, makeOptions(database)),
      await db.bulkGet(makeOptions(database)),
      'the results also match for a local database',
    );
  });
}

test('bulkGet() splits a long list into concurrent requests and preserves its order', async (t) => {
  const { remote, couch, database } = await setupSource(t, 1500);
  couch.roundTripMs = 20;
  const docs = listLeaves(database).toReversed();

  const { results } = await bulkGet(remote, { docs, revs: true });

  assert.deepEqual(
    results.map(({ id }) => id),
    docs.map(({ id }) => id),
  );
  const peakConcurrency = couch.peakConcurrency(/_bulk_get/);
  assert.ok(peakConcurrency > 1 && peakConcurrency <= 6, `${peakConcurrency} concurrent requests`);
});

test('bulkGet() repeats no result if a response breaks within those of one document', async (t) => {
  const { remote, couch, database } = await setupSource(t);
  const options = { docs: listLeaves(database).flatMap((leaf) => Array(20).fill(leaf)) };
  const expected = await remote.bulkGet(options);
  couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.truncate(1500, { reset: true }) });

  assert.deepEqual(await bulkGet(remote, options), expected);
});

test('bulkGet() rejects with the same error as db.bulkGet()', async (t) => {
  const builtinBulkGet = (db, options) => db.bulkGet(options);
  for (const callBulkGet of [builtinBulkGet, bulkGet]) {
    const { remote, couch, database } = await setupSource(t);
    // This shows that the server supports `_bulk_get`.
    await callBulkGet(remote, { docs: [{ id: 'note-00001' }] });
    couch.faults.add({
      when: { path: /./ },
      times: Infinity,
      action: faults.status(401, { error: 'unauthorized', reason: 'no' }),
    });

    const error = await callBulkGet(remote, { docs: listLeaves(database) }).then(
      () => null,
      summarizeError,
    );

    assert.deepEqual([error?.status, error?.name], [401, 'unauthorized']);
  }
});

// Until `_bulk_get` has succeeded once, `db.bulkGet()` follows a failure with further requests.
for (const [description, hasSucceededBefore] of [
  ['on the first call', false],
  ['after a successful call', true],
]) {
  test(`bulkGet() does not cause a lockout with a wrong password ${description}`, async (t) => {
    const { couch, database, url } = await setupSource(t, 1500);
    let requestCount = 0;
    const remote = new PouchDB(url, {
      fetch(requestUrl, init) {
        requestCount++;
        return PouchDB.fetch(requestUrl, init);
      },
    });
    if (hasSucceededBefore) await remote.bulkGet({ docs: [{ id: 'note-00001' }] });
    const body = { error: 'unauthorized', reason: 'Name or password is incorrect.' };
    couch.faults.add({ when: { path: /./ }, times: Infinity, action: faults.status(401, body) });
    const withRepeatedIds = listLeaves(database);
    const withUniqueIds = withRepeatedIds.filter(({ id }) => id !== 'conflicted');

    for (const docs of [withUniqueIds, withRepeatedIds]) {
      requestCount = 0;
      await assert.rejects(bulkGet(remote, { docs }), {
        status: 401,
        name: body.error,
        message: body.reason,
      });
      assert.ok(requestCount < 5, `${requestCount} requests were sent`);
    }
  });
}

test('bulkGet() passes the whole list to db.bulkGet() if it cannot use the engine', async (t) => {
  const { remote, database } = await setupSource(t, 1500);
  const docs = listLeaves(database);
  const overriddenBulkGet = t.mock.fn(async () => ({ results: [] }));
  remote.bulkGet = overriddenBulkGet;

  await bulkGet(remote, { docs });

  assert.equal(overriddenBulkGet.mock.callCount(), 1);
  assert.deepEqual(overriddenBulkGet.mock.calls[0].arguments, [{ docs }]);
});

test('bulkGet() is not affected if the app changes the list after the call', async (t) => {
  const { remote, database } = await setupSource(t);
  const docs = listLeaves(database);

  const response = bulkGet(remote, { docs });
  docs.length = 0;

  assert.equal((await response).results.length, 34);
});

test('bulkGet() delegates to an overridden db.bulkGet()', async (t) => {
  const { remote } = await setupSource(t);
  remote.bulkGet = async function () {
    return { results: [], wasCalledOnRemote: this === remote };
  };

  const result = await bulkGet(remote, { docs: [{ id: 'note-00001' }] });

  assert.deepEqual(result, { results: [], wasCalledOnRemote: true });
});

test("bulkGet() retries through the engine, with exactly the caller's parameters", async (t) => {
  const { remote, couch, database, url } = await setupSource(t, 600);
  const options = { docs: listLeaves(database), latest: true };
  const expected = await new builtin(url).bulkGet(options);
  const earlierRequestCount = couch.log.length;
  const fault = couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.html(502) });

  // Without the engine, this failure would either be reported, or cause one GET per document.
  assert.deepEqual(await bulkGet(remote, options), expected);

  const requests = couch.log.slice(earlierRequestCount);
  const queries = requests
    .filter(({ path }) => path !== '/db/')
    .map(({ url }) => url.split('/').pop());
  assert.equal(fault.hits, 1);
  assert.deepEqual(new Set(queries), new Set(['_bulk_get?latest=true']));
});

test('bulkGet() returns the same as db.bulkGet() if the server has no _bulk_get', async (t) => {
  const { remote, couch, database } = await setupSource(t);
  const action = faults.status(405, { error: 'method_not_allowed', reason: 'Only GET allowed' });
  couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action });
  const options = { docs: listLeaves(database), revs: true };

  const result = await bulkGet(remote, options);

  assert.deepEqual(result, await remote.bulkGet(options));
});
