// Tests that the engine plans and sends the requests of a page's first sync.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setupServer } from '../support/fixtures.mjs';
import {
  LOCAL_NOTES,
  SERVER_NOTES,
  assertAllPlanned,
  listTransferRequests,
} from '../support/planned-requests.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../support/snapshot.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { openDevTools, openTab } from './support/harness.mjs';

/**
 * Records the requests for which WebAssembly has called `fetch`. A wrapper around `fetch` would
 * change what the plugin does, so this reads the stack traces in DevTools. Chromium only.
 *
 * @param {import('node:test').TestContext} t
 * @param {import('puppeteer-core').Page} page
 * @returns {Promise<string[]>} A live list of methods and URLs.
 */
async function recordEngineFetches(t, page) {
  const requests = [];
  const devTools = await openDevTools(t, page);
  devTools.on('Network.requestWillBeSent', ({ request, initiator }) => {
    const frames = initiator.stack?.callFrames ?? [];
    const isFromEngine = frames.some(({ url }) => url.startsWith('wasm:'));
    if (isFromEngine) requests.push(`${request.method} ${request.url}`);
  });
  await devTools.send('Runtime.enable');
  await devTools.send('Network.enable');
  return requests;
}

inEachBrowser((browser) => {
  test(`${browser.name}: the planner issues every diff, download, upload and attachment request of a first sync`, async (t) => {
    const { couch, database, url } = await setupServer(t);
    database.bulkDocs(SERVER_NOTES, { new_edits: false });
    const tab = await openTab(t, browser);
    const engineFetches = browser.name === 'Chromium' && (await recordEngineFetches(t, tab.page));
    await tab.call('open', 'plugin', browser.adapters[0], LOCAL_NOTES);

    const messages = await tab.call('syncWithLogger', 'plugin', url);

    assertSameDatabase(takeServerSnapshot(database), await tab.snapshot('plugin'));
    if (engineFetches) {
      const received = listTransferRequests(couch).map(
        (request) => `${request.method} ${couch.url}${request.url}`,
      );
      assert.deepEqual(engineFetches.sort(), received.sort());
    }
    assertAllPlanned(couch, messages);
  });
});
