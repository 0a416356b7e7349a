// Tests the check of downloaded attachments, for each kind of request that delivers them. Damaged
// data must be downloaded again. If a server's stubs never match its data, the data must be stored
// as by the built-in replicator, and not be downloaded twice.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { readAllAttachments } from '../../support/attachment-fixtures.mjs';
import { damagePhoto, makeDocsWithPhoto } from '../../support/damaged-attachments.mjs';
import { serializeBody } from '../../../tools/servers/fake-couchdb/http.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeFileDoc, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);

const DOC_COUNT = 20;

const ATTACHMENT_GET = /GET \/db\/note-\d+\/photo/;

const withAppFetch = { fetch: (url, init) => builtin.fetch(url, init) };

/** `getCount` is the number of attachment GETs in a pull without faults. */
const DOWNLOAD_PATHS = {
  multipart: { PouchDB: withWasm, getCount: 0 },
  'JSON instead of multipart': { PouchDB: withWasm, getCount: 0, ignoresAccept: true },
  'bulk JSON': { PouchDB: withWasm, getCount: 0, rejectsMultipart: true },
  GETs: { PouchDB: withWasm, getCount: DOC_COUNT, options: withAppFetch },
  'inline JSON': { PouchDB: withWasm, getCount: 0, options: withAppFetch, name: 'a+b' },
};

/** Each function returns the digest that a server reports instead of CouchDB's. */
const FOREIGN_DIGESTS = {
  'of other bytes': (digest) => `md5-${createHash('md5').update(digest).digest('base64')}`,
  'in SHA-1': (digest) => `sha1-${createHash('sha1').update(digest).digest('base64')}`,
};

/**
 * @param {import('node:test').TestContext} t
 * @param {{ PouchDB: any, options?: object, ignoresAccept?: boolean, rejectsMultipart?: boolean,
 *   name?: string }} path
 * @param {string} [contentType]
 */
async function setupPull(
  t,
  { PouchDB, options, ignoresAccept, rejectsMultipart, name },
  contentType,
) {
  const docs = makeDocsWithPhoto(DOC_COUNT, { name, contentType });
  const { couch, database, url } = await setupServer(t, { docs });
  if (rejectsMultipart) {
    const when = ({ headers }) => /multipart/.test(headers.accept ?? '');
    couch.faults.add({ when, times: Infinity, action: faults.status(406) });
  }
  const { handle } = couch;
  couch.handle = (request, ...rest) => {
    if (ignoresAccept) request.headers = { ...request.headers, accept: 'application/json' };
    return handle.call(couch, request, ...rest);
  };
  const db = createLocalDb(t, PouchDB);
  const remote = new PouchDB(url, options);
  async function pullAndCompare() {
    await db.replicate.from(remote);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  }
  return { couch, database, db, remote, pullAndCompare };
}

/** @param {(digest: string) => string} mapDigest */
function replaceDigests(mapDigest) {
  function after(response) {
    const text = serializeBody(response.body).toString('latin1');
    const body = Buffer.from(text.replace(/md5-[\w+/]{22}==/g, mapDigest), 'latin1');
    return { ...response, body };
  }
  const when = { path: /_bulk_get|attachments=true/ };
  return { when, times: Infinity, action: { name: 'foreign digests', after } };
}

for (const [pathName, path] of Object.entries(DOWNLOAD_PATHS)) {
  test(`${pathName}: downloads a damaged attachment again`, async (t) => {
    const { couch, pullAndCompare } = await setupPull(t, path);
    const damage = damagePhoto(couch);

    await pullAndCompare();

    assert.equal(damage.count, 1);
    assert.equal(couch.countRequests(/&_=/), 1, 'the second download bypasses caches');
  });

  test(`${pathName}: reports an attachment whose downloads all differ, and stores it once it is intact`, async (t) => {
    const { couch, db, remote, pullAndCompare } = await setupPull(t, path);
    damagePhoto(couch, Infinity);

    const error = { code: 'fast_sync_attachment', id: 'note-00000' };
    await assert.rejects(db.replicate.from(remote), error);

    assert.deepEqual((await db.allDocs()).rows, []);
    couch.faults.clear();
    await pullAndCompare();
  });

  test(`${pathName}: accepts attachments that the server stores compressed`, async (t) => {
    const { couch, pullAndCompare } = await setupPull(t, path, 'text/plain');

    await pullAndCompare();

    assert.equal(couch.countRequests(/&_=/), 0);
  });

  for (const [description, mapDigest] of Object.entries(FOREIGN_DIGESTS)) {
    test(`${pathName}: downloads at most one attachment twice if digests are ${description}`, async (t) => {
      const { couch, pullAndCompare } = await setupPull(t, path);
      couch.faults.add(replaceDigests(mapDigest));

      await pullAndCompare();

      assert.ok(couch.countRequests(/&_=/) <= 1);
      assert.ok(couch.countRequests(ATTACHMENT_GET) <= path.getCount + 1);
    });
  }
}

/** Each function returns the headers that carry the hash, given CouchDB's ETag. */
const HASH_HEADERS = {
  'the ETag of CouchDB 3.4': (etag) => ({ ETag: etag }),
  'an ETag that a proxy has made weak': (etag) => ({ ETag: `W/${etag}` }),
  'only the Content-MD5 of CouchDB 3.3': (etag) => ({ 'Content-MD5': JSON.parse(etag) }),
};

