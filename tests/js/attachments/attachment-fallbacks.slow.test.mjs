// Tests pulls from servers that do not support multipart `_bulk_get` responses. Attachments then
// arrive inline as base64, or in one request each, with limited concurrency and always for a
// specific revision. Also checks that attachment support causes no unnecessary requests.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getDocs } from '../../../dist/index.js';
import { testParity, getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { readAllAttachments } from '../../support/attachment-fixtures.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { setupPouchDBServer } from '../../support/pouchdb-server.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm } = getPouchVariants(9);

/** Matches the `_bulk_get` requests that expect a multipart response with attachments. */
const MULTIPART_REQUEST = { path: /revs=true.*attachments=true/ };

/** Matches those that expect the attachments of many documents in JSON. */
const BULK_JSON_REQUEST = { path: /_bulk_get\?attachments=true/ };

/** Two conflicting leaves with different data under an attachment name that needs URL encoding. */
const CONFLICTING_LEAVES = [
  makeReplicatedDoc('conflicted', [makeRev(2, 'a'), makeRev(1, 'f')], {
    _attachments: { 'p+q/ü.png': { content_type: 'image/png', data: 'AAAA' } },
  }),
  makeReplicatedDoc('conflicted', [makeRev(2, 'b'), makeRev(1, 'f')], {
    _attachments: { 'p+q/ü.png': { content_type: 'image/png', data: 'BBBB' } },
  }),
];

/** Ways in which a server or a proxy may respond to a multipart request that it cannot serve. */
const UNSUPPORTED_MULTIPART_RESPONSES = {
  'a 406 response': faults.status(406, { error: 'not_acceptable', reason: 'application/json' }),
  'a 406 HTML page': faults.html(406),
  'a 400 response': faults.status(400, { error: 'bad_request', reason: 'attachments' }),
  'a 501 response': faults.status(501, { error: 'not_implemented', reason: 'no' }),
  'a 200 HTML page': faults.html(200),
  'a 200 JSON response without `results`': faults.status(200, { ok: true }),
};

/**
 * Creates documents whose attachments are named `f0`, `f1` and so on.
 *
 * @param {number} docCount
 * @param {number} [attachmentsPerDoc]
 */
function makeDocsWithAttachments(docCount, attachmentsPerDoc = 1) {
  return makeDocs(docCount).map((doc, docIndex) => {
    const attachments = {};
    for (let index = 0; index < attachmentsPerDoc; index += 1) {
      attachments[`f${index}`] = {
        content_type: index % 2 ? 'text/plain' : 'image/png',
        data: Buffer.from(`${docIndex} ${index} `.repeat(20)).toString('base64'),
      };
    }
    return { ...doc, _attachments: attachments };
  });
}

/**
 * @param {{ _id: string }[]} docs
 * @param {string} prefix
 */
function prefixIds(docs, prefix) {
  return docs.map((doc) => ({ ...doc, _id: `${prefix}${doc._id}` }));
}

