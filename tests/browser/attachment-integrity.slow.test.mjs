// Tests that pages and workers check the digests of attachments, although they have no native MD5.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { damagePhoto, makeDocsWithPhoto } from '../support/damaged-attachments.mjs';
import { DEFAULT_CORS } from '../../tools/servers/fake-couchdb/cors.mjs';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { setupServer } from '../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../support/snapshot.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { openTab } from './support/harness.mjs';

/** Without multipart, a few attachments get one GET each, and more are requested in bulk. */
const CASES = [
  { path: 'multipart', docCount: 10 },
  { path: 'multipart in a worker', docCount: 10, isInWorker: true },
  { path: 'bulk JSON', rejectsMultipart: true, docCount: 10 },
  { path: 'GETs', rejectsMultipart: true, docCount: 2 },
];

inEachBrowser((browser) => {
  for (const { path, rejectsMultipart, docCount, isInWorker } of CASES) {
    test(`${browser.name}, ${path}: downloads only a damaged attachment again`, async (t) => {
      const textDocs = makeDocsWithPhoto(2, { contentType: 'text/plain' }).slice(1);
      const docs = [...makeDocsWithPhoto(docCount), { ...textDocs[0], _id: 'compressed' }];
      const { couch, database, url } = await setupServer(t, { docs, cors: DEFAULT_CORS });
      if (rejectsMultipart) {
        couch.faults.add({
          when: ({ headers }) => /multipart/.test(headers.accept ?? ''),
          times: Infinity,
          action: faults.status(406),
        });
      }
      const damage = damagePhoto(couch);
      const tab = await openTab(t, browser);
      const call = (command, ...args) =>
        isInWorker
          ? tab.call('callInWorker', 'dedicated', command, args)
          : tab.call(command, ...args);
      await call('open', 'plugin', 'indexeddb');

      await call('replicate', 'plugin', 'pull', url);

      await tab.call('open', 'plugin', 'indexeddb');
      assertSameDatabase(takeServerSnapshot(database), await tab.snapshot('plugin'));
      assert.equal(damage.count, 1);
      assert.equal(couch.countRequests(/GET .*&_=/), 1);
    });
  }
});
