// Repeatedly kills a syncing process at a random moment, and checks that no document is lost.
// Set the environment variable KILLS (for example, KILLS=100) to change the number of rounds.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { execaNode } from 'execa';
import { getPouchVariants } from '../../support/parity.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { waitFor } from '../../support/record-events.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';

/** @import { Database } from '../../../tools/servers/fake-couchdb/database.mjs' */

const KILL_COUNT = Number(process.env.KILLS ?? 5);
/** Longest time that a process keeps running after the progress that its round waits for. */
const MAX_KILL_DELAY_MS = 400;
/** Only ends a hang. On a busy machine, starting one process can take over 15 seconds. */
const TIMEOUT = { timeout: (KILL_COUNT + 1) * 60_000 };
/** Runs a live sync while creating documents, and prints the ID of each one on its own line. */
const SYNC_SCRIPT = fileURLToPath(
  new URL('../../support/subprocess/sync-until-killed.mjs', import.meta.url),
);

/**
 * Waits until both the pull and the push have moved their checkpoints on the server.
 *
 * @param {import('node:test').TestContext} t
 * @param {Database} database
 */
function waitForCheckpoints(t, database) {
  const earlier = structuredClone(database.localDocs);
  return waitFor(t, () => {
    const moved = [...database.localDocs].filter(
      ([id, { body }]) => body.last_seq && body.last_seq !== earlier.get(id)?.body.last_seq,
    );
    return moved.length === 2;
  });
}

test(`loses no documents if the process is killed ${KILL_COUNT} times`, TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t, { docs: 2_000 });
  const tempDir = mkdtempSync(join(tmpdir(), 'fast-sync-'));
  t.after(() => rmSync(tempDir, { recursive: true, force: true }));
  const dbPath = join(tempDir, 'db');

  const createdIds = [];
  for (let round = 0; round < KILL_COUNT; round += 1) {
    const child = execaNode(SYNC_SCRIPT, [url, dbPath, String(round)], {
      cancelSignal: t.signal,
      reject: false,
      stripFinalNewline: false,
    });
    await Promise.race([once(child.stdout, 'data'), child]);
    database.bulkDocs(makeDocs(20, 10_000 + round * 20));
    // After a delay alone, a slow machine would only ever kill a sync that is still starting.
    if (round % 2 === 0) await Promise.race([waitForCheckpoints(t, database), child]);
    await sleep(Math.random() * MAX_KILL_DELAY_MS);
    child.kill('SIGKILL');
    const { signal, stdout, stderr } = await child;
    assert.equal(signal, 'SIGKILL', `the process should run until it is killed\n${stderr}`);
    // The last line is empty or incomplete.
    createdIds.push(...stdout.split('\n').slice(0, -1));
  }

  const { withWasm } = getPouchVariants(9);
  const db = new withWasm(dbPath);
  await db.sync(url);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  await db.close();

  assert.ok(createdIds.length >= KILL_COUNT);
  const lostIds = createdIds.filter((id) => !database.docs.has(id));
  assert.deepEqual(lostIds, []);
});
