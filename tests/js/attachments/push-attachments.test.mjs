// Tests pushing attachments. The result must be the same as with the built-in replicator.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  defineAttachmentPushTests,
  makeAttachmentDocs,
  makeSizedAttachment,
} from '../../support/suites/push-attachments.mjs';
import { testParity, getPouchVariants, summarizeError } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { recordEvents } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { fakeServer } from '../../support/server-database.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const TEST_OPTIONS = { timeout: 30_000 };

const UPLOAD = { path: /_bulk_docs/ };

const TRANSIENT_FAULTS = {
  'a connection reset before the write': faults.resetBeforeHandling(),
  'a connection reset after the write': faults.resetAfterHandling(),
  'a 503 response': faults.status(503),
  'a 502 HTML page': faults.html(502),
  'a 429 response': faults.status(
    429,
    { error: 'too_many_requests', reason: '' },
    { 'Retry-After': '0.05' },
  ),
};

defineAttachmentPushTests(fakeServer, ['withWasm'], [9, 8, 7]);

for (const [description, action] of Object.entries(TRANSIENT_FAULTS)) {
  test(`retries an upload of attachments that gets ${description}`, TEST_OPTIONS, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeAttachmentDocs(), { new_edits: false });
    couch.faults.add({ when: UPLOAD, times: 2, action });

    const result = await db.replicate.to(url);

    assert.deepEqual([result.docs_written, result.doc_write_failures], [11, 0]);
    assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
    assert.equal(parseInt(database.updateSeq, 10), 10, 'each document is written once');
  });
}

// A gateway may only know these. One that reads a multipart body as JSON stores an empty document.
testParity('writes with the methods, paths and content types of PouchDB', async (context) => {
  const { db, url, couch } = context;
  await db.bulkDocs(makeAttachmentDocs(), { new_edits: false });

  await db.replicate.to(url);
  await db.put({ ...(await db.get('large')), text: 'Edited' });
  await db.putAttachment('video', 'file', Buffer.alloc(5_000_000), 'video/mp4');
  await db.replicate.to(url, { fastSync: { filesLast: true } });

  const writes = couch.log
    .filter(({ method, path }) => method !== 'GET' && !/_revs_diff|_bulk_get/.test(path))
    .map((request) => {
      const { 'content-type': type, 'content-encoding': encoding } = request.headers;
      return [
        request.method,
        request.url.replace(/_local\/[^?]*/, '_local'),
        type,
        encoding,
      ].join();
    });
  return Array.from(new Set(writes)).sort();
});

testParity(
  'fails with a 401 error if the session expires before a large attachment is uploaded',
  async ({ db, url, couch, database }) => {
    const largeDoc = makeAttachmentDocs().find(({ _id }) => _id === 'large');
    await db.bulkDocs([largeDoc], { new_edits: false });
    const body = { error: 'unauthorized', reason: 'You are not authorized to access this db.' };
    couch.faults.add({
      when: UPLOAD,
      times: Infinity,
      action: faults.status(401, body),
    });

    const { events, error } = await recordEvents(db.replicate.to(url)).ended;

    return {
      events,
      status: summarizeError(error).status,
      errorName: error.name,
      serverDocCount: database.docs.size,
    };
  },
  {
    check({ status, serverDocCount }) {
      assert.deepEqual([status, serverDocCount], [401, 0]);
    },
  },
);

test('`maxBufferBytes` limits the attachments in one batch of a push', async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(
    Array.from({ length: 30 }, (_, index) => ({
      _id: `photo-${index}`,
      _attachments: { photo: makeSizedAttachment(50_000, index) },
    })),
  );

  const push = db.replicate.to(url, { fastSync: { maxBufferBytes: 400_000 } });
  const { changes } = await recordEvents(push).ended;

  const docsPerBatch = changes.map(({ docs }) => docs);
  assert.ok(Math.max(...docsPerBatch) <= 4);
  assert.equal(database.docs.size, 30);
});

test('does not repeat the completed uploads of a cancelled push', TEST_OPTIONS, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 1 });
  const db = createLocalDb(t, withWasm);
  await db.sync(url);
  await db.sync(url);
  // `bulkDocs` stores documents with attachments in no fixed order.
  for (const number of [1, 2, 3]) {
    const photo = makeSizedAttachment(300_000, number);
    await db.put({ _id: `photo ${number}`, _attachments: { photo } });
  }
  // Cancel while the upload with the last photo hangs.
  const hang = couch.faults.add({
    when: ({ bodyJSON }) => bodyJSON?.docs?.some(({ _id }) => _id === 'photo 3'),
    action: faults.hang(),
  });
  const push = db.replicate.to(url, { live: true, retry: true });
  await waitWhile(() => hang.hits === 0, 10);
  push.cancel();
  await push;
  const missingCount = 4 - database.docs.size;
  assert.ok(missingCount < 3, 'a photo has arrived');
  couch.clearLog();

  await db.replicate.to(url);

  assert.equal(database.docs.size, 4);
  const uploadedDocs = couch.findRequests(UPLOAD.path).flatMap(({ bodyJSON }) => bodyJSON.docs);
  assert.equal(uploadedDocs.length, missingCount);
});

test('cancel() aborts an upload of attachments', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeAttachmentDocs(), { new_edits: false });
  couch.faults.add({ when: UPLOAD, times: Infinity, action: faults.hang() });
  const replication = db.replicate.to(url);
  await waitWhile(() => couch.countRequests(UPLOAD.path) === 0, 5);

  replication.cancel();
  const result = await replication;

  assert.deepEqual([result.status, result.doc_write_failures], ['cancelled', 0]);
  await waitWhile(() => couch.log.some(({ end }) => end === null), 5);
  const requestCount = couch.countRequests();
  await sleep(100);
  assert.equal(couch.countRequests(), requestCount, 'no further request is sent');
});

for (const compressUploads of [false, true]) {
  test(`pushes files of several megabytes intact, compressUploads: ${compressUploads}`, async (t) => {
    const { database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const _attachments = {
      // The first size is a multiple of the parts in which base64 is encoded.
      'a "ü" 🙂': makeSizedAttachment(1_572_864),
      data: makeSizedAttachment(1_572_865, 2),
    };
    await db.put({ _id: 'videos', _attachments, text: '🙂\ud800' });

    await db.replicate.to(url, { fastSync: { compressUploads } });

    assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
  });
}
