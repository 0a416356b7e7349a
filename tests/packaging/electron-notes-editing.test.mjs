// Opening notes and attaching files in examples/electron-notes.

import assert from 'node:assert/strict';
import { waitFor } from '../support/record-events.mjs';
import { testScenarios } from './support/electron-notes-fixture.mjs';

/** Keeps all reads and writes waiting, as a large write does, until the returned function runs. */
async function occupyDatabase({ page }) {
  const lock = await page.evaluateHandle(async () => {
    const [{ name }] = await indexedDB.databases();
    const request = indexedDB.open(name);
    await new Promise((resolve) => request.addEventListener('success', resolve));
    const db = request.result;
    const store = db.transaction(db.objectStoreNames, 'readwrite').objectStore('meta-store');
    const state = { isHeld: true };
    (function keepBusy() {
      if (state.isHeld) store.count().onsuccess = keepBusy;
      else db.close();
    })();
    return state;
  });
  return () => lock.evaluate((state) => (state.isHeld = false));
}

await testScenarios('editing', {
  async 'during a first sync, a note opens at once, and gets the file'(t, fixture) {
    const { database } = fixture;
    await database.bulkDocs(Array.from({ length: 2000 }, (_, index) => ({ text: `Old ${index}` })));
    await database.bulkDocs(['Work', 'Home'].map((_id) => ({ _id, text: _id, editedAt: 1 })));
    const { app, proxy, logIn } = await fixture.createDevice();
    const releaseFeed = proxy.hold(/_changes(?!.*descending=true)/);
    await app.start();
    await logIn();
    await app.see('#list', /^Work\s+Home/);

    const releaseDatabase = await occupyDatabase(app);
    releaseFeed();
    for (const title of ['Work', 'Home']) {
      await app.click(`#list button::-p-text(${title})`);
      await app.see('#text', new RegExp(`^${title}$`));
    }
    await app.attach('keys.txt', 'under the mat');
    await releaseDatabase();

    await waitFor(t, async () => (await database.get('Home')).files?.[0].name === 'keys.txt');
    assert.equal((await database.get('Work')).files, undefined);
  },

  async 'a click opens its note although the list moves'(_t, { database, startDevice }) {
    await database.put({ _id: 'old', text: 'Old', editedAt: 1 });
    const { app } = await startDevice();
    await app.page.locator('#list button').hover();
    await app.page.mouse.down();
    await database.put({ _id: 'new', text: 'New', editedAt: 2 });
    await app.see('#list', /^New\s+Old$/);
    await app.page.mouse.up();
    await app.attach('old.txt', 'old');
    await app.see('#attachments', /old\.txt/);
    await app.see('#text', /^Old$/);
  },

  async 'a file that is too large says so, and can be removed'(t, fixture) {
    const { app, proxy } = await fixture.startDevice();
    proxy.sendErrorPages(({ headers }) => Number(headers['content-length']) > 100_000 && 413);
    await app.createNote('Party');
    await app.attach('guests.txt', 'Ada');
    await app.attach('video.mp4', 'x'.repeat(500_000));
    await app.see('#attachments', /^guests\.txt\s+video\.mp4 \(too large for the server\)$/);
    await app.see('#status', /too large for the server\. See “Party”/);
    await app.assertLogoutIsRefused(/./, /^“video\.mp4” in “Party”: too large for the server$/);

    await app.click('[aria-label="Remove video.mp4"]');
    await app.click('#confirm-delete');
    await app.see('#attachments', /^guests\.txt$/);
    await app.see('#status', /^Up to date$/);
    const leaves = await fixture.database.leaves({ attachments: false });
    const { _id } = leaves.find(({ text }) => text === 'Party');
    await waitFor(t, async () => (await fixture.database.get(_id)).files.length === 1);
    assert.deepEqual(await fixture.getServerFiles(await fixture.database.get(_id)), [btoa('Ada')]);
  },
});
