// Tests pulls whose multipart responses are truncated, corrupted, slow or rejected. The plugin must
// keep the documents that arrived intact, request the rest again (one attachment at a time if
// necessary), and never store corrupt data.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { serializeBody } from '../../../tools/servers/fake-couchdb/http.mjs';
import { recordEvents } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../../tools/servers/fake-couchdb/faults.mjs').Action} Action */
/** @typedef {import('../../../tools/servers/fake-couchdb/faults.mjs').Fault} Fault */

const { withWasm } = getPouchVariants(9);

/** Matches requests for documents together with their attachments. */
const MULTIPART_REQUEST = { path: /attachments=true/ };
/** Matches requests for a single attachment. */
const ATTACHMENT_REQUEST = { method: 'GET', path: /\/db\/note-\d+\/a\?rev=/ };
/** Size of each generated attachment. The `Content-Length` patterns below depend on it. */
const ATTACHMENT_BYTES = 500;

/**
 * Creates documents with one attachment, `a`, that repeats the document's index ("5 5 5 ...").
 * Every third attachment is text, which the server compresses.
 *
 * @param {number} count
 */
function makeDocsWithAttachments(count) {
  return makeDocs(count).map((doc, index) => ({
    ...doc,
    _attachments: {
      a: {
        content_type: index % 3 === 0 ? 'text/plain' : 'image/png',
        data: Buffer.alloc(ATTACHMENT_BYTES, `${index} `).toString('base64'),
      },
    },
  }));
}

/**
 * Creates a fault action that transforms the response body.
 *
 * @param {(body: Buffer) => Buffer} transform
 * @returns {Action}
 */
function mapBody(transform) {
  return {
    name: 'modified body',
    after: (response) => ({ ...response, body: transform(serializeBody(response.body ?? '')) }),
  };
}

/**
 * Creates a fault action that replaces the first match in the response body. The body is decoded
 * as Latin-1, which preserves binary data.
 *
 * @param {string | RegExp} pattern
 * @param {string} replacement
 */
function replaceInBody(pattern, replacement) {
  return mapBody((body) =>
    Buffer.from(body.toString('latin1').replace(pattern, replacement), 'latin1'),
  );
}

/**
 * Returns the offset of the nth occurrence of `text`.
 *
 * @param {Buffer} body
 * @param {string} text
 * @param {number} occurrence - 1 for the first occurrence.
 */
function findOccurrence(body, text, occurrence) {
  let offset = -1;
  for (let count = 0; count < occurrence; count += 1) offset = body.indexOf(text, offset + 1);
  return offset;
}

/**
 * Returns a copy of `body` with one bit flipped in the byte at `offset`.
 *
 * @param {Buffer} body
 * @param {number} offset
 */
function corruptByte(body, offset) {
  const copy = Buffer.from(body);
  copy[offset] ^= 1;
  return copy;
}

/**
 * Faults that affect one multipart response. `attachmentRequests` is the number of attachments that
 * the plugin is expected to download individually as a result.
 *
 * @type {{ problem: string, action: Action, attachmentRequests: number }[]}
 */
const MULTIPART_FAULTS = [
  {
    problem: 'is truncated in the middle of a document',
    action: faults.truncate(6000),
    attachmentRequests: 0,
  },
  {
    problem: 'is truncated in its first document',
    action: faults.truncate(300),
    attachmentRequests: 0,
  },
  {
    problem: 'is interrupted by a connection reset',
    action: faults.truncate(6000, { reset: true }),
    attachmentRequests: 0,
  },
  {
    problem: 'has an incomplete closing delimiter',
    action: mapBody((body) => body.subarray(0, -8)),
    attachmentRequests: 0,
  },
  {
    problem: 'has a non-numeric Content-Length',
    action: replaceInBody(/(.*)Content-Length: 500\r\n/s, '$1Content-Length: many\r\n'),
    attachmentRequests: 0,
  },
  {
    problem: 'has a Content-Length that is too small',
    action: replaceInBody(/(.*)Content-Length: 500/s, '$1Content-Length: 499'),
    attachmentRequests: 0,
  },
  {
    problem: 'contains a document that is not valid JSON',
    action: replaceInBody('{"_id":"note-00007"', '{_id:"note-00007"'),
    attachmentRequests: 0,
  },
  {
    problem: 'contains an attachment that its document does not list',
    action: replaceInBody('"_attachments":{"a":', '"_attachmentz":{"a":'),
    attachmentRequests: 1,
  },
  {
    problem: 'has an attachment whose name is damaged',
    action: replaceInBody('filename="a"', 'filename="b"'),
    attachmentRequests: 1,
  },
  {
    problem: 'omits a document',
    action: mapBody((body) => {
      const parts = body.toString('latin1').split(/(?=\r\n-+[0-9a-f]{32}\r\nX-Doc-Id)/);
      parts.splice(3, 1);
      return Buffer.from(parts.join(''), 'latin1');
    }),
    attachmentRequests: 1,
  },
  {
    problem: 'has a corrupt byte in an uncompressed attachment',
    action: mapBody((body) => {
      const headers = 'Content-Type: image/png\r\nContent-Length: 500\r\n\r\n';
      const dataOffset = findOccurrence(body, headers, 3) + headers.length;
      return corruptByte(body, dataOffset + 12);
    }),
    attachmentRequests: 1,
  },
  {
    problem: 'has a corrupt byte in a gzipped attachment',
    action: mapBody((body) => {
      const headers = 'Content-Encoding: gzip\r\n\r\n';
      const dataOffset = findOccurrence(body, headers, 2) + headers.length;
      return corruptByte(body, dataOffset + 14);
    }),
    attachmentRequests: 1,
  },
  {
    problem: "is replaced by a proxy's HTML page",
    action: faults.html(200),
    attachmentRequests: 0,
  },
  {
    problem: 'is replaced by a 500 error',
    action: faults.status(500),
    attachmentRequests: 0,
  },
];

