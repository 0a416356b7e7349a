// Repeatedly kills a syncing process at a random moment, and checks that no document is lost.
// Set the environment variable KILLS (for example, KILLS=100) to change the number of rounds.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { getPouchVariants } from '../../support/parity.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';

const KILL_COUNT = Number(process.env.KILLS ?? 5);
/** Longest time that a process keeps running after its first write. */
const MAX_KILL_DELAY_MS = 400;
const TIMEOUT = { timeout: 20_000 + KILL_COUNT * 5_000 };
/** Runs a live sync while creating documents, and prints the ID of each one on its own line. */
const SYNC_SCRIPT = fileURLToPath(
  new URL('../../support/subprocess/sync-until-killed.mjs', import.meta.url),
);

test(`loses no documents if the process is killed ${KILL_COUNT} times`, TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t, { docs: 2_000 });
  const tempDir = mkdtempSync(join(tmpdir(), 'fast-sync-'));
  t.after(() => rmSync(tempDir, { recursive: true, force: true }));
  const dbPath = join(tempDir, 'db');

  let output = '';
  for (let round = 0; round < KILL_COUNT; round += 1) {
    const child = spawn(process.execPath, [SYNC_SCRIPT, url, dbPath, String(round)], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const exited = new Promise((resolve) => {
      child.once('exit', resolve);
    });
    const firstOutput = new Promise((resolve) => {
      child.stdout.once('data', resolve);
    });
    child.stdout.on('data', (chunk) => {
      output += chunk;
    });
    await Promise.race([firstOutput, exited]);
    database.bulkDocs(makeDocs(20, 10_000 + round * 20));
    await sleep(Math.random() * MAX_KILL_DELAY_MS);
    child.kill('SIGKILL');
    await exited;
  }

  const { withWasm } = getPouchVariants(9);
  const db = new withWasm(dbPath);
  await db.sync(url);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  await db.close();

  // The last line is empty or incomplete.
  const createdIds = output.split('\n').slice(0, -1);
  assert.ok(createdIds.length >= KILL_COUNT);
  const lostIds = createdIds.filter((id) => !database.docs.has(id));
  assert.deepEqual(lostIds, []);
});
