// Live replication on a page: many databases on one server, and what the browser tells of the world.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startFaultProxy } from '../support/fault-proxy.mjs';
import { makeDocs, setupServer } from '../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../support/snapshot.mjs';
import { inEachBrowser, requiresIdb } from './support/browsers.mjs';
import { openSite, openTab, waitUntil } from './support/harness.mjs';

/** More of them with CLOSED_TABS=30. */
const CLOSED = Number(process.env.CLOSED_TABS ?? 3);
const HOUR_MS = 3_600_000;

inEachBrowser((kind) => {
  test(
    `${kind.name}: ${CLOSED} tabs closed at any moment, and nothing is lost`,
    requiresIdb(kind),
    async (t) => {
      const { database, url } = await setupServer(t, { docs: 1_000 });
      const site = await openSite(t, kind);
      const written = [];
      for (let round = 0; round < CLOSED; round += 1) {
        const tab = await site.newTab();
        await tab.call('open', 'plugin', 'idb');
        await tab.call('startReplication', 'plugin', 'sync', url, {
          live: true,
          retry: true,
          batch_size: 50,
        });
        for (const doc of makeDocs(5, 20_000 + round * 5)) {
          await tab.call('bulkDocs', 'plugin', [doc]);
          written.push(doc._id);
        }
        database.bulkDocs(makeDocs(10, 10_000 + round * 10));
        await new Promise((resolve) => {
          setTimeout(resolve, Math.random() * 500);
        });
        await tab.page.close();
      }
      const tab = await site.newTab();
      const { error } = await tab.openAndReplicate('plugin', 'idb', [], 'sync', url);
      assert.equal(error, undefined);
      assertSameDatabase(takeServerSnapshot(database), await tab.snapshot('plugin'));
      assert.deepEqual(
        written.filter((id) => !database.docs.has(id)),
        [],
      );
    },
  );

  test(
    `${kind.name}: twelve live databases over the six connections of HTTP/1.1`,
    requiresIdb(kind),
    async (t) => {
      const { couch, url } = await setupServer(t, { docs: 1_000 });
      const tab = await openTab(t, kind);
      const names = Array.from({ length: 12 }, (_, at) => `plugin-${at}`);
      for (const name of names) {
        couch.db(name).bulkDocs(makeDocs(3));
        await tab.call('open', name, 'idb');
        await tab.call('startReplication', name, 'sync', couch.dbUrl(name), {
          live: true,
          retry: true,
        });
      }
      const arrived = (/** @type {number} */ count) =>
        waitUntil(`${count} documents in each`, async () => {
          const counts = await Promise.all(names.map((name) => tab.call('docCount', name)));
          return counts.every((each) => each === count);
        });
      await arrived(3);
      for (let round = 0; round < 2; round += 1) {
        for (const name of names) couch.db(name).bulkDocs(makeDocs(1, 100 + round));
        await arrived(4 + round);
      }
      // Ordinary requests find a connection.
      const { result } = await tab.openAndReplicate('plugin-other', 'idb', [], 'pull', url);
      assert.equal(result.docs_written, 1_000);
      for (const name of names) await tab.call('bulkDocs', name, makeDocs(1, 200));
      await waitUntil('what was written on the page', () =>
        names.every((name) => couch.db(name).docs.size === 6),
      );
      assert.ok(
        couch.peakConcurrency(/longpoll/) <= 3,
        `${couch.peakConcurrency(/longpoll/)} requests waited at once`,
      );
      assert.deepEqual(tab.consoleErrors, []);
    },
  );

  test(
    `${kind.name}: when the browser is online again, a silent connection is not waited for`,
    requiresIdb(kind),
    async (t) => {
      const { database, url } = await setupServer(t, { docs: 3 });
      const line = await startFaultProxy(url);
      t.after(() => line.stop());
      const tab = await openTab(t, kind);
      await tab.call('open', 'plugin', 'idb');
      // No timeout expires during the test, so only the event can end the silence.
      await tab.call('startReplication', 'plugin', 'sync', line.url, {
        live: true,
        retry: true,
        heartbeat: HOUR_MS,
        fastSync: { stallTimeout: HOUR_MS },
      });
      for (let round = 0; round < 5; round += 1) {
        await waitUntil(
          'the first documents',
          async () => (await tab.call('docCount', 'plugin')) === 3 + round,
        );
        line.stallConnections();
        // Offline until the page has reacted. A connection that worked before the event would hide the dead ones.
        let hasReacted = false;
        line.conditions.blockedDirection = 'both';
        line.server.on('request', ({ method }) => {
          hasReacted ||= method === 'HEAD';
        });
        database.bulkDocs(makeDocs(1, 100 + round));
        await tab.page.evaluate(() => {
          globalThis.dispatchEvent(new Event('online'));
        });
        await waitUntil('the page to probe its connections', () => hasReacted);
        line.conditions.blockedDirection = null;
        await waitUntil(
          'the change',
          async () => (await tab.call('docCount', 'plugin')) === 4 + round,
        );
      }
    },
  );
});
