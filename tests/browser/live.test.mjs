// Live replication on a page: many databases on one server, and what the browser tells of the world.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startLine } from '../support/fault-proxy.mjs';
import { notes, scene } from '../support/fixtures.mjs';
import { compare, serverSnapshot } from '../support/snapshot.mjs';
import { inEachBrowser, requiresIdb } from './support/browsers.mjs';
import { openSite, openTab, until } from './support/harness.mjs';

/** More of them with CLOSED_TABS=30. */
const CLOSED = Number(process.env.CLOSED_TABS ?? 3);
const HOUR_MS = 3_600_000;

inEachBrowser((kind) => {
  test(
    `${kind.name}: ${CLOSED} tabs closed at any moment, and nothing is lost`,
    requiresIdb(kind),
    async (t) => {
      const { database, url } = await scene(t, { docs: 1_000 });
      const site = await openSite(t, kind);
      const written = [];
      for (let round = 0; round < CLOSED; round += 1) {
        const tab = await site.tab();
        await tab.call('open', 'fast', 'idb');
        await tab.call('begin', 'fast', 'sync', url, { live: true, retry: true, batch_size: 50 });
        for (const doc of notes(5, 20_000 + round * 5)) {
          await tab.call('write', 'fast', [doc]);
          written.push(doc._id);
        }
        database.bulkDocs(notes(10, 10_000 + round * 10));
        await new Promise((resolve) => {
          setTimeout(resolve, Math.random() * 500);
        });
        await tab.page.close();
      }
      const tab = await site.tab();
      const { error } = await tab.sync('fast', 'idb', [], 'sync', url);
      assert.equal(error, undefined);
      compare(serverSnapshot(database), await tab.contents('fast'));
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
      const { couch, url } = await scene(t, { docs: 1_000 });
      const tab = await openTab(t, kind);
      const names = Array.from({ length: 12 }, (_, at) => `fast-${at}`);
      for (const name of names) {
        couch.db(name).bulkDocs(notes(3));
        await tab.call('open', name, 'idb');
        await tab.call('begin', name, 'sync', couch.dbUrl(name), { live: true, retry: true });
      }
      const arrived = (/** @type {number} */ count) =>
        until(`${count} documents in each`, async () => {
          const counts = await Promise.all(names.map((name) => tab.call('count', name)));
          return counts.every((each) => each === count);
        });
      await arrived(3);
      for (let round = 0; round < 2; round += 1) {
        for (const name of names) couch.db(name).bulkDocs(notes(1, 100 + round));
        await arrived(4 + round);
      }
      // Ordinary requests find a connection.
      const { result } = await tab.sync('fast-other', 'idb', [], 'pull', url);
      assert.equal(result.docs_written, 1_000);
      for (const name of names) await tab.call('write', name, notes(1, 200));
      await until('what was written on the page', () =>
        names.every((name) => couch.db(name).docs.size === 6),
      );
      assert.ok(couch.peak(/longpoll/) <= 3, `${couch.peak(/longpoll/)} requests waited at once`);
      assert.deepEqual(tab.messages, []);
    },
  );

  test(
    `${kind.name}: when the browser is online again, a silent connection is not waited for`,
    requiresIdb(kind),
    async (t) => {
      const { database, url } = await scene(t, { docs: 3 });
      const line = await startLine(url);
      t.after(() => line.stop());
      const tab = await openTab(t, kind);
      await tab.call('open', 'fast', 'idb');
      // No timeout expires during the test, so only the event can end the silence.
      await tab.call('begin', 'fast', 'sync', line.url, {
        live: true,
        retry: true,
        heartbeat: HOUR_MS,
        fastSync: { stallTimeout: HOUR_MS },
      });
      for (let round = 0; round < 5; round += 1) {
        await until(
          'the first documents',
          async () => (await tab.call('count', 'fast')) === 3 + round,
        );
        line.silence();
        // Offline until the page has reacted. A connection that worked before the event would hide the dead ones.
        let hasReacted = false;
        line.conditions.holds = 'both';
        line.server.on('request', ({ method }) => {
          hasReacted ||= method === 'HEAD';
        });
        database.bulkDocs(notes(1, 100 + round));
        await tab.page.evaluate(() => {
          globalThis.dispatchEvent(new Event('online'));
        });
        await until('the page to probe its connections', () => hasReacted);
        line.conditions.holds = null;
        await until('the change', async () => (await tab.call('count', 'fast')) === 4 + round);
      }
    },
  );
});
