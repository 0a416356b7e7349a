// Tests which live feeds of a page use long polling, as docs/requests.md describes it, with a real
// nginx and Chromium.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { findBrowser, missingBrowserMessage } from '../../scripts/lib/browsers.mjs';
import { installNginx, startNginxServer } from '../../tools/servers/nginx.mjs';
import { root } from '../../scripts/lib/run.mjs';
import { startChromium } from '../browser/support/browsers.mjs';
import { waitUntil } from '../browser/support/harness.mjs';
import { setupServer } from '../support/fixtures.mjs';
import { optionalTool, skipUnlessCI } from './support/tools.mjs';

const { tool: installDir, skip } = await optionalTool(installNginx());
const skipChromium = !findBrowser('chromium') && skipUnlessCI(missingBrowserMessage('chromium'));

const DB_NAMES = ['a', 'b', 'c', 'd', 'e', 'f'];

/** More requests than a feed needs to catch up, so one that sends them is polling. */
const POLLING_REQUEST_COUNT = 3;

const FILL_TIMING_BUFFER = `Promise.all(
  Array.from({ length: 260 }, (_, index) => fetch('/app?' + index).then((page) => page.text())))`;

const TIMED_CROSS_ORIGIN = { pageHost: 'localhost', header: 'add_header Timing-Allow-Origin *;' };

/**
 * `script` runs in the page before the syncs start.
 *
 * @type {Record<string, {
 *   longPolls: number, tls?: boolean, pageHost?: string, header?: string, script?: string,
 * }>}
 */
const SETUPS = {
  'HTTP/1.1': { longPolls: 5, tls: false },
  'HTTP/2': { longPolls: 6 },
  'HTTP/2 across origins': { longPolls: 5, pageHost: 'localhost' },
  'HTTP/2 across origins, with Timing-Allow-Origin': { longPolls: 6, ...TIMED_CROSS_ORIGIN },
  'HTTP/2, with a full timing buffer': {
    longPolls: 5,
    ...TIMED_CROSS_ORIGIN,
    script: FILL_TIMING_BUFFER,
  },
  'HTTP/2, with a timing buffer that was cleared': {
    longPolls: 6,
    ...TIMED_CROSS_ORIGIN,
    script: `${FILL_TIMING_BUFFER}.then(() => performance.clearResourceTimings())`,
  },
};

/**
 * Opens a page, and loads PouchDB and the plugin into it.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} url
 */
async function openApp(t, url) {
  const browser = await startChromium();
  t.after(() => browser.close());
  const page = await browser.newPage();
  const session = await page.createCDPSession();
  await session.send('Security.setIgnoreCertificateErrors', { ignore: true });
  await page.goto(url);
  await page.addScriptTag({ path: join(root, 'node_modules/pouchdb/dist/pouchdb.min.js') });
  await page.addScriptTag({ path: join(root, 'dist/pouchdb-fast-sync.min.js') });
  return page;
}

for (const [title, setup] of Object.entries(SETUPS)) {
  const { longPolls, tls = true, pageHost = '127.0.0.1', header = '', script = '' } = setup;
  const options = { skip: skip || skipChromium };

  test(`${longPolls} of 6 idle databases use long polling over ${title}`, options, async (t) => {
    const { couch } = await setupServer(t, { docs: 0 });
    const directives = `
      location = /app { return 200 '<!doctype html><link rel="icon" href="data:,">'; }
      location / { proxy_pass ${couch.url}; proxy_buffering off; ${header} }`;
    const nginx = await startNginxServer({ installDir, directives, tls });
    t.after(nginx.stop);
    const originOf = (host) => `${tls ? 'https' : 'http'}://${host}:${nginx.port}`;
    const page = await openApp(t, `${originOf(pageHost)}/app`);
    await page.evaluate(script);

    for (const name of DB_NAMES) {
      couch.db(name).put({ _id: 'note' });
      const url = `${originOf('127.0.0.1')}/${name}`;
      await page.evaluate(`void new PouchDB('${name}').sync('${url}', { live: true })`);
    }

    const usesLongPoll = (name) => couch.countRequests(RegExp(`^GET /${name}/.*longpoll`)) > 0;
    const isPolling = (name) =>
      couch.countRequests(RegExp(`^GET /${name}/_changes`)) >= POLLING_REQUEST_COUNT;
    await waitUntil('each feed to wait for changes', () =>
      DB_NAMES.every((name) => usesLongPoll(name) || isPolling(name)),
    );
    assert.equal(DB_NAMES.filter(usesLongPoll).length, longPolls);
  });
}
