// Tests how a replication in a browser waits for a server that is starting, or is down.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../support/fixtures.mjs';
import { holdEachRequest, holdFirstRequest } from '../support/sleeping-hosts.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../support/snapshot.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { openTab, waitUntil } from './support/harness.mjs';

/** With this timeout, a server gets 30 seconds to start. */
const OPTIONS = { fastSync: { stallTimeout: 2_000 } };

/** More than the two timeouts after which a request to a running server fails. */
const START_DURATION_MS = 7_000;

const HOSTS = {
  'holds all requests': () => holdEachRequest(START_DURATION_MS),
  'holds the first request, and rejects others': () =>
    holdFirstRequest(START_DURATION_MS, faults.status(503).before),
};

inEachBrowser((browser) => {
  for (const [kind, createHook] of Object.entries(HOSTS)) {
    test(`${browser.name}: waits for a host that ${kind} while it starts`, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 5 });
      const tab = await openTab(t, browser);
      const action = { name: 'asleep', before: createHook() };
      couch.faults.add({ when: {}, times: Infinity, action });

      const { error } = await tab.openAndReplicate('plugin', 'indexeddb', [], 'sync', url, OPTIONS);

      assert.equal(error, undefined);
      assertSameDatabase(takeServerSnapshot(database), await tab.snapshot('plugin'));
    });
  }

  test(`${browser.name}: is "offline" if the server hangs during attachment downloads`, async (t) => {
    const photo = { content_type: 'image/jpeg', data: btoa('photo') };
    const docs = makeDocs(20).map((doc) => ({ ...doc, _attachments: { photo } }));
    const { couch, url } = await setupServer(t, { docs });
    let isDown = false;
    const when = (request) => (isDown ||= request.url.includes('attachments=true'));
    couch.faults.add({ when, times: Infinity, action: faults.hang() });
    const tab = await openTab(t, browser);
    await tab.call('open', 'plugin', 'indexeddb');

    await tab.call('startReplication', 'plugin', 'sync', url, { ...OPTIONS, retry: true });

    await waitUntil(
      'the outage',
      async () => (await tab.call('syncState', 'plugin')) === 'offline',
    );
    couch.faults.clear();
    await tab.waitForDocCount('plugin', 20);
  });

  for (const adapter of browser.adapters) {
    test(`${browser.name}: runs nine live pushes of one database (${adapter})`, async (t) => {
      const { couch } = await setupServer(t);
      // With the feed of their statuses, that is the most that PouchDB accepts without a warning.
      const names = Array.from({ length: 9 }, (_, index) => `db${index}`);
      const servers = names.map((name) => couch.db(name));
      const tab = await openTab(t, browser);
      await tab.call('open', 'plugin', adapter);
      for (const name of names) {
        await tab.call('startReplication', 'plugin', 'push', couch.dbUrl(name), { live: true });
      }

      for (const _id of ['first', 'second']) {
        await tab.call('bulkDocs', 'plugin', [{ _id }]);
        await waitUntil('the uploads', () => servers.every(({ docs }) => docs.has(_id)));
      }

      assert.deepEqual(tab.consoleErrors, []);
    });
  }
});
