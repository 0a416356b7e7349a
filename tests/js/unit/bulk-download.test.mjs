// Tests bulk downloads of attachments on platforms that store them as a `Blob`. Complete pulls are
// tested in replication/bulk-attachments.test.mjs.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BulkDownloader } from '../../../js/download/attachments/bulk-download.js';
import { AttachmentScheduler } from '../../../js/download/attachments/scheduler.js';
import { openDatabase } from '../../../js/database/database.js';
import fastSync from '../../../js/index.js';
import { Log } from '../../../js/log.js';
import { detectPouchBuild } from '../../../js/platform/environment.js';
import { StatsCollector } from '../../../js/stats.js';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { loadFreshPouchDB } from '../../support/pouchdb.mjs';

/** @import { HttpDatabase } from '../../../js/database/http-database.js' */

const PouchDB = loadFreshPouchDB().plugin(fastSync);

/**
 * Downloads the attachments of ten documents as PouchDB's browser build would.
 *
 * @param {import('node:test').TestContext} t
 * @param {object} [remoteOptions]
 */
async function downloadInBrowserBuild(t, remoteOptions) {
  const file = { content_type: 'text/plain', data: btoa('content') };
  const docs = makeDocs(10).map((doc) => ({ ...doc, _attachments: { file } }));
  const { couch, url } = await setupServer(t, { docs });
  const remote = new PouchDB(url, remoteOptions);
  const { rows } = await remote.allDocs({ include_docs: true });
  const context = { stats: new StatsCollector(), log: new Log() };
  const source = /** @type {HttpDatabase} */ (await openDatabase(remote, context));
  t.after(() => source.close());
  const scheduler = new AttachmentScheduler({
    ...context,
    concurrency: 4,
    signal: t.signal,
  });
  const options = { source, scheduler, maxBufferBytes: 1_000_000 };
  const docsWithStubs = rows.map(({ doc }) => doc);
  const available = new Map();

  detectPouchBuild({}, true);
  await new BulkDownloader(options).download(docsWithStubs, available);

  const data = [...available.values()].map((received) => received.data);
  return { data, requestCount: couch.countRequests(/_bulk_get/) };
}

test('returns Blobs with the content type in browsers', async (t) => {
  const { data, requestCount } = await downloadInBrowserBuild(t);

  assert.deepEqual([data.length, requestCount], [10, 1]);
  assert.ok(data[0] instanceof Blob);
  assert.deepEqual([data[0].type, await data[0].text()], ['text/plain', 'content']);
});

test('keeps base64 in React Native, which cannot build a Blob from bytes', async (t) => {
  const OriginalBlob = Blob;
  globalThis.Blob = class extends OriginalBlob {
    constructor(parts = [], options = {}) {
      if (parts.some(ArrayBuffer.isView)) throw new Error('Bytes are not supported');
      super(parts, options);
    }
  };
  t.after(() => {
    globalThis.Blob = OriginalBlob;
  });

  // React Native's responses have no body stream.
  const fetch = async (url, options) => {
    const response = await PouchDB.fetch(url, options);
    const { ok, status, headers } = response;
    return { ok, status, headers, text: () => response.text(), json: () => response.json() };
  };

  const data = Array(10).fill(btoa('content'));
  assert.deepEqual(await downloadInBrowserBuild(t, { fetch }), { data, requestCount: 1 });
});
