// Tests the workaround for a race in the changes feed of the LevelDB adapter: an edit can compact a
// winning revision away while the feed is reading it.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { guardLevelChanges } from '../../../../js/pouchdb-internals/adapters/level-changes.ts';
import { getPouchVariants } from '../../../support/parity.mjs';
import { waitTurns } from '../../../support/event-loop.mjs';
import { waitForEvent, waitFor } from '../../../support/record-events.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { setupServer } from '../../../support/fixtures.mjs';
import '../../../support/virtual-time.mjs';

const CONFLICT_COUNT = 30;

/**
 * Creates a database with the documents `a` to `e` and with the workaround installed. Its changes
 * feed finds no body for `c` in the first `maxFailures` reads.
 *
 * @param {import('node:test').TestContext} t
 * @param {PouchDB.Static} PouchDB
 * @param {number} maxFailures
 */
async function createDbWithMissingBody(t, PouchDB, maxFailures) {
  const db = createLocalDb(t, PouchDB, { auto_compaction: true });
  for (const _id of 'abcde') await db.put({ _id });
  const originalChanges = db._changes;
  let failureCount = 0;
  db._changes = (options) =>
    originalChanges({
      ...options,
      processChange(doc, ...otherArgs) {
        const isMissing = doc._id === 'c' && failureCount < maxFailures;
        if (isMissing) failureCount += 1;
        return options.processChange(isMissing ? undefined : doc, ...otherArgs);
      },
    });
  guardLevelChanges(db);
  return db;
}

for (const version of /** @type {const} */ ([7, 8, 9])) {
  describe(`LevelDB changes feed (PouchDB ${version})`, { timeout: 60_000 }, () => {
    const { withWasm, builtin } = getPouchVariants(version);

    for (const [description, options] of Object.entries({
      'an unfiltered': {},
      'a filtered': { selector: { shared: true } },
    })) {
      test(`${description} live push uploads edits that closely follow conflicts`, async (t) => {
        const { url } = await setupServer(t);
        const db = createLocalDb(t, withWasm, { auto_compaction: true });
        const note = { _id: 'note', shared: true };
        let { rev } = await db.put(note);
        await waitForEvent(db.replicate.to(url, { ...options, live: true }), 'paused');

        for (let round = 0; round < CONFLICT_COUNT; round++) {
          const losingLeaf = { ...note, _rev: `1-${String(round).padStart(32, '0')}` };
          await db.bulkDocs([losingLeaf], { new_edits: false });
          // Vary how far the feed has read the conflict when the edit is written.
          await waitTurns(round % 10);
          ({ rev } = await db.put({ ...note, _rev: rev }));
        }

        const remote = new builtin(url);
        await waitFor(t, async () => {
          const serverDoc = await remote.get('note', { conflicts: true });
          return serverDoc._rev === rev && serverDoc._conflicts?.length === CONFLICT_COUNT;
        });
      });
    }

    test('keeps the order, the filter and the limit when it retries a read', async (t) => {
      const db = await createDbWithMissingBody(t, builtin, 1);
      const emittedChanges = [];

      const feed = db.changes({ limit: 3, filter: (doc) => doc._id !== 'a' });
      feed.on('change', (change) => emittedChanges.push(change));

      assert.deepEqual(await feed, { results: emittedChanges, last_seq: 4 });
      assert.deepEqual(
        emittedChanges.map(({ id }) => id),
        ['b', 'c', 'd'],
      );
    });

    test('fails if a body is still missing after the retry', async (t) => {
      const db = await createDbWithMissingBody(t, builtin, Infinity);

      await assert.rejects(db.changes().then(), /winning revision of c could not be read/);
    });
  });
}
