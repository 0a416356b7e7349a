// Tests the `compressUploads` option against a real CouchDB, and that the fake server treats
// compressed requests in the same way.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { makeLongDocs, setupServer } from '../support/fixtures.mjs';
import { getPouchVariants } from '../support/parity.mjs';
import { createLocalDb } from '../support/pouchdb.mjs';
import { startRecordingProxy } from '../support/recording-proxy.mjs';
import { createTestDatabase, requestJson } from '../support/server-database.mjs';
import { assertSameDatabase, takeSnapshot } from '../support/snapshot.mjs';
import { server } from './support/server.mjs';

const { builtin, withWasm } = getPouchVariants(9);

test('a compressed push stores the same documents and attachments', async (t) => {
  const database = await createTestDatabase(t, server);
  const proxy = await startRecordingProxy(t, database.url);
  const db = createLocalDb(t, withWasm);
  const withAttachment = (bytes) => ({
    _id: `attachment-${bytes}`,
    _attachments: { file: { content_type: 'image/png', data: Buffer.alloc(bytes, 'x') } },
  });
  await db.bulkDocs([...makeLongDocs(200), withAttachment(5000), withAttachment(300_000)]);

  await db.replicate.to(proxy.url, { fastSync: { compressUploads: true } });

  const uploads = proxy.requests(/_bulk_docs/);
  const outcomes = uploads.map(({ headers, status }) => `${headers['content-encoding']} ${status}`);
  assert.deepEqual(new Set(outcomes), new Set(['gzip 201']));
  const copy = createLocalDb(t, builtin);
  await copy.replicate.from(database.url);
  assertSameDatabase(await takeSnapshot(copy), await takeSnapshot(db));
});

test('the fake server responds to encoded bodies like CouchDB', async (t) => {
  const real = await createTestDatabase(t, server);
  const fake = await setupServer(t);
  const json = JSON.stringify({ new_edits: false, docs: [{ _id: 'a', _rev: '1-a' }] });
  const plain = new TextEncoder().encode(json);
  const gzipped = new Uint8Array(gzipSync(json));
  const requests = [
    { body: gzipped, encoding: 'gzip' },
    { body: gzipped, encoding: 'identity' },
    { body: gzipped.subarray(0, -8), encoding: 'gzip' },
    { body: plain, encoding: 'gzip' },
    { body: plain, encoding: 'br' },
  ];

  for (const { body, encoding } of requests) {
    const post = (url) =>
      requestJson('POST', `${url}/_bulk_docs`, body, { 'content-encoding': encoding }).catch(
        ({ message }) => message.replace(/^POST \S+/, ''),
      );
    assert.deepEqual(await post(fake.url), await post(real.url));
  }
});
