// Tests the `compressUploads` option. Whatever a server, a proxy or the platform does with a
// compressed request, every document must arrive, and the app must not see a failure.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import fastSync from '../../../../dist/index.js';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeLongDocs, setupServer } from '../../../support/fixtures.mjs';
import { getPouchVariants } from '../../../support/parity.mjs';
import { createLocalDb, loadFreshPouchDB } from '../../../support/pouchdb.mjs';
import { recordEvents, waitFor } from '../../../support/record-events.mjs';
import '../../../support/virtual-time.mjs';
import { findIdsMissingOnServer, VALIDATION_DOC } from '../../../support/replication.mjs';

const { withWasm } = getPouchVariants(9);

const MINUTE_MS = 60_000;

const isCompressed = ({ headers }) => headers['content-encoding'] === 'gzip';

/**
 * Creates a server, and a local database with `docs` that `push()` uploads with compression.
 *
 * @param {import('node:test').TestContext} t
 * @param {{ docs?: object[], PouchDB?: any, limits?: object }} [options]
 */
async function setup(t, { docs = makeLongDocs(50), PouchDB = withWasm, ...serverOptions } = {}) {
  const { couch, database, url } = await setupServer(t, serverOptions);
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs(docs);
  const warnings = [];
  const logger = { debug() {}, warn: (message) => warnings.push(message) };
  return {
    couch,
    database,
    url,
    db,
    warnings,
    uploads: () => couch.log.filter(({ path }) => path.endsWith('/_bulk_docs')),
    push(options = {}, remote = url) {
      const pluginOptions = { compressUploads: true, logger };
      const replication = db.replicate.to(remote, { ...options, fastSync: pluginOptions });
      t.after(() => replication.cancel());
      return recordEvents(replication);
    },
    /** Adds a long document during a live push, and waits until the server has it. */
    async addDoc() {
      await db.post({ text: 'long '.repeat(1000) });
      await waitFor(t, async () => (await findIdsMissingOnServer(db, database)).length === 0);
    },
  };
}

/** Asserts that a push has uploaded everything, with the events of a push without faults. */
async function assertUneventful(record, { db, database }) {
  const { events, changes, error, result, requestErrorCodes } = await record.ended;
  assert.equal(error, undefined);
  assert.deepEqual(events, ['active', ...changes.map(() => 'change'), 'paused', 'complete']);
  const reportedCount = changes.reduce((sum, { docs }) => sum + docs, 0);
  assert.equal(reportedCount, result.docs_written);
  assert.deepEqual([result.errors, requestErrorCodes], [[], []]);
  assert.equal(result.docs_written, (await db.info()).doc_count);
  assert.deepEqual(await findIdsMissingOnServer(db, database), []);
}

for (const version of /** @type {const} */ ([7, 8, 9])) {
  test(`PouchDB ${version}: gzips only _bulk_docs, and counts the compressed bytes`, async (t) => {
    const context = await setup(t, { PouchDB: getPouchVariants(version).withWasm });
    const { couch, database, push, uploads, warnings } = context;

    const record = push();

    await assertUneventful(record, context);
    assert.deepEqual(couch.log.filter(isCompressed), uploads());
    const [{ bytesIn, bodyJSON }] = uploads();
    assert.ok(bytesIn < JSON.stringify(bodyJSON).length / 5);
    assert.equal(record.replication.fastSync.stats.bytesSent, bytesIn);
    assert.equal(database.get('note-00000').text, makeLongDocs(1)[0].text);
    assert.deepEqual(warnings, []);
  });
}

test('is off by default', async (t) => {
  const { db, url, uploads } = await setup(t);

  await db.replicate.to(url);

  assert.deepEqual(uploads().map(isCompressed), [false]);
});

test('can be enabled globally, and disabled for one replication', async (t) => {
  const PouchDB = loadFreshPouchDB().plugin(fastSync.with({ compressUploads: true }));
  const { db, url, uploads } = await setup(t, { PouchDB });

  await db.sync(url);
  await db.bulkDocs(makeLongDocs(50, 50));
  await db.sync(url, { fastSync: { compressUploads: false } });

  assert.deepEqual(uploads().map(isCompressed), [true, false]);
});

test('does not compress small requests', async (t) => {
  const context = await setup(t, { docs: makeDocs(3) });

  await assertUneventful(context.push(), context);

  assert.ok(!context.couch.log.some(isCompressed));
});

