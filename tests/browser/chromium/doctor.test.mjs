// The panel of www/doctor.js: `diagnose` in a browser, across origins, with a login.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { buildPage } from '../../../scripts/lib/page.mjs';
import { serveFolder } from '../../../www/serve.mjs';
import { scene } from '../../js/support/scene.mjs';
import { startChromium } from '../support/browsers.mjs';

/** @type {import('puppeteer-core').Browser} */
let chromium;
before(async () => {
  await buildPage();
  chromium = await startChromium();
});
after(() => chromium?.close());

test('asks the server of the form, answers in words, and leaves nothing', async (t) => {
  const { couch, url } = await scene(t, { docs: 200, users: { admin: 'secret' }, latency: 90 });
  const site = await serveFolder();
  t.after(() => site.stop());
  const page = await chromium.newPage();
  await page.goto(site.url);
  await page.type('#url', url);
  await page.type('#user', 'admin');
  await page.type('#password', 'secret');
  await page.click('#doctor button');
  await page.waitForSelector('#doctor li');
  const text = await page.$eval('#doctor', (panel) => panel.textContent);
  assert.match(text, /The server is \d+ ms away/);
  assert.match(text, /In this browser, a first sync takes about/);
  assert.equal(couch.matching(/^(PUT|DELETE)/).length, 0);
  await page.waitForSelector('#doctor button:enabled');
  const left = await page.evaluate(async () => (await indexedDB.databases()).map(({ name }) => name));
  assert.deepEqual(left.filter((name) => name?.includes('doctor')), []);
});
