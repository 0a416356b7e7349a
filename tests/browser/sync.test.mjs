// Compares the plugin with PouchDB's built-in replicator in real browsers, on both IndexedDB
// adapters and with a cross-origin server. Both must produce the same database and the same result.
//
// In a replication's record, `withoutEngine` is `null` if the WebAssembly engine was used, and
// otherwise says why it was not.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { makeDocs, setupServer } from '../support/fixtures.mjs';
import { SEED, propertySettings } from '../support/property-settings.mjs';
import { RevisionTreeBuilder, editStepsArbitrary } from '../support/revision-arbitraries.mjs';
import { assertSameDatabase, takeServerSnapshot, withAttachmentsOf } from '../support/snapshot.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { openTab } from './support/harness.mjs';

/** @typedef {import('../support/revision-arbitraries.mjs').EditStep} EditStep */

/** Names of the local databases. The name determines whether a database uses the plugin. */
const DB_NAMES = ['builtin', 'plugin'];

/** Generates a pull: the edits on each side, and how much the local database already has. */
const pullScenarioArbitrary = fc.record({
  serverSteps: editStepsArbitrary({ minLength: 10, maxLength: 40 }),
  localSteps: editStepsArbitrary({ minLength: 0, maxLength: 3 }),
  options: fc.constantFrom({}, { batch_size: 3 }),
  sharedRevisionCount: fc.nat(20),
});

/**
 * Removes the attachments that the adapter could not read back. The `indexeddb` adapter cannot read
 * the attachments of a losing leaf, with or without the plugin, so a document that may end up with
 * several leaves gets none.
 *
 * @param {string} adapter
 * @param {EditStep[]} steps
 * @param {EditStep[]} [concurrentSteps] - Edits in the other database, which may cause conflicts.
 * @returns {EditStep[]}
 */
function dropUnreadableAttachments(adapter, steps, concurrentSteps = []) {
  if (adapter === 'idb') return steps;
  const branchingSteps = steps.filter(({ kind }) => kind === 'branch' || kind === 'root');
  const conflictedIds = new Set([...concurrentSteps, ...branchingSteps].map(({ id }) => id));
  return steps.map((step) =>
    conflictedIds.has(step.id) ? { ...step, newAttachments: null, keepAttachments: false } : step,
  );
}

/**
 * Pulls into two identical databases, with the built-in replicator and with the plugin. Asserts
 * that both report the same outcome, and returns a snapshot of each database.
 *
 * @param {import('./support/harness.mjs').Tab} tab
 * @param {object} scenario
 * @param {string} scenario.adapter
 * @param {string} scenario.url
 * @param {object[]} [scenario.initialDocs] - Revisions that both databases start with.
 * @param {object} [scenario.options] - Replication options.
 */
async function pullWithBothReplicators(tab, { adapter, url, initialDocs = [], options = {} }) {
  /** @param {string} dbName */
  const pull = async (dbName) => {
    const record = await tab.openAndReplicate(dbName, adapter, initialDocs, 'pull', url, options);
    const { result, error, requestErrorCodes, docs, withoutEngine } = record;
    return {
      outcome: { result, error, requestErrorCodes, docs: docs.sort() },
      snapshot: await tab.snapshot(dbName),
      withoutEngine,
    };
  };
  const builtin = await pull('builtin');
  const plugin = await pull('plugin');
  assert.equal(plugin.withoutEngine, null, 'the plugin should use the WebAssembly engine');
  assert.deepEqual(plugin.outcome, builtin.outcome);
  return { builtin: builtin.snapshot, plugin: plugin.snapshot };
}

/**
 * @param {string} contentType
 * @param {string | Uint8Array} content
 */
function makeAttachment(contentType, content) {
  return { content_type: contentType, data: Buffer.from(content).toString('base64') };
}