test('uploads an incompressible photo in little more than its own size', async (t) => {
  const photo = { content_type: 'image/jpeg', data: randomBytes(600_000) };
  const context = await setup(t, { docs: [{ _id: 'photo', _attachments: { photo } }] });

  await assertUneventful(context.push(), context);

  const sentBytes = context.uploads().reduce((sum, { bytesIn }) => sum + bytesIn, 0);
  assert.ok(sentBytes < photo.data.length * 1.02, `${sentBytes} bytes`);
});

/** @type {[problem: string, action: any, reason: RegExp][]} */
const FAULTS = [
  ...[400, 401, 403, 413, 415, 500, 502].map(
    (status) => /** @type {any} */ ([`gets ${status}`, faults.html(status), RegExp(`${status}`)]),
  ),
  ['gets no response', faults.resetBeforeHandling(), /fast_sync_network/],
  [
    'loses its header',
    { name: 'strip', before: ({ headers }) => void delete headers['content-encoding'] },
    /invalid UTF-8 JSON/,
  ],
  ['gets a page with 200', faults.html(200), /not valid JSON/],
  ['gets 201 with an object', faults.status(201, { ok: true }), /not a list/],
  ['gets 201 about other documents', faults.status(201, [{ id: 'x' }]), /was not sent/],
  ['gets 201, but is not stored', faults.status(201, []), /did not store/],
];

for (const [problem, action, reason] of FAULTS) {
  test(`repeats a compressed request uncompressed if it ${problem}`, async (t) => {
    const context = await setup(t);
    const { couch, push, uploads, warnings } = context;
    couch.faults.add({ when: isCompressed, times: Infinity, action });

    await assertUneventful(push(), context);

    const [first, second, ...others] = uploads();
    assert.deepEqual([second.bodyJSON, isCompressed(second), others], [first.bodyJSON, false, []]);
    assert.equal(warnings.length, 2);
    assert.match(warnings[0], reason);
    assert.match(warnings[1], /CORS .*content-encoding/);
  });
}

for (const action of [faults.hang(), faults.html(503)]) {
  test(`retries uncompressed after the fault "${action.name}"`, async (t) => {
    const context = await setup(t, { docs: makeLongDocs(10) });
    context.couch.faults.add({ when: isCompressed, times: Infinity, action });

    await assertUneventful(context.push(), context);

    assert.equal(context.uploads().filter(isCompressed).length, 1);
    assert.match(context.warnings[0], /A compressed upload failed/);
  });
}

test('uploads uncompressed without CompressionStream', async (t) => {
  const { CompressionStream } = globalThis;
  delete globalThis.CompressionStream;
  t.after(() => Object.assign(globalThis, { CompressionStream }));
  const context = await setup(t);

  await assertUneventful(context.push(), context);

  assert.deepEqual(context.uploads().map(isCompressed), [false]);
  assert.match(context.warnings[0], /CompressionStream/);
});

test('avoids compression for ten minutes if only the uncompressed request works', async (t) => {
  const { couch, push, addDoc, uploads } = await setup(t, { docs: [] });
  couch.faults.add({ when: isCompressed, action: faults.html(415) });
  push({ live: true });

  await addDoc();
  await sleep(5 * MINUTE_MS);
  await addDoc();
  await sleep(6 * MINUTE_MS);
  await addDoc();

  assert.deepEqual(uploads().map(isCompressed), [true, false, false, true]);
});

test('resumes compression soon after an outage', async (t) => {
  const { couch, push, addDoc, uploads } = await setup(t, { docs: [] });
  const action = faults.resetBeforeHandling();
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: 2, action });
  push({ live: true });

  await addDoc();
  await sleep(MINUTE_MS);
  await addDoc();

  assert.deepEqual(uploads().map(isCompressed), [true, false, false, true]);
});

test('does not trust a lookup of documents that the server already had', async (t) => {
  const docs = makeLongDocs(60);
  const context = await setup(t, { docs });
  const { couch, database, db, push } = context;
  const { rows } = await db.allDocs({ include_docs: true, skip: 40 });
  // The server was empty when the push started, so all documents are sent without a diff.
  const addLastDocs = () =>
    void database.bulkDocs(
      rows.map(({ doc }) => doc),
      { new_edits: false },
    );
  couch.faults.add({ when: { method: 'POST' }, action: { name: 'add', before: addLastDocs } });
  couch.faults.add({ when: isCompressed, times: Infinity, action: faults.status(201, []) });

  await assertUneventful(push(), context);

  assert.deepEqual(context.uploads().map(isCompressed), [false]);
});

