// LevelDB's changes feed survives a winning revision that is compacted away while it is being read.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { guardLevelChanges } from '../../../js/pouchdb/level-changes.js';
import { getPouchVariants } from '../../support/parity.mjs';
import { waitTurns } from '../../support/event-loop.mjs';
import { waitForEvent, waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

const CONFLICTS = 30;

for (const version of /** @type {const} */ ([7, 8, 9]))
  describe(`PouchDB ${version}`, { timeout: 60_000 }, () => {
    const { withWasm, builtin } = getPouchVariants(version);

    for (const [name, options] of Object.entries({
      unfiltered: {},
      filtered: { selector: { shared: true } },
    })) {
      test(`a live push uploads edits that closely follow conflicts, ${name}`, async (t) => {
        const { url } = await setupServer(t);
        const db = createLocalDb(t, withWasm, { auto_compaction: true });
        const note = { _id: 'note', shared: true };
        let { rev } = await db.put(note);
        await waitForEvent(db.replicate.to(url, { ...options, live: true }), 'paused');
        for (let count = 0; count < CONFLICTS; count++) {
          await db.bulkDocs([{ ...note, _rev: `1-${String(count).padStart(32, '0')}` }], {
            new_edits: false,
          });
          // Varies the point of the feed's read at which the edit lands.
          await waitTurns(count % 10);
          ({ rev } = await db.put({ ...note, _rev: rev }));
        }
        const remote = new builtin(url);
        await waitFor(t, async () => {
          const uploaded = await remote.get('note', { conflicts: true });
          return uploaded._rev === rev && uploaded._conflicts?.length === CONFLICTS;
        });
      });
    }

    /** Opens a database of a to e whose feed finds no body for c. @param {import('node:test').TestContext} t @param {number} times */
    async function withMissingBody(t, times) {
      const db = createLocalDb(t, builtin, { auto_compaction: true });
      for (const _id of 'abcde') await db.put({ _id });
      const read = db._changes;
      let failures = 0;
      db._changes = (/** @type {any} */ options) =>
        read({
          ...options,
          processChange(/** @type {any} */ doc, /** @type {any[]} */ ...rest) {
            const isMissing = doc._id === 'c' && failures < times;
            if (isMissing) failures += 1;
            return options.processChange(isMissing ? undefined : doc, ...rest);
          },
        });
      guardLevelChanges(db);
      return db;
    }

    test('a retry keeps the order, the filter and the limit', async (t) => {
      const db = await withMissingBody(t, 1);
      /** @type {any[]} */
      const emitted = [];
      const feed = db.changes({ limit: 3, filter: (/** @type {any} */ doc) => doc._id !== 'a' });
      feed.on('change', (/** @type {any} */ row) => emitted.push(row));
      assert.deepEqual(await feed, { results: emitted, last_seq: 4 });
      assert.deepEqual(
        emitted.map(({ id }) => id),
        ['b', 'c', 'd'],
      );
    });

    test('a body that stays unreadable is an error', async (t) => {
      const db = await withMissingBody(t, Infinity);
      await assert.rejects(db.changes().then(), /winning revision of c could not be read/);
    });
  });
