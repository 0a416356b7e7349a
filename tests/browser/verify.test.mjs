// Tests what `verify()` only meets in a browser: revisions of Blobs, and local purges.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setupServer } from '../support/fixtures.mjs';
import { inEachBrowser, requiresIdb } from './support/browsers.mjs';
import { openSite } from './support/harness.mjs';

const REPAIR = { repair: true };

inEachBrowser((browser) => {
  test(
    `${browser.name}: verify() reports a photo that has the revision of another device's`,
    requiresIdb(browser),
    async (t) => {
      const { url } = await setupServer(t, { docs: [{ _id: 'visit' }] });
      const tab = await (await openSite(t, browser)).newTab();
      const devices = ['phone', 'tablet'];
      for (const name of devices) await tab.openAndReplicate(name, 'idb', [], 'sync', url);
      const { rev } = await tab.call('attachBlob', 'phone', 'visit', 'first photo');
      assert.equal((await tab.call('attachBlob', 'tablet', 'visit', 'other photo')).rev, rev);
      for (const name of devices) await tab.call('replicate', name, 'sync', url);

      assert.deepEqual((await tab.call('verify', 'phone', url, REPAIR)).missingOnRemote, []);
      assert.deepEqual(await tab.call('verify', 'tablet', url, REPAIR), {
        missingOnLocal: [],
        missingOnRemote: ['visit'],
        possiblyPurged: [],
        differentAttachments: ['visit'],
      });
    },
  );

  test(`${browser.name}: a repair only downloads a purged document if doc_ids names it`, async (t) => {
    const { url, database } = await setupServer(t, { docs: [{ _id: 'purged' }] });
    const tab = await (await openSite(t, browser)).newTab();
    await tab.openAndReplicate('plugin', 'indexeddb', [], 'sync', url);
    await tab.call('purge', 'plugin', 'purged');
    database.put({ _id: 'new' });

    for (const options of [REPAIR, {}]) {
      const { missingOnLocal, possiblyPurged } = await tab.call('verify', 'plugin', url, options);
      assert.deepEqual([missingOnLocal, possiblyPurged], [['purged'], ['purged']]);
    }

    await tab.call('verify', 'plugin', url, { ...REPAIR, doc_ids: ['purged'] });
    assert.deepEqual((await tab.call('verify', 'plugin', url, {})).missingOnLocal, []);
  });
});