test('does not trust such a lookup after compression has worked', async (t) => {
  const { couch, database, db, push, uploads } = await setup(t, { docs: makeLongDocs(120) });
  const { rows } = await db.allDocs({ include_docs: true, skip: 100 });
  const lastDocs = rows.map(({ doc }) => doc);
  const addLastDocs = () => void database.bulkDocs(lastDocs, { new_edits: false });
  couch.faults.add({ when: { method: 'POST' }, action: { name: 'add', before: addLastDocs } });
  const discard = faults.status(201, []);
  couch.faults.add({ when: isCompressed, after: 1, times: Infinity, action: discard });

  await push({ batch_size: 60 }).ended;

  assert.deepEqual(uploads().map(isCompressed), [true, false]);
  assert.deepEqual(await findIdsMissingOnServer(db, database), []);
});

test('does not repeat a request after a failed login', async (t) => {
  const { couch, push, uploads } = await setup(t);
  const body = { error: 'unauthorized', reason: 'Name or password is incorrect.' };
  const action = faults.status(401, body);
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });

  const { error } = await push().ended;

  assert.equal(error.status, 401);
  assert.deepEqual(uploads().map(isCompressed), [true]);
});

test('keeps compressing after a 429', async (t) => {
  const context = await setup(t);
  context.couch.faults.add({ when: isCompressed, action: faults.status(429) });

  await assertUneventful(context.push(), context);

  assert.deepEqual(context.uploads().map(isCompressed), [true, true]);
});

for (const status of [408, 429, 502]) {
  test(`does not repeat the tries of a lookup that keeps getting a ${status}`, async (t) => {
    const { couch, push } = await setup(t);
    const action = faults.status(status);
    const isSample = ({ bodyJSON }) => Object.keys(bodyJSON ?? {}).length <= 5;
    const countLookups = () => couch.findRequests(/_revs_diff/).filter(isSample).length;
    couch.faults.add({ when: () => countLookups() > 0, times: Infinity, action });

    const { error } = await push().ended;

    assert.equal(error.status, status);
    assert.equal(countLookups(), 7);
  });
}

test('does not repeat a request after cancel()', async (t) => {
  const { couch, push, uploads, warnings } = await setup(t);
  const record = push();
  const before = () => {
    record.replication.cancel();
    return { status: 415, headers: {}, body: '' };
  };
  couch.faults.add({ when: isCompressed, action: { name: 'cancel', before } });

  await record.ended;
  await sleep(MINUTE_MS);

  assert.deepEqual([uploads().length, warnings], [1, []]);
});

test('reports a denied document without repeating the request', async (t) => {
  const docs = [...makeLongDocs(20), { _id: 'z', bad: true }];
  const { database, push, uploads } = await setup(t, { docs });
  database.put(VALIDATION_DOC);

  const { result, events } = await push().ended;

  assert.equal(result.docs_written, 20);
  assert.equal(events.filter((name) => name === 'denied').length, 1);
  assert.deepEqual(uploads().map(isCompressed), [true]);
});

test('limits the size of a request before it is compressed', async (t) => {
  const docs = makeDocs(40).map((doc) => ({ ...doc, text: 'x'.repeat(100_000) }));
  const context = await setup(t, { docs });

  await assertUneventful(context.push(), context);

  assert.ok(context.uploads().every(isCompressed));
  assert.ok(context.uploads().every(({ bodyJSON }) => JSON.stringify(bodyJSON).length < 2 ** 20));
});

test('splits requests that exceed a size limit even when compressed', async (t) => {
  const docs = makeDocs(100).map((doc) => ({ ...doc, text: randomBytes(2000).toString('hex') }));
  const context = await setup(t, { docs, limits: { maxRequestSize: 65_536 } });

  await assertUneventful(context.push(), context);

  assert.ok(context.uploads().some((entry) => isCompressed(entry) && entry.status === 413));
});

test('never lets a body bypass a custom fetch that transforms only strings', async (t) => {
  const context = await setup(t, { docs: [{ _id: 'a', text: 'secret '.repeat(1000) }] });
  const { database, url, push, warnings } = context;
  const fetch = (input, init) => {
    const { body } = init;
    const transformed = typeof body === 'string' ? body.replaceAll('secret', 'hidden') : body;
    return withWasm.fetch(input, { ...init, body: transformed });
  };

  await assertUneventful(push({}, new withWasm(url, { fetch })), context);

  assert.equal(database.get('a').text, 'hidden '.repeat(1000));
  assert.match(warnings.join(), /not compressed, because a custom fetch/);
});

test("compresses with PouchDB's `headers` option", async (t) => {
  const context = await setup(t);
  const remote = new withWasm(context.url, { headers: { 'x-token': 'abc' } });

  await assertUneventful(context.push({}, remote), context);

  const [upload] = context.uploads();
  assert.deepEqual([isCompressed(upload), upload.headers['x-token']], [true, 'abc']);
});
