// Tests two tabs that edit and sync the same database with the `indexeddb` adapter. That adapter
// assigns sequence numbers in each tab independently, so a push could skip the other tab's edits
// (see js/pouchdb-internals/adapters/per-tab-sequences.ts).

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { setupServer } from '../../support/fixtures.mjs';
import { inBrowser } from '../support/browsers.mjs';
import { openSite, waitUntil } from '../support/harness.mjs';

/** The test is randomized. Set `TWO_TABS=50` to run more rounds. */
const ROUND_COUNT = Number(process.env.TWO_TABS ?? 2);

/** Each tab edits its own documents, so that there are no conflicts. */
const DOCS_PER_TAB = 4;

inBrowser('chromium', (browser) => {
  test(`${browser.name}, indexeddb: pushes every edit from two tabs (${ROUND_COUNT} rounds)`, async (t) => {
    const { couch } = await setupServer(t);
    const site = await openSite(t, browser);

    for (let round = 0; round < ROUND_COUNT; round += 1) {
      const dbName = `plugin-${round}`;
      const database = couch.db(dbName);
      const url = couch.dbUrl(dbName);
      /** @type {Map<string, string>} */
      const latestTextById = new Map();

      const openDatabaseInNewTab = async () => {
        const tab = await site.newTab();
        await tab.call('open', dbName, 'indexeddb');
        return tab;
      };
      const tabs = [await openDatabaseInNewTab(), await openDatabaseInNewTab()];

      /**
       * @param {number} tabIndex
       * @param {number} editCount
       */
      const makeRandomEdits = async (tabIndex, editCount) => {
        for (let edit = 0; edit < editCount; edit += 1) {
          const doc = {
            _id: `tab-${tabIndex}-${Math.floor(Math.random() * DOCS_PER_TAB)}`,
            text: `${Math.random()}`,
          };
          await tabs[tabIndex].call('updateDocs', dbName, [doc]);
          latestTextById.set(doc._id, doc.text);
          if (Math.random() < 0.3) await sleep(Math.random() * 300);
        }
      };

      /** @param {string} id */
      const isCurrentOnServer = (id) => {
        const doc = /** @type {{ text?: string } | undefined} */ (database.get(id));
        return doc?.text === latestTextById.get(id);
      };

      for (const tab of tabs) {
        await tab.call('startReplication', dbName, 'sync', url, { live: true, retry: true });
      }
      await Promise.all([makeRandomEdits(0, 15), makeRandomEdits(1, 5)]);
      // While both tabs are open, all edits must reach the server without a reload. Odd rounds do
      // not wait for that, so that the tabs may close with edits still pending.
      if (round % 2 === 0) {
        await waitUntil(`all edits of round ${round} to be pushed`, () =>
          [...latestTextById.keys()].every(isCurrentOnServer),
        );
      }
      await makeRandomEdits(1, 2);
      await tabs[1].page.close();
      await makeRandomEdits(0, 3);
      await tabs[0].page.close();

      const finalTab = await openDatabaseInNewTab();
      const { error } = await finalTab.call('replicate', dbName, 'sync', url);
      assert.equal(error, undefined);
      for (const [id, text] of latestTextById) {
        const localDoc = await finalTab.call('get', dbName, id);
        assert.equal(localDoc.text, text, `round ${round}: ${id} is outdated in the browser`);
        assert.ok(isCurrentOnServer(id), `round ${round}: ${id} is outdated on the server`);
      }
      await finalTab.page.close();
    }
  });
});