for (const { problem, action, attachmentRequests } of MULTIPART_FAULTS) {
  test(`recovers from a multipart response that ${problem}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: makeDocsWithAttachments(20) });
    const db = createLocalDb(t, withWasm);
    const fault = couch.faults.add({ when: MULTIPART_REQUEST, action });

    const { error } = await recordEvents(db.replicate.from(url)).ended;

    assert.equal(error, undefined);
    assert.equal(fault.hits, 1);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    assert.equal(
      couch.countRequests(/GET \/db\/note-\d+\/a\?rev=/),
      attachmentRequests,
      'number of requests for single attachments',
    );
  });
}

test('does not mix up parts of the same length that arrive with the same name', async (t) => {
  // The digests of compressed attachments cannot be checked, so only the names tell them apart.
  const makeText = (text) => ({ content_type: 'text/plain', data: btoa(text) });
  const docs = [{ _id: 'note', _attachments: { a: makeText('first'), b: makeText('other') } }];
  const { couch, database, url } = await setupServer(t, { docs });
  couch.faults.add({
    when: MULTIPART_REQUEST,
    action: replaceInBody('filename="a"', 'filename="b"'),
  });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  assert.equal(couch.countRequests(/GET \/db\/note\//), 2);
});

test('aborts a malformed multipart response instead of waiting for its end', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: makeDocsWithAttachments(20) });
  const db = createLocalDb(t, withWasm);
  let wasAborted = false;
  couch.faults.add({
    when: MULTIPART_REQUEST,
    action: {
      name: 'malformed and never ending',
      after: (response) => ({
        ...response,
        async stream(/** @type {Function} */ write, signal) {
          const body = serializeBody(response.body ?? '');
          write(corruptByte(body, body.indexOf('{"_id":"note-00004"')));
          await new Promise((resolve) => signal.addEventListener('abort', resolve));
          wasAborted = true;
        },
      }),
    },
  });

  await db.replicate.from(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  await waitWhile(() => !wasAborted, 5);
});

test('does not request documents again that arrived before a connection reset', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: makeDocsWithAttachments(40) });
  const db = createLocalDb(t, withWasm);
  couch.faults.add({
    when: MULTIPART_REQUEST,
    times: 3,
    action: faults.truncate(12_000, { reset: true }),
  });

  await db.replicate.from(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  const [firstBatchSize, ...retryBatchSizes] = couch
    .findRequests(/attachments=true/)
    .map(({ bodyJSON }) => bodyJSON.docs.length);
  assert.equal(firstBatchSize, 40);
  const retriedDocs = retryBatchSizes.reduce((sum, size) => sum + size, 0);
  assert.ok(retriedDocs < 75, `documents per retry: ${retryBatchSizes}`);
});

/**
 * Corrupts the attachment of `note-00005` in every multipart response.
 *
 * @type {Fault}
 */
const CORRUPT_ATTACHMENT_IN_MULTIPART = {
  when: MULTIPART_REQUEST,
  times: Infinity,
  action: mapBody((body) => {
    const docOffset = body.indexOf('note-00005');
    const headersEnd = body.indexOf('\r\n\r\n5 5', docOffset);
    return corruptByte(body, headersEnd + 10);
  }),
};

/**
 * Sets of faults that break every way to download the attachment of `note-00005`.
 *
 * @type {Record<string, Fault[]>}
 */
const PERMANENT_FAULTS = {
  'is corrupt in every kind of response': [
    {
      when: { path: /note-00005\?.*attachments=true/ },
      times: Infinity,
      action: faults.truncate(300),
    },
    CORRUPT_ATTACHMENT_IN_MULTIPART,
    {
      when: { path: /note-00005\/a/ },
      times: Infinity,
      action: mapBody((body) => body.subarray(1)),
    },
  ],
  'is always forbidden': [
    CORRUPT_ATTACHMENT_IN_MULTIPART,
    {
      when: { path: /note-00005\/a/ },
      times: Infinity,
      action: faults.status(403, { error: 'forbidden', reason: 'access denied' }),
    },
  ],
};

for (const [problem, injectedFaults] of Object.entries(PERMANENT_FAULTS)) {
  test(`reports an attachment that ${problem}, and writes the documents before it`, async (t) => {
    const docs = makeDocsWithAttachments(12);
    const earlierIds = docs.slice(0, 5).map(({ _id }) => _id);
    const { couch, database, url } = await setupServer(t, { docs });
    const db = createLocalDb(t, withWasm);
    for (const fault of injectedFaults) couch.faults.add(fault);

    const { error } = await recordEvents(db.replicate.from(url)).ended;

    assert.equal(error?.code, 'fast_sync_attachment', String(error?.message));
    assert.match(error.message, /note-00005 at 1-\w+: .*/);
    const { rows } = await db.allDocs();
    const writtenIds = rows.map(({ id }) => id);
    assert.deepEqual(writtenIds, earlierIds);

    // Once the server works again, the next pull fetches the failed document.
    couch.faults.clear();
    await db.replicate.from(url);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });
}

test('waits for a slow multipart response, but retries a stalled one', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: makeDocsWithAttachments(10) });

  // The response takes longer than `stallTimeout` in total, but none of its pauses does.
  /** @type {Action} */
  const sendSlowly = {
    name: 'slow body',
    after: (response) => ({
      ...response,
      async stream(/** @type {Function} */ write) {
        const body = serializeBody(response.body);
        const chunkBytes = Math.ceil(body.length / 8);
        for (let offset = 0; offset < body.length; offset += chunkBytes) {
          write(body.subarray(offset, offset + chunkBytes));
          await sleep(300);
        }
      },
    }),
  };
  const slowFault = couch.faults.add({ when: MULTIPART_REQUEST, action: sendSlowly });
  const firstDb = createLocalDb(t, withWasm);
  await firstDb.replicate.from(url, { fastSync: { stallTimeout: 1000 } });
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(firstDb));
  assert.deepEqual(
    [slowFault.hits, couch.countRequests(/attachments=true/)],
    [1, 1],
    'the slow request is not retried',
  );

  couch.clearLog();
  couch.faults.add({ when: MULTIPART_REQUEST, action: faults.hang() });
  const secondDb = createLocalDb(t, withWasm);
  const replication = secondDb.replicate.from(url, { fastSync: { stallTimeout: 1000 } });
  await replication;
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(secondDb));
  assert.ok(replication.fastSync.stats.retries >= 1);
});

test('keeps an unchanged attachment if the target drops its copy before the write', async (t) => {
  const { couch, database, url } = await setupServer(t);
  const _attachments = {
    a: { content_type: 'image/png', data: Buffer.alloc(9000, 'x').toString('base64'), revpos: 1 },
  };
  const rev1 = makeRev(1, 'one');
  const rev2 = makeRev(2, 'two');
  database.bulkDocs([makeReplicatedDoc('doc', [rev1], { _attachments })], { new_edits: false });
  const db = createLocalDb(t, withWasm, { auto_compaction: true });
  await db.replicate.from(url);

  const otherDocs = makeDocsWithAttachments(4).map((doc, index) =>
    makeReplicatedDoc(doc._id, [makeRev(1, String(index))], { _attachments: doc._attachments }),
  );
  const editedDoc = makeReplicatedDoc('doc', [rev2, rev1], { edited: true, _attachments });
  database.bulkDocs([...otherDocs, editedDoc], { new_edits: false });
  couch.clearLog();

  // Just before the batch is written, another tab removes the attachment from the document.
  const write = db._bulkDocs;
  db._bulkDocs = async (request, ...args) => {
    if (request.docs.some((doc) => doc._id === 'doc')) {
      db._bulkDocs = write;
      await db.put({ _id: 'doc', _rev: rev1, editedLocally: true });
    }
    write.call(db, request, ...args);
  };

  const { result, error } = await recordEvents(db.replicate.from(url)).ended;

  assert.equal(error, undefined);
  assert.deepEqual([result.docs_written, result.doc_write_failures], [5, 0]);
  assert.equal(couch.countRequests(/GET \/db\/doc\/a/), 0, 'the attachment is not downloaded');
  const storedDoc = await db.get('doc', { rev: rev2, attachments: true });
  assert.equal(storedDoc._attachments.a.data, _attachments.a.data);
});

/** @type {Record<string, (t: import('node:test').TestContext) => any>} */
const TARGETS = {
  'the memory adapter': (t) => createLocalDb(t, withWasm),
  'an unknown adapter': (t) => {
    withWasm.adapter('third-party', withWasm.adapters.memory, false);
    return createLocalDb(t, withWasm, { adapter: 'third-party' });
  },
  'a replaced bulkDocs': (t) => {
    const db = createLocalDb(t, withWasm);
    const { bulkDocs } = db;
    return Object.assign(db, { bulkDocs: (...args) => bulkDocs.apply(db, args) });
  },
};

for (const [description, createTarget] of Object.entries(TARGETS)) {
  test(`passes the data of an unchanged attachment to ${description}, without a download`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: makeDocsWithAttachments(2) });
    const db = createTarget(t);
    await db.replicate.from(url);
    database.bulkDocs([{ ...(await db.get('note-00001')), edited: true }]);
    const writtenStubs = [];
    const write = db._bulkDocs;
    db._bulkDocs = (request, ...args) => {
      writtenStubs.push(...request.docs.filter((doc) => doc._attachments?.a.stub));
      write.call(db, request, ...args);
    };

    await db.replicate.from(url);

    assert.deepEqual(writtenStubs, []);
    assert.equal(couch.countRequests(/GET \/db\/note-\d+\/a/), 0);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });
}

test('does not reuse a different attachment of the same name from a local edit', async (t) => {
  const { couch, database, url } = await setupServer(t);
  const makeAttachment = (/** @type {string} */ letter) => ({
    content_type: 'text/plain',
    data: Buffer.alloc(3000, letter).toString('base64'),
  });
  const serverAttachment = makeAttachment('a');
  const localAttachment = makeAttachment('b');
  /**
   * Stores a revision on the server that keeps the attachment of the first revision.
   *
   * @param {string[]} history - Newest first.
   * @param {object} [fields]
   */
  const putOnServer = (history, fields) => {
    const body = { ...fields, _attachments: { a: { ...serverAttachment, revpos: 1 } } };
    database.bulkDocs([makeReplicatedDoc('doc', history, body)], { new_edits: false });
  };
  const rev1 = makeRev(1, 'one');
  const rev2 = makeRev(2, 'two');
  const rev3 = makeRev(3, 'three');
  putOnServer([rev1]);
  const db = createLocalDb(t, withWasm);
  await db.replicate.from(url);

  // While the second revision is being fetched, a local edit replaces the attachment with another
  // one of the same name and length.
  putOnServer([rev2, rev1], { version: 2 });
  couch.faults.add({
    when: MULTIPART_REQUEST,
    action: {
      name: 'concurrent local edit',
      before: async () => {
        await db.put({ _id: 'doc', _rev: rev1, _attachments: { a: localAttachment } });
      },
    },
  });
  await db.replicate.from(url);
  putOnServer([rev3, rev2, rev1], { version: 3 });
  await db.replicate.from(url);

  for (const rev of [rev2, rev3]) {
    const storedDoc = await db.get('doc', { rev, attachments: true }).catch(() => null);
    if (storedDoc) assert.equal(storedDoc._attachments.a.data, serverAttachment.data, rev);
  }
});

test('sends no more requests after cancel() during an attachment download', async (t) => {
  for (const hangingRequest of [MULTIPART_REQUEST, ATTACHMENT_REQUEST]) {
    const { couch, url } = await setupServer(t, { docs: makeDocsWithAttachments(30) });
    if (hangingRequest === ATTACHMENT_REQUEST) {
      // Rejecting multipart makes the plugin download attachments individually.
      couch.faults.add({ when: MULTIPART_REQUEST, times: Infinity, action: faults.status(406) });
    }
    const fault = couch.faults.add({
      when: hangingRequest,
      times: Infinity,
      action: faults.hang(),
    });
    const db = createLocalDb(t, withWasm);
    const replication = db.replicate.from(url);
    await waitWhile(() => fault.hits === 0, 5);

    replication.cancel();
    const result = await replication;

    assert.equal(result.status, 'cancelled');
    // Let requests that were already in flight reach the server.
    await sleep(200);
    const requestCount = couch.countRequests();
    await sleep(100);
    const lateRequests = couch.log
      .slice(requestCount)
      .map((request) => `${request.method} ${request.url}`);
    assert.equal(couch.countRequests(), requestCount, `requests after cancel(): ${lateRequests}`);
  }
});
