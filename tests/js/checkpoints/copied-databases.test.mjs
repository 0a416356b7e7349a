// Tests devices that have started with copies of one database, as in an app that ships with its data.
// They have the same ID, so they share their checkpoint documents on the server.

import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const NOTE_COUNT = 120;
const DEVICE_COUNT = 3;
/** More than a checkpoint has sessions. */
const ROUND_COUNT = 8;

async function shipDatabase(t, PouchDB, url) {
  const directory = mkdtempSync(join(tmpdir(), 'fast-sync-'));
  const originalPath = join(directory, 'original');
  const original = new PouchDB(originalPath);
  await original.replicate.from(url);
  await original.replicate.to(url);
  await original.close();
  const devices = Array.from({ length: DEVICE_COUNT }, (_, index) => {
    const path = join(directory, `copy-${index}`);
    cpSync(originalPath, path, { recursive: true });
    return new PouchDB(path);
  });
  t.after(async () => {
    for (const db of devices) await db.close();
    rmSync(directory, { recursive: true });
  });
  return devices;
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`${variant}: copies that take turns to push only compare their new notes`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: NOTE_COUNT });
    const devices = await shipDatabase(t, PouchDB, url);

    for (let round = 0; round < ROUND_COUNT; round++) {
      couch.clearLog();
      for (const db of devices) {
        await db.post({ round });
        await db.replicate.to(url);
      }
    }

    assert.equal(database.docs.size, NOTE_COUNT + DEVICE_COUNT * ROUND_COUNT);
    const diffs = couch.findRequests(/_revs_diff/);
    const comparedIds = diffs.flatMap(({ bodyJSON }) => Object.keys(bodyJSON));
    assert.ok(comparedIds.length <= DEVICE_COUNT, `${comparedIds.length} IDs were compared`);
  });
}
