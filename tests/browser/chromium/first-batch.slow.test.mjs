// Tests that the first documents of a long pull do not compete with the requests for later ones.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { startFaultProxy } from '../../support/fault-proxy.mjs';
import { makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { inBrowser } from '../support/browsers.mjs';
import { openTab } from '../support/harness.mjs';

const DOC_COUNT = 2_500;

const DEVICES = {
  'an empty': [],
  'a new': [makeReplicatedDoc('settings', [makeRev(1, 'a')])],
};

inBrowser('chromium', (browser) => {
  for (const [device, docs] of Object.entries(DEVICES))
    test(`${device} device writes the first batch of a long pull before it reads on`, async (t) => {
      const { couch, url } = await setupServer(t, { docs: DOC_COUNT });
      const proxy = await startFaultProxy(url, { bytesPerSecond: 100_000 });
      t.after(() => proxy.stop());
      const countPages = () => couch.log.filter(isFeedRequest).length;
      let pagesBeforeFirstDocs;
      async function holdFirstDocs() {
        await sleep(2_500);
        pagesBeforeFirstDocs = countPages();
      }
      // The feed is only divided if the number of documents is known before its rows arrive.
      couch.faults.add({ when: isFeedRequest, action: faults.delay(1_000) });
      couch.faults.add({
        when: ({ bodyJSON }) => bodyJSON?.docs?.length > 0,
        action: { name: 'hold', before: holdFirstDocs },
      });
      const tab = await openTab(t, browser);

      await tab.openAndReplicate('plugin', 'indexeddb', docs, 'pull', proxy.url);

      assert.equal(pagesBeforeFirstDocs, 1);
      assert.equal(await tab.call('docCount', 'plugin'), DOC_COUNT + docs.length);
    });
});

/** @param {import('../../../tools/servers/fake-couchdb/request-log.mjs').LogEntry} request */
function isFeedRequest({ method, path }) {
  return method === 'GET' && path === '/db/_changes';
}
