// Tests pulls without multipart, which request small attachments in bulk as JSON. Whatever that
// does not deliver intact must arrive with one GET for each attachment.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { startFaultProxy } from '../../support/fault-proxy.mjs';
import { makeDocs, setupServer as setupCouch } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';
import { collectEvents, matchRequest, waitForRequest } from '../../support/replication.mjs';

const { builtin, withWasm } = getPouchVariants(9);

const BULK_REQUEST = /POST \/db\/_bulk_get\?attachments=true/;
const ATTACHMENT_GET = /GET \/db\/note-\d+\/./;

/**
 * Starts a server that does not identify as CouchDB, and so gets no multipart requests.
 *
 * @type {typeof setupCouch}
 */
async function setupServer(t, options) {
  const server = await setupCouch(t, options);
  server.couch.faults.add({
    when: { method: 'GET', path: /^\/(db\/?)?$/ },
    times: Infinity,
    action: faults.mapJson((body) => ({ ...body, couchdb: undefined, cluster: undefined })),
  });
  return server;
}

/**
 * @param {string} seed - Determines the content.
 * @param {number} bytes
 */
function makeAttachment(seed, bytes, contentType = 'image/png') {
  return { content_type: contentType, data: Buffer.alloc(bytes, seed).toString('base64') };
}

/**
 * Creates documents with one attachment, which is named `file`.
 *
 * @param {number} count
 * @param {number} bytes
 * @param {string} [contentType]
 */
function makeDocsWithFile(count, bytes, contentType) {
  return makeDocs(count).map((doc) => ({
    ...doc,
    _attachments: { file: makeAttachment(doc._id, bytes, contentType) },
  }));
}

/**
 * Returns a fault action that alters the attachment `file` in a response.
 *
 * @param {(file: any) => object} getChanges
 * @param {string} [id] - Default: all documents.
 */
function alterFile(getChanges, id) {
  return faults.mapJson((json) => {
    for (const result of json.results) {
      const { file } = result.docs[0].ok._attachments;
      if (result.id === (id ?? result.id)) Object.assign(file, getChanges(file));
    }
    return json;
  });
}

/**
 * Pulls into `db`, and checks that it then equals the server's database.
 *
 * @param {any} db
 * @param {any} source
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @param {object} [fastSync]
 */
async function pullAndCompare(db, source, database, fastSync = {}) {
  await db.replicate.from(source, { fastSync });
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
}

for (const contentType of ['image/png', 'text/plain']) {
  test(`pulls 400 small ${contentType} attachments in a few requests`, async (t) => {
    const docs = makeDocsWithFile(400, 1500, contentType);
    const { couch, database, url } = await setupServer(t, { docs, roundTripMs: 45 });

    await pullAndCompare(createLocalDb(t, withWasm), url, database);

    assert.equal(couch.countRequests(ATTACHMENT_GET), 0);
    assert.ok(couch.countRequests(BULK_REQUEST) <= 8);
  });
}

test('emits the same attachments as the built-in replicator', async (t) => {
  const docs = makeDocs(10).map((doc) => ({
    ...doc,
    _attachments: {
      image: makeAttachment(doc._id, 100),
      text: makeAttachment(doc._id, 100, 'text/plain'),
      empty: makeAttachment(doc._id, 0),
    },
  }));
  const { couch, url } = await setupServer(t, { docs });
  async function pullEmittedDocs(PouchDB) {
    couch.clearLog();
    const replication = createLocalDb(t, PouchDB).replicate.from(url);
    const changes = collectEvents(replication, 'change');
    await replication;
    return Object.fromEntries(changes.flatMap(({ docs }) => docs).map((doc) => [doc._id, doc]));
  }

  const expected = await pullEmittedDocs(builtin);
  const actual = await pullEmittedDocs(withWasm);

  assert.equal(couch.countRequests(ATTACHMENT_GET), 0);
  assert.deepEqual(actual, expected);
});

test('sends many parallel GETs for attachments that are too large for bulk requests', async (t) => {
  const docs = makeDocsWithFile(40, 60_000);
  const { couch, database, url } = await setupServer(t, { docs, roundTripMs: 45 });

  await pullAndCompare(createLocalDb(t, withWasm), url, database);

  assert.equal(couch.countRequests(BULK_REQUEST), 0);
  assert.ok(couch.peakConcurrency(ATTACHMENT_GET) >= 16);
});

test('does not download attachments again that the target has', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: makeDocsWithFile(20, 2000) });
  const db = createLocalDb(t, withWasm);
  await db.replicate.from(url);
  const { rows } = await db.allDocs({ include_docs: true });
  for (const { doc } of rows) doc._attachments.added = makeAttachment(doc._rev, 100);
  database.bulkDocs(rows.map(({ doc }) => doc));
  couch.clearLog();

  await pullAndCompare(db, url, database);

  assert.equal(couch.countRequests(BULK_REQUEST), 0);
  assert.equal(couch.countRequests(/\/file\?/), 0);
});

test('prefers GETs, which are compressed, only on a slow connection', async (t) => {
  async function countGets(bytesPerSecond) {
    const docs = makeDocsWithFile(100, 1500, 'text/plain');
    const { couch, database, url } = await setupServer(t, { docs });
    const proxy = await startFaultProxy(url, { bytesPerSecond, roundTripMs: 40 });
    t.after(() => proxy.stop());
    await pullAndCompare(createLocalDb(t, withWasm), proxy.url, database);
    return couch.countRequests(ATTACHMENT_GET);
  }

  assert.equal(await countGets(10_000_000), 0);
  assert.ok((await countGets(250_000)) >= 50);
});

