// Two tabs that write to one database of the adapter `indexeddb`, which counts sequences in each by
// itself (js/databases/tabs.js): nothing may be missing.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { setupServer } from '../../support/fixtures.mjs';
import { inBrowser } from '../support/browsers.mjs';
import { openSite, waitUntil } from '../support/harness.mjs';

/** More of them with TWO_TABS=50. */
const ROUNDS = Number(process.env.TWO_TABS ?? 2);

inBrowser('chromium', (kind) => {
  test(`${kind.name}: two tabs write to one database of indexeddb, ${ROUNDS} rounds`, async (t) => {
    const { couch } = await setupServer(t);
    const site = await openSite(t, kind);
    for (let round = 0; round < ROUNDS; round += 1) {
      const name = `plugin-${round}`;
      const database = couch.db(name);
      /** @type {Map<string, string>} */
      const written = new Map();
      const open = async () => {
        const tab = await site.newTab();
        await tab.call('open', name, 'indexeddb');
        return tab;
      };
      const tabs = [await open(), await open()];
      const begin = (/** @type {any} */ tab) =>
        tab.call('startReplication', name, 'sync', couch.dbUrl(name), { live: true, retry: true });
      for (const tab of tabs) await begin(tab);
      const work = async (/** @type {number} */ at, /** @type {number} */ count) => {
        for (let edit = 0; edit < count; edit += 1) {
          const doc = {
            _id: `tab-${at}-${Math.floor(Math.random() * 4)}`,
            text: `${Math.random()}`,
          };
          await tabs[at].call('updateDocs', name, [doc]);
          written.set(doc._id, doc.text);
          if (Math.random() < 0.3) await sleep(Math.random() * 300);
        }
      };
      const isMissing = (/** @type {string} */ id) =>
        /** @type {any} */ (database.get(id))?.text !== written.get(id);
      await Promise.all([work(0, 15), work(1, 5)]);
      // While both are open, everything arrives without a reload.
      if (round % 2 === 0)
        await waitUntil(
          `round ${round}: everything on the server`,
          () => ![...written.keys()].some(isMissing),
        );
      await work(1, 2);
      await tabs[1].page.close();
      await work(0, 3);
      await tabs[0].page.close();
      const last = await open();
      const { error } = await last.call('replicate', name, 'sync', couch.dbUrl(name));
      assert.equal(error, undefined);
      for (const [id, text] of written) {
        assert.equal(
          (await last.call('get', name, id)).text,
          text,
          `round ${round}: ${id} in the browser`,
        );
        assert.ok(!isMissing(id), `round ${round}: ${id} on the server`);
      }
      await last.page.close();
    }
  });
});
