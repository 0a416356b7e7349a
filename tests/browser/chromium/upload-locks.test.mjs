// Tests tabs that push the same large revisions (see js/routes/planned/upload/upload-locks.ts).
// Each has its own local database, so that the catch-up lock plays no part.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../../support/snapshot.mjs';
import { inBrowser } from '../support/browsers.mjs';
import { openDevTools, openSite, waitUntil } from '../support/harness.mjs';

const PHOTO_BYTES = 300_000;

/** Longer than a tab waits for a holder that does not answer. */
const SLOW_UPLOAD_MS = 5_000;

const DOCS = makeDocs(3).map((doc) => {
  const photo = { content_type: 'image/png', data: randomBytes(PHOTO_BYTES).toString('base64') };
  return { ...doc, _rev: `1-${'a'.repeat(32)}`, _attachments: { photo } };
});

const UPLOAD = /_bulk_docs|new_edits=false/;

/** Starts a push whose first upload gets `action`, and another one that waits for it. */
async function startPushes(t, browser, action) {
  const { couch, database, url } = await setupServer(t);
  const firstUpload = couch.faults.add({ when: { path: UPLOAD }, action });
  const site = await openSite(t, browser);
  const [holder, waiter] = [await site.newTab(), await site.newTab()];
  await holder.call('open', 'plugin-holder', 'idb', DOCS);
  await waiter.call('open', 'plugin-waiter', 'idb', [...DOCS].reverse());
  const queryLocks = () => waiter.page.evaluate(() => navigator.locks.query());
  const isUploadLock = ({ name }) => name.includes(' upload ');

  await holder.call('startReplication', 'plugin-holder', 'push', url);
  await waitUntil('the first upload', () => firstUpload.hits > 0);
  await waiter.call('startReplication', 'plugin-waiter', 'push', url);
  await waitUntil('a tab to wait', async () => (await queryLocks()).pending.some(isUploadLock));

  async function assertWaiterCompletes() {
    const { error } = await waiter.call('awaitReplication', 'plugin-waiter');
    assert.equal(error, undefined);
    assertSameDatabase(await waiter.snapshot('plugin-waiter'), takeServerSnapshot(database));
    await waitUntil('the release', async () => !(await queryLocks()).held.some(isUploadLock));
  }
  return { couch, holder, waiter, assertWaiterCompletes };
}

inBrowser('chromium', (browser) => {
  test(`${browser.name}: only one tab uploads, however long that takes`, async (t) => {
    let resume = (_response) => {};
    const action = { name: 'paused', before: () => new Promise((resolve) => (resume = resolve)) };
    const { couch, assertWaiterCompletes } = await startPushes(t, browser, action);

    await sleep(SLOW_UPLOAD_MS);
    resume();

    await assertWaiterCompletes();
    const uploads = couch.log.filter(({ bytesIn }) => bytesIn > PHOTO_BYTES);
    assert.equal(
      uploads.flatMap(({ path, bodyJSON }) => bodyJSON?.docs ?? path).length,
      DOCS.length,
    );
  });

  test(`${browser.name}: another tab uploads in place of a closed one`, async (t) => {
    const { holder, assertWaiterCompletes } = await startPushes(t, browser, faults.hang());

    await holder.page.close();

    await assertWaiterCompletes();
  });

  test(`${browser.name}: another tab uploads in place of a frozen one`, async (t) => {
    const { holder, assertWaiterCompletes } = await startPushes(t, browser, faults.hang());
    const devTools = await openDevTools(t, holder.page);

    await devTools.send('Page.setWebLifecycleState', { state: 'frozen' });

    try {
      await assertWaiterCompletes();
    } finally {
      await devTools.send('Page.setWebLifecycleState', { state: 'active' });
    }
  });

  test(`${browser.name}: a waiting tab can be cancelled`, async (t) => {
    const { couch, waiter } = await startPushes(t, browser, faults.hang());

    await waiter.call('cancel', 'plugin-waiter');
    await waiter.call('awaitReplication', 'plugin-waiter');

    assert.equal(couch.log.filter(({ bytesIn }) => bytesIn > PHOTO_BYTES).length, 1);
  });
});
