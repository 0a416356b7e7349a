// Stock and the plugin side by side in real browsers, on both IndexedDB adapters, from a server of
// another origin: both leave the same database, and say the same about it.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { RevisionTreeBuilder, editStepsArbitrary } from '../support/revision-arbitraries.mjs';
import { makeDocs, setupServer } from '../support/fixtures.mjs';
import { SEED, propertySettings } from '../support/property-settings.mjs';
import { assertSameDatabase, takeServerSnapshot, withAttachmentsOf } from '../support/snapshot.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { openTab } from './support/harness.mjs';

/**
 * The indexeddb adapter cannot read the attachments of a leaf that is not the winner, whoever wrote
 * it: what is drawn for it has none where there may be several leaves.
 * @param {import('../support/revision-arbitraries.mjs').EditStep[]} drawn @param {Iterable<string>} forked ids
 */
function withoutForkedAttachments(drawn, forked) {
  const ids = new Set([
    ...forked,
    ...drawn.filter(({ kind }) => kind === 'branch' || kind === 'root').map(({ id }) => id),
  ]);
  return drawn.map((step) =>
    ids.has(step.id) ? { ...step, newAttachments: null, keepAttachments: false } : step,
  );
}

/** Both start from the same documents. @param {import('./support/harness.mjs').Tab} tab @param {string} adapter @param {any[]} own @param {[string, string, any?, any?]} replication */
async function both(tab, adapter, own, ...replication) {
  const seen = {};
  for (const who of ['builtin', 'plugin']) {
    const {
      withoutEngine,
      events: _,
      ...told
    } = await tab.openAndReplicate(`${who}-${adapter}`, adapter, own, ...replication);
    seen[who] = {
      ...told,
      docs: told.docs.sort(),
      contents: await tab.snapshot(`${who}-${adapter}`),
    };
    if (who === 'plugin') assert.equal(withoutEngine, null, 'the engine did the work');
  }
  const {
    builtin: { contents: a, ...builtin },
    plugin: { contents: b, ...plugin },
  } = /** @type {any} */ (seen);
  assert.deepEqual(plugin, builtin);
  return { builtin: a, plugin: b, told: plugin };
}