for (const [description, action] of Object.entries(UNSUPPORTED_MULTIPART_RESPONSES)) {
  test(`fetches attachments individually if all bulk requests get ${description}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: makeDocsWithAttachments(30, 2) });
    database.bulkDocs(CONFLICTING_LEAVES, { new_edits: false });
    const fault = couch.faults.add({ when: MULTIPART_REQUEST, times: Infinity, action });
    couch.faults.add({ when: BULK_JSON_REQUEST, times: Infinity, action });
    const db = createLocalDb(t, withWasm);
    const remote = new withWasm(url);

    const replication = db.replicate.from(remote, { fastSync: { concurrency: 3 } });
    await replication;

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    assert.ok(fault.hits <= 4, `${fault.hits} multipart requests`);
    const attachmentRequest = /GET \/db\/(note|conflicted)[^/]*\/./;
    assert.equal(couch.countRequests(attachmentRequest), 60);
    assert.equal(
      couch.countRequests(/conflicted\?rev=.*attachments=true/),
      2,
      'an attachment whose name a proxy might decode is fetched inline with its document',
    );
    const peakConcurrency = couch.peakConcurrency(attachmentRequest);
    assert.ok(peakConcurrency <= 3, `${peakConcurrency} concurrent requests`);
    for (const request of couch.findRequests(attachmentRequest)) {
      assert.match(request.url, /\?rev=\d+-/);
    }

    // The next replication from the same PouchDB instance remembers that multipart is unsupported.
    const hitsAfterFirstPull = fault.hits;
    database.bulkDocs(prefixIds(makeDocsWithAttachments(10), 'second-'));
    await db.replicate.from(remote);
    assert.equal(fault.hits, hitsAfterFirstPull, 'no further multipart request is sent');

    // A replication from another instance tries multipart again.
    couch.faults.clear();
    database.bulkDocs(prefixIds(makeDocsWithAttachments(10), 'third-'));
    couch.clearLog();
    await db.replicate.from(url);
    assert.ok(couch.countRequests(/attachments=true/) > 0);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });
}

for (const status of [403, 404, 406, 500]) {
  test(`uses the documents that it has, and bulk JSON, if multipart gets a ${status} page`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: makeDocsWithAttachments(30, 2) });
    couch.faults.add({ when: MULTIPART_REQUEST, times: Infinity, action: faults.html(status) });
    const db = createLocalDb(t, withWasm);

    await db.replicate.from(url);

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    // A server error may hide a restore, so what was read before the checkpoints is read again.
    assert.equal(couch.countRequests(/_bulk_get(?!.*attachments)/), status === 500 ? 2 : 1);
    assert.equal(couch.countRequests(BULK_JSON_REQUEST.path), 1);
    assert.equal(couch.countRequests(/GET \/db\/note/), 0);
  });
}

test('pulls attachments from a server without _bulk_get', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: makeDocsWithAttachments(12, 2) });
  database.bulkDocs(CONFLICTING_LEAVES, { new_edits: false });
  couch.faults.add({
    when: { path: /_bulk_get/ },
    times: Infinity,
    action: faults.status(404, { error: 'not_found', reason: 'missing' }),
  });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('gets the same attachments in as many requests from JSON as from multipart responses', async (t) => {
  /** @param {string} responseType - The type that the server returns for multipart requests. */
  async function pullWithResponseType(responseType) {
    const { couch, database, url } = await setupServer(t, {
      docs: [
        ...makeDocsWithAttachments(30, 2),
        { _id: 'empty', _attachments: { e: { content_type: 'image/png', data: '' } } },
      ],
    });
    const originalHandle = couch.handle;
    couch.handle = (request, ...rest) => {
      if (/_bulk_get/.test(request.url) && request.headers.accept === 'multipart/mixed') {
        request.headers = { ...request.headers, accept: responseType };
      }
      return originalHandle.call(couch, request, ...rest);
    };
    const db = createLocalDb(t, withWasm);
    await db.replicate.from(url);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    return {
      requestCount: couch.countRequests(/_bulk_get/),
      attachments: await readAllAttachments(db),
    };
  }

  const withMultipart = await pullWithResponseType('multipart/mixed');
  const withJson = await pullWithResponseType('application/json');

  assert.deepEqual(withJson, withMultipart);
});

test('pulls the same attachments as the built-in replicator from a PouchDB-based server', async (t) => {
  const editedId = 'note-00003';
  const { url } = await setupPouchDBServer(t);
  const remote = new builtin(url);
  const rootResponse = await remote.fetch('/');
  const serverInfo = await rootResponse.json();
  assert.equal(serverInfo.couchdb, undefined, 'the server should not claim to be CouchDB');
  await remote.bulkDocs(makeDocsWithAttachments(20, 2));

  async function pullBeforeAndAfterEdit(PouchDB) {
    const db = createLocalDb(t, PouchDB);
    await db.replicate.from(url);
    const docBeforeEdit = await db.get(editedId);
    await remote.put({ ...(await remote.get(editedId)), edited: PouchDB === withWasm });
    await db.replicate.from(url);
    assert.notEqual((await db.get(editedId))._rev, docBeforeEdit._rev);
    return readAllAttachments(db);
  }

  const expected = await pullBeforeAndAfterEdit(builtin);
  const actual = await pullBeforeAndAfterEdit(withWasm);

  // The edited document has a different revision in each database, so compare only its data.
  assert.deepEqual({ ...actual, [editedId]: undefined }, { ...expected, [editedId]: undefined });
  const [actualLeaf] = Object.values(actual[editedId]);
  const [expectedLeaf] = Object.values(expected[editedId]);
  assert.equal(actualLeaf.f1.bytes, expectedLeaf.f1.bytes);
});

test('pulls 300 attachments of one document as multipart, or else a limited number at a time', async (t) => {
  for (const supportsMultipart of [true, false]) {
    const [docWithAttachments] = makeDocsWithAttachments(1, 300);
    const { couch, database, url } = await setupServer(t, {
      docs: [...makeDocs(3), { ...docWithAttachments, _id: 'many' }],
      roundTripMs: 20,
    });
    if (!supportsMultipart) {
      couch.faults.add({ when: MULTIPART_REQUEST, times: Infinity, action: faults.status(406) });
    }
    const db = createLocalDb(t, withWasm);

    await db.replicate.from(url);

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    assert.equal(couch.countRequests(/GET \/db\/many\//), supportsMultipart ? 0 : 300);
    assert.ok(couch.peakConcurrency(/GET \/db\/many\//) <= 100);
  }
});

test('repeats only the attachment requests that got a 429 response', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: makeDocsWithAttachments(3, 20) });
  couch.faults.add({ when: MULTIPART_REQUEST, times: Infinity, action: faults.status(406) });
  couch.faults.add({ when: BULK_JSON_REQUEST, times: Infinity, action: faults.status(406) });
  const rateLimit = couch.faults.add({
    when: { method: 'GET', path: /\/f\d+\?rev/ },
    after: 10,
    times: 4,
    action: faults.status(429, undefined, { 'Retry-After': '1' }),
  });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url, { fastSync: { stallTimeout: 1000 } });

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.equal(
    couch.countRequests(/\/f\d+\?rev/),
    60 + rateLimit.hits,
    'one request per attachment, plus one per 429 response',
  );
});

test('requests each attachment once through a fetch that keeps to a rate', async (t) => {
  const { database, url } = await setupServer(t, { docs: makeDocsWithAttachments(300) });
  const startedAt = performance.now();
  let requestCount = 0;
  let attachmentCount = 0;
  async function fetchSixtyPerMinute(requestUrl, init) {
    const sendAt = startedAt + Math.floor(requestCount / 60) * 60_000;
    requestCount += 1;
    if (requestUrl.includes('/f0?')) attachmentCount += 1;
    await sleep(Math.max(0, sendAt - performance.now()));
    return withWasm.fetch(requestUrl, init);
  }
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(new withWasm(url, { fetch: fetchSixtyPerMinute }));

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.equal(attachmentCount, 300);
});

test('retries an attachment that gets no response through a custom fetch', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: makeDocsWithAttachments(3) });
  couch.faults.add({ when: { path: /\/f0\?/ }, action: faults.hang() });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(new withWasm(url, { fetch: (...args) => withWasm.fetch(...args) }));

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('slows down if a proxy limits attachment requests with a 403 page', async (t) => {
  const docs = makeDocsWithAttachments(2, 30);
  const { couch, database, url } = await setupServer(t, { docs, roundTripMs: 20 });
  couch.faults.add({ when: MULTIPART_REQUEST, times: Infinity, action: faults.status(406) });
  couch.faults.add({ when: BULK_JSON_REQUEST, times: Infinity, action: faults.status(406) });
  couch.faults.add({
    when: { path: /\/f\d+\?rev/ },
    after: 20,
    times: 10,
    action: faults.html(403),
  });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.equal(couch.countRequests(/\/f\d+\?rev/), 70);
});

test('limits concurrent multipart requests, which do not block small documents', async (t) => {
  const largeDocs = Array.from({ length: 12 }, (_, index) => ({
    _id: `big-${index}`,
    _attachments: {
      a: { content_type: 'image/png', data: Buffer.alloc(1_500_000, index).toString('base64') },
    },
  }));
  const docs = [...largeDocs, ...makeDocs(1200)];
  const { couch, database, url } = await setupServer(t, { docs, roundTripMs: 20 });
  const db = createLocalDb(t, withWasm);
  couch.faults.add({ when: MULTIPART_REQUEST, times: Infinity, action: faults.delay(150) });

  await db.replicate.from(url, { fastSync: { concurrency: 4 } });

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  const peakConcurrency = couch.peakConcurrency(/_bulk_get/);
  assert.ok(peakConcurrency <= 4, `${peakConcurrency} concurrent requests`);
  const multipartRequests = couch.findRequests(/attachments=true/);
  const jsonRequests = couch.findRequests(/_bulk_get\?r=1/);
  const lastMultipartEnd = Math.max(...multipartRequests.map(({ end }) => Number(end)));
  const earlierJsonRequests = jsonRequests.filter(({ end }) => Number(end) < lastMultipartEnd);
  assert.ok(
    earlierJsonRequests.length >= jsonRequests.length - 1,
    'small documents arrive while attachments are still downloading',
  );
});

testParity(
  'sends no attachment-related request for a database without attachments',
  async ({ db, url, couch }) => {
    await db.replicate.from(url);
    return couch.log.some(
      (request) =>
        /attachments|att/.test(request.url) || /multipart/.test(String(request.headers.accept)),
    );
  },
  { docs: 300, check: (requestedAttachments) => assert.equal(requestedAttachments, false) },
);

test('sends just one more request if one of many documents has an attachment', async (t) => {
  /** @param {object[]} extraDocs */
  async function recordBulkGetRequests(extraDocs) {
    const { couch, url } = await setupServer(t, { docs: [...makeDocs(400), ...extraDocs] });
    await createLocalDb(t, withWasm).replicate.from(url);
    return couch.findRequests(/_bulk_get/);
  }
  const [docWithAttachment] = makeDocsWithAttachments(1);

  const baselineRequests = await recordBulkGetRequests([]);
  const requests = await recordBulkGetRequests([{ ...docWithAttachment, _id: 'zz' }]);

  const multipartRequests = requests.filter(({ url }) => /attachments/.test(url));
  const docsPerMultipartRequest = multipartRequests.map(({ bodyJSON }) => bodyJSON.docs.length);
  assert.deepEqual(docsPerMultipartRequest, [1]);
  assert.equal(requests.length, baselineRequests.length + 1);
});

test('getDocs() reuses an attachment that the target has, and returns its data', async (t) => {
  const { couch, database, url } = await setupServer(t);
  // CouchDB does not compress this content type, so both databases compute the same digest.
  const attachments = {
    image: {
      content_type: 'image/png',
      data: Buffer.from('text '.repeat(3000)).toString('base64'),
      revpos: 1,
    },
  };
  const firstRev = makeRev(1, 'one');
  const secondRev = makeRev(2, 'two');
  const originalDoc = makeReplicatedDoc('doc', [firstRev], { _attachments: attachments });
  const editedDoc = makeReplicatedDoc('doc', [secondRev, firstRev], {
    edited: true,
    _attachments: attachments,
  });
  database.bulkDocs([originalDoc], { new_edits: false });
  const db = createLocalDb(t, builtin);
  await db.replicate.from(url);
  database.bulkDocs([editedDoc], { new_edits: false });
  couch.clearLog();

  const { ok, docs } = await getDocs(new builtin(url), db, { doc: { missing: [secondRev] } }, {});

  assert.equal(ok, true);
  const image = /** @type {{ data: Buffer, stub?: boolean, length?: number }} */ (
    docs[0]._attachments.image
  );
  assert.deepEqual(
    [image.data.toString('base64'), image.stub, image.length],
    [attachments.image.data, undefined, undefined],
  );
  assert.equal(couch.countRequests(/GET \/db\/doc\//), 0);
  await db.bulkDocs({ docs, new_edits: false });
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('getDocs() returns attachments that can be written to another server', async (t) => {
  const source = await setupServer(t, { docs: makeDocsWithAttachments(5, 2) });
  const target = await setupServer(t);
  const diffs = Object.fromEntries(
    [...source.database.docs.keys()].map((id) => [
      id,
      { missing: source.database.leaves(id).map((leaf) => leaf.rev) },
    ]),
  );
  const targetDb = new builtin(target.url);

  const { docs } = await getDocs(new builtin(source.url), targetDb, diffs, {});
  await targetDb.bulkDocs({ docs, new_edits: false });

  assertSameDatabase(takeServerSnapshot(source.database), takeServerSnapshot(target.database));
});
