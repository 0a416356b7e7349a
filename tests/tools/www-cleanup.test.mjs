// Tests that the web demo leaves none of the user's documents in the browser if a run is cut short.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  assertStorageIsEmpty,
  listDatabases,
  openWithDatabase,
  setInput,
  setupWebDemo,
  waitForStatus,
} from '../browser/support/web-demo.mjs';
import { setupServer } from '../support/fixtures.mjs';

setupWebDemo();

test('deletes the copies if the page is reloaded during a run', async (t) => {
  const { page, url } = await startStalledRun(t);
  await page.reload();
  await waitUntilNoDatabases(page);
  await assertStorageIsEmpty(page);

  await setInput(page, 'url', url);
  await page.click('#run');
  await waitForStatus(page, /^Done: the databases are equal/);
});

test('deletes the copies if the tab is closed during a run', async (t) => {
  const { page, context } = await startStalledRun(t);
  // This page has the demo's origin, but runs none of its code.
  const observer = await context.newPage();
  await observer.goto(new URL('page.css', page.url()).href);
  await page.close();
  await waitUntilNoDatabases(observer);
});

test('deletes what a crashed tab has left, also of the doctor', async (t) => {
  const { page } = await openWithDatabase(t, '');
  const demoUrl = page.url();
  await page.goto(new URL('page.css', demoUrl).href);
  for (const name of ['pouchdb-fast-sync-page-builtin', 'fast-sync-doctor']) {
    await page.evaluate(`new Promise((resolve) => {
      indexedDB.open('_pouch_${name}').onsuccess = ({ target }) => resolve(target.result.close());
    })`);
  }
  assert.equal((await listDatabases(page)).length, 2);
  await page.goto(demoUrl);
  await waitUntilNoDatabases(page);
});

test('keeps the copies of a run in another tab', async (t) => {
  const { page, context, resume } = await startStalledRun(t);
  const otherTab = await context.newPage();
  await otherTab.goto(page.url());
  await page.bringToFront();
  resume();
  await waitForStatus(page, /^Done: the databases are equal/);
});

/**
 * Starts a run, and holds it after the plugin has stored all documents.
 *
 * @param {import('node:test').TestContext} t
 */
async function startStalledRun(t) {
  const { couch, url } = await setupServer(t, { docs: 20 });
  const stalled = Promise.withResolvers();
  const resumed = Promise.withResolvers();
  const { page, context } = await openWithDatabase(t, url);
  couch.faults.add({
    when: ({ path }) => path.includes('_bulk_get') && couch.countRequests(/^PUT .*_local/) > 0,
    action: {
      name: 'stall',
      before() {
        stalled.resolve(undefined);
        return resumed.promise;
      },
    },
  });
  await page.click('#run');
  await stalled.promise;
  assert.equal((await listDatabases(page)).length, 2);
  return { page, context, url, resume: () => resumed.resolve(undefined) };
}

/** @param {import('puppeteer-core').Page} page */
function waitUntilNoDatabases(page) {
  return page.waitForFunction('indexedDB.databases().then(({ length }) => length === 0)', {
    polling: 50,
  });
}