inEachBrowser((kind) => {
  for (const adapter of kind.adapters) {
    const name = (/** @type {string} */ what) => `${kind.name}, ${adapter}: ${what}`;

    test(name(`whatever happened on the server (FC_SEED=${SEED})`), async (t) => {
      const drawn = fc.record({
        before: editStepsArbitrary({ minLength: 10, maxLength: 40 }),
        own: editStepsArbitrary({ minLength: 0, maxLength: 3 }),
        batch: fc.constantFrom({}, { batch_size: 3 }),
        held: fc.nat(20),
      });
      for (const [at, { before, own, batch, held }] of fc
        .sample(drawn, propertySettings(4))
        .entries()) {
        await t.test(`sample ${at}`, async (t) => {
          const { database, url } = await setupServer(t);
          const histories = new RevisionTreeBuilder();
          const docs = histories.applySteps(
            adapter === 'idb'
              ? before
              : withoutForkedAttachments(
                  before,
                  own.map(({ id }) => id),
                ),
          );
          for (const doc of docs) database.bulkDocs([structuredClone(doc)], { new_edits: false });
          const target =
            at % 2 === 0
              ? []
              : [
                  ...docs.slice(0, held),
                  ...new RevisionTreeBuilder(histories).applySteps(
                    own.map((step) => ({ ...step, newAttachments: null })),
                  ),
                ];
          const tab = await openTab(t, kind);
          const { builtin, plugin } = await both(tab, adapter, target, 'pull', url, batch);
          const server = takeServerSnapshot(database);
          // Of a document that the target holds, stock fetches attachments without naming the revision.
          assertSameDatabase(
            target.length > 0 ? withAttachmentsOf(builtin, server) : builtin,
            plugin,
            'stock and the plugin',
          );
          if (target.length === 0) assertSameDatabase(server, plugin, 'the server and the plugin');
          assert.deepEqual(tab.consoleErrors, []);
        });
      }
    });

    test(name('attachments are Blobs with their types and bytes'), async (t) => {
      const { database, url } = await setupServer(t);
      const data = (/** @type {string | Buffer} */ content) =>
        Buffer.from(content).toString('base64');
      const files = {
        // CouchDB stores text compressed.
        'text ü.txt': { content_type: 'text/plain', data: data('Zürich 🙂 '.repeat(4000)) },
        'page.html': { content_type: 'text/html; charset=utf-8', data: data('<p>') },
        'empty.bin': { content_type: 'application/octet-stream', data: '' },
        'noise.png': {
          content_type: 'image/png',
          data: data(
            Buffer.from(Array.from({ length: 300_000 }, (_, n) => (n * n + (n >> 8)) % 256)),
          ),
        },
        'lines.csv': { content_type: 'text/csv', data: data('--boundary\r\n\r\n--\r\n') },
      };
      database.bulkDocs([{ _id: 'all', _attachments: files }, ...makeDocs(30)]);
      for (const [file, attachment] of Object.entries(files))
        database.bulkDocs([{ _id: `only ${file}`, _attachments: { a: attachment } }]);
      const tab = await openTab(t, kind);
      const { builtin, plugin } = await both(tab, adapter, [], 'pull', url);
      assertSameDatabase(builtin, plugin, 'stock and the plugin');
      assertSameDatabase(takeServerSnapshot(database), plugin, 'the server and the plugin');
      const [a, b] = [
        await tab.call('describeAttachments', `builtin-${adapter}`),
        await tab.call('describeAttachments', `plugin-${adapter}`),
      ];
      assert.deepEqual(b, a);
      assert.equal(b.length, 10);
      for (const { id, isBlob, type, content_type } of b)
        assert.deepEqual([isBlob, type], [true, content_type.replace('; ', ';')], id);
    });

    test(
      name("a first sync in several batches and parts: equal, and cheaper than stock's"),
      async (t) => {
        const { couch, database, url } = await setupServer(t, { docs: 620 });
        const tab = await openTab(t, kind);
        const costs = [];
        for (const who of ['builtin', 'plugin']) {
          couch.clearLog();
          const { result, withoutEngine } = await tab.openAndReplicate(
            `${who}-large`,
            adapter,
            [],
            'pull',
            url,
          );
          assert.deepEqual([result.status, result.docs_written], ['complete', 620]);
          if (who === 'plugin') assert.equal(withoutEngine, null);
          costs.push({ requests: couch.countRequests(), preflights: couch.preflightCount });
        }
        assert.ok(
          costs[1].requests < costs[0].requests / 2 && costs[1].preflights < costs[0].preflights,
          JSON.stringify(costs),
        );
        assertSameDatabase(
          takeServerSnapshot(database),
          await tab.snapshot('plugin-large'),
          'the server and the plugin',
        );
        // Nothing is left to be done, for stock either.
        couch.clearLog();
        const again = await tab.call('replicate', 'plugin-large', 'pull', url, { fastSync: false });
        assert.equal(again.result.docs_read, 0);
        assert.equal(couch.countRequests(/_bulk_get/), 0);
      },
    );

    test(name('a part of a batch that cannot be written'), async (t) => {
      const { database, url } = await setupServer(t, { docs: 500 });
      const tab = await openTab(t, kind);
      const errors = [];
      for (const [who, after] of [
        ['builtin', 0],
        ['plugin', 2],
      ]) {
        await tab.call('open', `${who}-full`, adapter);
        await tab.call('failWriteAfter', `${who}-full`, after);
        const { error } = await tab.call('replicate', `${who}-full`, 'pull', url, {
          batch_size: 500,
        });
        errors.push(error);
      }
      const [builtin, plugin] = errors;
      assert.deepEqual(
        [plugin?.name, plugin?.status, plugin?.code],
        [builtin.name, builtin.status, 'fast_sync_storage_full'],
      );
      assert.ok(plugin.message.endsWith(builtin.message), plugin.message);
      const written = await tab.call('docCount', 'plugin-full');
      assert.ok(written > 0 && written < 500, `the first parts stay: ${written}`);
      await tab.call('replicate', 'plugin-full', 'pull', url);
      assertSameDatabase(
        takeServerSnapshot(database),
        await tab.snapshot('plugin-full'),
        'the server and the plugin',
      );
    });

    test(name('a push, and both directions with conflicts'), async (t) => {
      const tab = await openTab(t, kind);
      const pushed = [];
      const drawn = fc.sample(editStepsArbitrary({ minLength: 30, maxLength: 30 }), {
        numRuns: 1,
        seed: SEED,
      })[0];
      const own = new RevisionTreeBuilder().applySteps(
        adapter === 'idb' ? drawn : withoutForkedAttachments(drawn, []),
      );
      for (const who of ['builtin', 'plugin']) {
        const { database, url } = await setupServer(t);
        const { result, withoutEngine } = await tab.openAndReplicate(
          `${who}-push`,
          adapter,
          own,
          'push',
          url,
        );
        assert.equal(result?.status, 'complete');
        if (who === 'plugin') assert.equal(withoutEngine, null);
        assertSameDatabase(
          await tab.snapshot(`${who}-push`),
          takeServerSnapshot(database),
          'the browser and the server',
        );
        pushed.push(result.docs_written);
      }
      assert.equal(pushed[1], pushed[0]);

      const { database, url } = await setupServer(t, { docs: 60 });
      await tab.call('open', 'plugin-two', adapter);
      await tab.call(
        'bulkDocs',
        'plugin-two',
        makeDocs(20, 50).map((note) => ({ ...note, text: 'of the browser' })),
      );
      const { error } = await tab.call('replicate', 'plugin-two', 'sync', url);
      assert.equal(error, undefined);
      assertSameDatabase(
        takeServerSnapshot(database),
        await tab.snapshot('plugin-two'),
        'the server and the browser',
      );
      assert.equal(database.docs.size, 70);
    });
  }
});