inEachBrowser((browser) => {
  for (const adapter of browser.adapters) {
    const label = `${browser.name}, ${adapter}`;

    test(`${label}: pulls random revision trees like the built-in replicator (FC_SEED=${SEED})`, async (t) => {
      const scenarios = await fc.sample(pullScenarioArbitrary, propertySettings(4));
      for (const [index, scenario] of scenarios.entries()) {
        await t.test(`sample ${index}`, async (t) => {
          const { serverSteps, localSteps, options, sharedRevisionCount } = scenario;
          const { database, url } = await setupServer(t);
          const serverTrees = new RevisionTreeBuilder();
          const serverDocs = serverTrees.applySteps(
            dropUnreadableAttachments(adapter, serverSteps, localSteps),
          );
          for (const doc of serverDocs) {
            database.bulkDocs([structuredClone(doc)], { new_edits: false });
          }

          // Even samples pull into an empty database. Odd samples start with some of the server's
          // revisions, and with local edits.
          const initialDocs = [];
          if (index % 2 === 1) {
            const localDocs = new RevisionTreeBuilder(serverTrees).applySteps(
              localSteps.map((step) => ({ ...step, newAttachments: null })),
            );
            initialDocs.push(...serverDocs.slice(0, sharedRevisionCount), ...localDocs);
          }
          const startsEmpty = initialDocs.length === 0;

          const tab = await openTab(t, browser);
          const { builtin, plugin } = await pullWithBothReplicators(tab, {
            adapter,
            url,
            initialDocs,
            options,
          });
          const server = takeServerSnapshot(database);
          // If the target already has a document, the built-in replicator fetches its attachments
          // without specifying a revision, and may get the wrong ones. Expect the server's instead.
          const expected = startsEmpty ? builtin : withAttachmentsOf(builtin, server);
          assertSameDatabase(expected, plugin, 'the built-in replicator and the plugin');
          if (startsEmpty) assertSameDatabase(server, plugin, 'the server and the plugin');
          assert.deepEqual(tab.consoleErrors, []);
        });
      }
    });

    test(`${label}: stores attachments as Blobs with the right type and content`, async (t) => {
      const { database, url } = await setupServer(t);
      const binaryContent = Uint8Array.from(
        { length: 300_000 },
        (_, n) => (n * n + (n >> 8)) % 256,
      );
      const attachments = {
        // CouchDB stores text attachments compressed.
        'text ü.txt': makeAttachment('text/plain', 'Zürich 🙂 '.repeat(4000)),
        'page.html': makeAttachment('text/html; charset=utf-8', '<p>'),
        'empty.bin': makeAttachment('application/octet-stream', ''),
        'noise.png': makeAttachment('image/png', binaryContent),
        'lines.csv': makeAttachment('text/csv', '--boundary\r\n\r\n--\r\n'),
      };
      database.bulkDocs([{ _id: 'all', _attachments: attachments }, ...makeDocs(30)]);
      for (const [name, attachment] of Object.entries(attachments)) {
        database.bulkDocs([{ _id: `only ${name}`, _attachments: { a: attachment } }]);
      }

      const tab = await openTab(t, browser);
      const { builtin, plugin } = await pullWithBothReplicators(tab, { adapter, url });
      assertSameDatabase(builtin, plugin, 'the built-in replicator and the plugin');
      assertSameDatabase(takeServerSnapshot(database), plugin, 'the server and the plugin');

      const builtinAttachments = await tab.call('describeAttachments', 'builtin');
      const pluginAttachments = await tab.call('describeAttachments', 'plugin');
      assert.deepEqual(pluginAttachments, builtinAttachments);
      assert.equal(pluginAttachments.length, 10);
      for (const { id, isBlob, type, content_type } of pluginAttachments) {
        assert.deepEqual([isBlob, type], [true, content_type.replace('; ', ';')], id);
      }
    });

    test(`${label}: a pull of several batches needs fewer requests than with the built-in replicator`, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 620 });
      const tab = await openTab(t, browser);
      /** @type {Record<string, { requests: number, preflights: number }>} */
      const counts = {};
      for (const dbName of DB_NAMES) {
        couch.clearLog();
        await tab.call('open', dbName, adapter);
        const { result, withoutEngine } = await tab.call('replicate', dbName, 'pull', url);
        assert.deepEqual([result.status, result.docs_written], ['complete', 620]);
        if (dbName === 'plugin') assert.equal(withoutEngine, null);
        counts[dbName] = { requests: couch.countRequests(), preflights: couch.preflightCount };
      }
      const { builtin, plugin } = counts;
      assert.ok(
        plugin.requests < builtin.requests / 2 && plugin.preflights < builtin.preflights,
        JSON.stringify(counts),
      );
      assertSameDatabase(
        takeServerSnapshot(database),
        await tab.snapshot('plugin'),
        'the server and the plugin',
      );

      // On the plugin's database, the built-in replicator must find no more documents to fetch.
      couch.clearLog();
      const builtinPull = await tab.call('replicate', 'plugin', 'pull', url, { fastSync: false });
      assert.equal(builtinPull.result.docs_read, 0);
      assert.equal(couch.countRequests(/_bulk_get/), 0);
    });

    test(`${label}: reports a write that fails partway through a batch, and recovers on the next pull`, async (t) => {
      const { database, url } = await setupServer(t, { docs: 500 });
      const tab = await openTab(t, browser);
      /**
       * @param {string} dbName
       * @param {number} successfulWrites
       */
      const pullUntilWriteFails = async (dbName, successfulWrites) => {
        await tab.call('open', dbName, adapter);
        await tab.call('failWriteAfter', dbName, successfulWrites);
        const { error } = await tab.call('replicate', dbName, 'pull', url, { batch_size: 500 });
        return error;
      };

      // The built-in replicator writes a batch in one call. The plugin splits it into several.
      const builtinError = await pullUntilWriteFails('builtin', 0);
      const pluginError = await pullUntilWriteFails('plugin', 2);
      assert.deepEqual(
        [pluginError?.name, pluginError?.status, pluginError?.code],
        [builtinError.name, builtinError.status, 'fast_sync_storage_full'],
      );
      assert.ok(pluginError.message.startsWith(builtinError.message), pluginError.message);
      const docCount = await tab.call('docCount', 'plugin');
      assert.ok(docCount > 0 && docCount < 500, `expected a partial batch, got ${docCount} of 500`);

      await tab.call('replicate', 'plugin', 'pull', url);
      assertSameDatabase(
        takeServerSnapshot(database),
        await tab.snapshot('plugin'),
        'the server and the plugin',
      );
    });

    test(`${label}: pushes like the built-in replicator, and syncs conflicting edits`, async (t) => {
      const tab = await openTab(t, browser);
      const [steps] = await fc.sample(editStepsArbitrary({ minLength: 30, maxLength: 30 }), {
        numRuns: 1,
        seed: SEED,
      });
      const localDocs = new RevisionTreeBuilder().applySteps(
        dropUnreadableAttachments(adapter, steps),
      );
      /** @type {Record<string, number>} */
      const docsWritten = {};
      for (const dbName of DB_NAMES) {
        const { database, url } = await setupServer(t);
        await tab.call('open', dbName, adapter, localDocs);
        const { result, withoutEngine } = await tab.call('replicate', dbName, 'push', url);
        assert.equal(result?.status, 'complete');
        if (dbName === 'plugin') assert.equal(withoutEngine, null);
        assertSameDatabase(
          await tab.snapshot(dbName),
          takeServerSnapshot(database),
          'the browser and the server',
        );
        docsWritten[dbName] = result.docs_written;
      }
      assert.equal(docsWritten.plugin, docsWritten.builtin);

      // The server has documents 0 to 59 and the browser has 50 to 69, so ten of them conflict.
      const { database, url } = await setupServer(t, { docs: 60 });
      const browserDocs = makeDocs(20, 50).map((doc) => ({
        ...doc,
        text: 'written in the browser',
      }));
      await tab.call('open', 'plugin-conflicts', adapter);
      await tab.call('bulkDocs', 'plugin-conflicts', browserDocs);
      const { error } = await tab.call('replicate', 'plugin-conflicts', 'sync', url);
      assert.equal(error, undefined);
      assertSameDatabase(
        takeServerSnapshot(database),
        await tab.snapshot('plugin-conflicts'),
        'the server and the browser',
      );
      assert.equal(database.docs.size, 70);
    });
  }
});
