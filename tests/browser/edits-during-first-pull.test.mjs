// Tests that the edits on a new device do not wait for its first pull.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setupServer } from '../support/fixtures.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { openSite, waitUntil } from './support/harness.mjs';

const DOC_COUNT = 300;

inEachBrowser((browser) => {
  for (const adapter of browser.adapters) {
    test(`${browser.name}, ${adapter}: uploads edits during and after a first pull`, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: DOC_COUNT });
      let resume = () => {};
      const resumed = new Promise((resolve) => {
        resume = () => resolve(undefined);
      });
      t.after(() => resume());
      const lastId = Array.from(database.docs.keys()).at(-1);
      couch.faults.add({
        when: ({ bodyJSON }) => bodyJSON?.docs?.some(({ id }) => id === lastId),
        action: { name: 'hold', before: () => resumed },
      });
      const tab = await (await openSite(t, browser)).newTab();
      const save = async (id) => {
        await tab.call('bulkDocs', 'plugin', [{ _id: id }]);
        await waitUntil(`the upload of ${id}`, () => database.docs.has(id));
      };
      await tab.call('open', 'plugin', adapter);
      await tab.call('startReplication', 'plugin', 'sync', url, { live: true });
      await waitUntil('the first notes', async () => (await tab.call('docCount', 'plugin')) > 0);

      await save('first-edit');
      await save('second-edit');
      assert.ok((await tab.call('docCount', 'plugin')) < DOC_COUNT);
      resume();
      await tab.waitForDocCount('plugin', DOC_COUNT + 2);
      await save('third-edit');

      await tab.call('cancel', 'plugin');
    });

    test(`${browser.name}, ${adapter}: a pull lets the push read an edit`, async (t) => {
      const { url } = await setupServer(t, { docs: 5_000 });
      const tab = await (await openSite(t, browser)).newTab();
      await tab.call('open', 'plugin', adapter);

      const writeCount = await tab.call('countWritesWhileEditIsRead', 'plugin', url);

      // One write may have been about to start.
      assert.ok(writeCount <= 1, `${writeCount} writes have started`);
    });
  }
});
