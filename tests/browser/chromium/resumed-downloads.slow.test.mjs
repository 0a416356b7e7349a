// Tests that a page continues an interrupted attachment across origins, although CouchDB's default
// CORS settings do not list `Range`.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { DEFAULT_CORS } from '../../../tools/servers/fake-couchdb/cors.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../../support/snapshot.mjs';
import { inBrowser } from '../support/browsers.mjs';
import { openTab } from '../support/harness.mjs';

inBrowser('chromium', (browser) => {
  test(`${browser.name}: a file arrives although every response breaks`, async (t) => {
    const scan = { content_type: 'image/png', data: randomBytes(14_000_000).toString('base64') };
    const docs = [{ _id: 'file', _attachments: { scan } }];
    const users = { anna: 'secret' };
    const { couch, database } = await setupServer(t, { docs, users, cors: DEFAULT_CORS });
    database.setSecurity({ members: { names: ['anna'] } });
    // Chromium discards what the page has not read when the connection breaks.
    const { after: interrupt } = faults.truncate(3_000_000, { reset: true });
    // Otherwise, its cache would continue the download itself.
    const after = (response, entry) =>
      interrupt(
        { ...response, headers: { ...response.headers, 'Cache-Control': 'no-store' } },
        entry,
      );
    const action = { name: 'interrupted', after };
    couch.faults.add({ when: { path: /\/scan/ }, times: Infinity, action });
    const tab = await openTab(t, browser);

    await tab.openAndReplicate('plugin', 'idb', [], 'pull', couch.dbUrl('db', { user: 'anna' }));

    assertSameDatabase(takeServerSnapshot(database), await tab.snapshot('plugin'));
    assert.equal(couch.log.filter(({ fault, status }) => fault && status === 200).length, 1);
  });
});
