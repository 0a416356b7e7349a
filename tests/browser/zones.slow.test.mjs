// Tests a live sync in an app with zone.js. An Angular app is only stable while no timer is pending
// in its zone, and it only updates its view after listeners that have run in that zone.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { transform } from 'esbuild';
import { setupServer } from '../support/fixtures.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { openTab, SITE_OPTIONS_BY_MODE, waitUntil } from './support/harness.mjs';

const SCRIPT_PATHS = [
  '../../node_modules/zone.js/bundles/zone.umd.js',
  '../../node_modules/pouchdb/dist/pouchdb.min.js',
  '../../node_modules/pouchdb/dist/pouchdb.indexeddb.min.js',
  '../../dist/pouchdb-fast-sync.min.js',
];

/** Angular's build turns async functions into promises, because zone.js cannot follow `await`. */
const ANGULAR_BUILD = { 'async-await': false, 'async-generator': false, 'for-await': false };

const SETUPS = {
  "Angular's build": { supported: ANGULAR_BUILD, site: SITE_OPTIONS_BY_MODE.withWasm },
  'no WebAssembly': { supported: ANGULAR_BUILD, site: SITE_OPTIONS_BY_MODE.withoutWasm },
  'script tags': { supported: {}, site: SITE_OPTIONS_BY_MODE.withWasm },
};

/** @param {Record<string, boolean>} supported - The syntax that the build keeps. */
async function buildApp(supported) {
  const scripts = SCRIPT_PATHS.map(async (path) => {
    const source = await readFile(new URL(path, import.meta.url), 'utf8');
    const { code } = await transform(source, { supported });
    return `(function () {\n${code}\n}).call(globalThis);`;
  });
  // This keeps its async functions, because Firefox's driver only awaits native promises.
  const app = await readFile(new URL('support/page/zone-app.js', import.meta.url), 'utf8');
  return [...(await Promise.all(scripts)), `{\n${app}\n}`].join('\n');
}

inEachBrowser((browser) => {
  for (const adapter of browser.adapters) {
    for (const [setup, { supported, site }] of Object.entries(SETUPS)) {
      const title = `runs listeners in the app's zone, and timers outside of it (${adapter}, ${setup})`;
      test(`${browser.name}: ${title}`, async (t) => {
        const { couch, database, url } = await setupServer(t, { docs: 10 });
        const tab = await openTab(t, browser, { ...site, script: await buildApp(supported) });
        /** @param {string} state */
        const waitForState = (state) =>
          waitUntil(state, async () => (await tab.call('state')) === state);

        await tab.call('startSync', adapter, url);
        await tab.waitForDocCount('notes', 10);
        await waitForState('up-to-date');
        await tab.call('put', 'local');
        await waitUntil('the upload', () => database.docs.has('local'));

        couch.goOffline();
        await waitForState('offline');
        await couch.goOnline();
        await tab.dispatchOnlineEvent();
        const _attachments = { 'a.txt': { content_type: 'text/plain', data: btoa('text') } };
        database.bulkDocs([{ _id: 'remote', _attachments }]);
        await tab.waitForDocCount('notes', 12);
        await waitForState('up-to-date');
        await tab.call('cancel');

        assert.deepEqual(await tab.call('report'), {
          timerCount: 0,
          zonesByEvent: {
            'db.changes': ['app'],
            active: ['app'],
            change: ['app'],
            paused: ['app'],
            status: ['app'],
            complete: ['app'],
          },
        });
      });
    }
  }
});