for (const [description, toHeaders] of Object.entries(HASH_HEADERS)) {
  test(`stores the original if a proxy alters every GET alike, with ${description}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: [makeFileDoc('a', 400_000)] });
    function after(response) {
      const { ETag, ...headers } = response.headers;
      const body = Buffer.from(response.body);
      body[1000] ^= 1;
      return { ...response, body, headers: { ...headers, ...toHeaders(ETag) } };
    }
    const action = { name: 'altered', after };
    const fault = couch.faults.add({ when: { path: /\/photo/ }, times: Infinity, action });
    const db = createLocalDb(t, withWasm);

    await db.replicate.from(url);

    assert.equal(fault.hits, 1);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });
}

test('checks digests again once one has matched', async (t) => {
  const { couch, database, pullAndCompare } = await setupPull(t, DOWNLOAD_PATHS.multipart);
  couch.faults.add(replaceDigests(FOREIGN_DIGESTS['of other bytes']));
  await pullAndCompare();
  couch.faults.clear();
  const [photoDoc, otherDoc] = makeDocsWithPhoto(2);
  database.bulkDocs([{ ...otherDoc, _id: 'intact' }]);
  await pullAndCompare();
  database.bulkDocs([{ ...photoDoc, _id: 'damaged' }]);
  const damage = damagePhoto(couch);

  await pullAndCompare();

  assert.equal(damage.count, 1);
});

/** @type {Record<string, (bytes: Buffer) => Uint8Array>} */
const DECRYPTIONS = {
  keeps: (bytes) => bytes.map((byte) => byte ^ 0x55),
  changes: (bytes) => bytes.subarray(16).map((byte) => byte ^ 0x55),
};

for (const [verb, decrypt] of Object.entries(DECRYPTIONS)) {
  for (const [mode, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
    test(`${mode}: stores what a decrypting fetch returns, if it ${verb} the length`, async (t) => {
      const { couch, url } = await setupServer(t, { docs: makeDocsWithPhoto(DOC_COUNT) });
      async function fetch(requestUrl, init) {
        const response = await builtin.fetch(requestUrl, init);
        if (!requestUrl.includes('/photo')) return response;
        const bytes = Buffer.from(decrypt(await response.buffer()));
        return new response.constructor(bytes, { status: response.status });
      }
      async function pull(Constructor) {
        const db = createLocalDb(t, Constructor);
        await db.replicate.from(new Constructor(url, { fetch }));
        return readAllAttachments(db);
      }
      const expected = await pull(builtin);
      couch.clearLog();

      assert.deepEqual(await pull(PouchDB), expected);
      // Only the planned route checks the data, and confirms the first mismatch.
      const repeatedCount = PouchDB === withWasm ? 1 : 0;
      assert.equal(couch.countRequests(ATTACHMENT_GET), DOC_COUNT + repeatedCount);
    });
  }
}

test('does not take equal truncations behind a custom fetch for decrypted data', async (t) => {
  const photo = { content_type: 'image/png', data: btoa('photo'.repeat(100)) };
  const { couch, database, url } = await setupServer(t, {
    docs: [{ _id: 'a', _attachments: { photo } }],
  });
  couch.faults.add({ when: { path: /\/photo/ }, times: Infinity, action: faults.truncate(100) });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(new withWasm(url, withAppFetch));

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

/** Returns a `fetch` that builds its own responses, and takes every `?rev=` for an attachment. */
function createBufferingFetch(mapAttachment = (bytes) => bytes) {
  return async (url, init) => {
    const response = await builtin.fetch(url, init);
    const bytes = await response.buffer();
    const body = url.includes('?rev=') ? Buffer.from(mapAttachment(bytes)) : bytes;
    return new response.constructor(body, { status: response.status });
  };
}

const FAILED_CHECKS = {
  'gets a 503': faults.status(503),
  'gets a 429': faults.status(429),
  'is truncated too': faults.truncate(100),
  'is reset': faults.truncate(100, { reset: true }),
};

for (const [problem, action] of Object.entries(FAILED_CHECKS)) {
  test(`stores no truncation behind a buffering fetch while its check ${problem}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: makeDocsWithPhoto(1) });
    couch.faults.add({ when: { path: /\/photo/ }, times: Infinity, action: faults.truncate(100) });
    couch.faults.add({ when: { path: /attachments=true/ }, times: 2, action });
    const db = createLocalDb(t, withWasm);

    await db.replicate.from(new withWasm(url, { fetch: createBufferingFetch() }));

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });
}

test('stores what a fetch returns that also decrypts the GET of a revision', async (t) => {
  const { url } = await setupServer(t, { docs: makeDocsWithPhoto(DOC_COUNT) });
  const fetch = createBufferingFetch(DECRYPTIONS.changes);
  async function pull(Constructor) {
    const db = createLocalDb(t, Constructor);
    await db.replicate.from(new Constructor(url, { fetch }));
    return readAllAttachments(db);
  }

  assert.deepEqual(await pull(withWasm), await pull(builtin));
});
