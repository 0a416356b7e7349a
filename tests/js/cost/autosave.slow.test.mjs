// An editor that saves continuously must cost about as many requests as with the built-in replicator.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);

const ROUND_TRIP_MS = 300;

/** Longer than any delay of a healthy replication. */
const SETTLE_MS = 10_000;

const SAVE_COUNT = 30;

/**
 * Both send one request after the other. But every other batch of the built-in replicator is out of
 * date, so it uploads less often, and has fewer of its own changes to pull.
 */
const MAX_REQUEST_RATIO = 1.2;

/** Saves notes in turn during a live sync. Returns its requests, and how late the last save arrives. */
async function autosave(t, PouchDB, { intervalMs, noteCount, text }) {
  const { couch, database, url } = await setupServer(t, { roundTripMs: ROUND_TRIP_MS });
  const db = createLocalDb(t, PouchDB);
  await db.put({ _id: 'settings' });
  const sync = db.sync(url, { live: true, retry: true });
  await sleep(SETTLE_MS);
  couch.clearLog();
  let arrivedAt = 0;
  database.events.on('update', () => (arrivedAt = performance.now()));

  const revs = new Map();
  for (let count = 0; count < SAVE_COUNT; count++) {
    await sleep(intervalMs);
    const id = `note-${count % noteCount}`;
    const { rev } = await db.put({ _id: id, _rev: revs.get(id), text, count });
    revs.set(id, rev);
  }
  const savedAt = performance.now();
  await sleep(SETTLE_MS);
  sync.cancel();

  for (const [id, rev] of revs) assert.equal(database.get(id)._rev, rev);
  return { requestCount: couch.log.length, delayMs: arrivedAt - savedAt };
}

const EDITORS = {
  'a short note, twice in a round trip': { intervalMs: 160, noteCount: 1, text: 'milk' },
  'a short note, every other round trip': { intervalMs: 610, noteCount: 1, text: 'milk' },
  'five notes in turn': { intervalMs: 310, noteCount: 5, text: 'milk' },
  'a long note': { intervalMs: 310, noteCount: 1, text: 'x'.repeat(20_000) },
};

for (const [name, editor] of Object.entries(EDITORS)) {
  test(`saving ${name} takes about as many requests as with the built-in replicator`, async (t) => {
    const expected = await autosave(t, builtin, editor);

    for (const PouchDB of [withWasm, withoutWasm]) {
      const actual = await autosave(t, PouchDB, editor);

      const summary = JSON.stringify({ expected, actual });
      assert.ok(actual.requestCount <= expected.requestCount * MAX_REQUEST_RATIO, summary);
      // At most, the save has just missed a batch: its diff, upload and checkpoint.
      assert.ok(actual.delayMs <= (4 + 2) * ROUND_TRIP_MS, summary);
    }
  });
}