test('keeps bulk responses within maxBufferBytes and concurrency', async (t) => {
  const docs = makeDocsWithFile(200, 1000);
  const { couch, database, url } = await setupServer(t, { docs, roundTripMs: 5 });
  const options = { maxBufferBytes: 65_536, concurrency: 2 };

  await pullAndCompare(createLocalDb(t, withWasm), url, database, options);

  const sizes = couch.findRequests(BULK_REQUEST).map(({ bytesOut }) => bytesOut);
  assert.equal(couch.peakConcurrency(BULK_REQUEST), 2);
  // Sizes are estimates, which leave out the JSON around each document.
  assert.ok(Math.max(...sizes) * 2 <= options.maxBufferBytes * 0.55, String(sizes));
});

const CORRUPTIONS = {
  'truncated data': alterFile.bind(null, ({ data }) => ({ data: data.slice(4) })),
  'altered data': alterFile.bind(null, ({ data }) => ({ data: `AAAA${data.slice(4)}` })),
  'another digest': alterFile.bind(null, () => ({ digest: 'md5-other' })),
  'stubs instead of data': alterFile.bind(null, () => ({ data: undefined, stub: true })),
};

const FAILURES = {
  ...Object.fromEntries(Object.entries(CORRUPTIONS).map(([name, create]) => [name, create()])),
  'a 400 response': faults.status(400),
  'a 401 response': faults.status(401),
  'a 429 response': faults.status(429, undefined, { 'Retry-After': '1' }),
  'a 502 page': faults.html(502),
  'a 200 page': faults.html(200),
  'a truncated body': faults.truncate(1000),
  'a connection reset': faults.resetAfterHandling(),
  'no response': faults.hang(),
  'too few results': faults.truncateResults(1),
};

for (const [description, action] of Object.entries(FAILURES)) {
  test(`stops sending bulk requests after ${description}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: makeDocsWithFile(60, 500) });
    couch.faults.add({ when: matchRequest(BULK_REQUEST), times: Infinity, action });
    const remote = new withWasm(url);

    await pullAndCompare(createLocalDb(t, withWasm), remote, database);
    await pullAndCompare(createLocalDb(t, withWasm), remote, database);

    assert.equal(couch.countRequests(BULK_REQUEST), 1);
  });
}

const SINGLE_FAILURES = {
  ...Object.fromEntries(
    Object.entries(CORRUPTIONS).map(([name, create]) => [name, create('note-00003')]),
  ),
  'a missing revision': faults.reportMissing(['note-00003']),
};

for (const [description, action] of Object.entries(SINGLE_FAILURES)) {
  test(`sends a GET only for the document with ${description}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: makeDocsWithFile(60, 2000) });
    couch.faults.add({ when: matchRequest(BULK_REQUEST), times: Infinity, action });

    await pullAndCompare(createLocalDb(t, withWasm), url, database);

    const paths = couch.findRequests(ATTACHMENT_GET).map(({ path }) => path);
    assert.deepEqual(paths, ['/db/note-00003/file']);
  });
}

test('pulls through a proxy that rejects large responses', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: makeDocsWithFile(200, 10_000) });
  const proxy = await startFaultProxy(url, {
    responseFault: () => ({ rejectAboveBytes: 100_000 }),
  });
  t.after(() => proxy.stop());

  await pullAndCompare(createLocalDb(t, withWasm), proxy.url, database);

  assert.ok(couch.countRequests(BULK_REQUEST) <= 5, 'the first request, and one in each slot');
});

/** @type {Record<string, (url: string) => object>} */
const CUSTOMIZED_SOURCES = {
  fetch: (url) => new withWasm(url, { fetch: (...args) => withWasm.fetch(...args) }),
  getAttachment: (url) => replaceMethod(new withWasm(url), 'getAttachment'),
  bulkGet: (url) => replaceMethod(new withWasm(url), 'bulkGet'),
};

/**
 * @param {any} db
 * @param {string} name
 */
function replaceMethod(db, name) {
  const original = db[name].bind(db);
  return Object.assign(db, { [name]: (...args) => original(...args) });
}

for (const [name, createSource] of Object.entries(CUSTOMIZED_SOURCES)) {
  test(`sends one GET for each attachment if the app has its own ${name}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: makeDocsWithFile(20, 100) });

    await pullAndCompare(createLocalDb(t, withWasm), createSource(url), database);

    assert.equal(couch.countRequests(BULK_REQUEST), 0);
    assert.equal(couch.countRequests(ATTACHMENT_GET), 20);
  });
}

test('cancel() aborts a bulk request, and does not count as its failure', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: makeDocsWithFile(60, 500) });
  couch.faults.add({ when: matchRequest(BULK_REQUEST), action: faults.hang() });
  const db = createLocalDb(t, withWasm);
  const remote = new withWasm(url);
  const replication = db.replicate.from(remote);
  await waitForRequest(couch, BULK_REQUEST);

  replication.cancel();
  await replication;
  await sleep(10);

  const hasEnded = couch.findRequests(BULK_REQUEST).map(({ end }) => end !== null);
  assert.deepEqual(hasEnded, [true]);
  await pullAndCompare(db, remote, database);
  assert.equal(couch.countRequests(ATTACHMENT_GET), 0);
});
