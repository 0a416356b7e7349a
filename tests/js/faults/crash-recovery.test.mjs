// A process that is killed at any moment: the next one goes on, and nothing is lost. KILLS=100 for
// more of them.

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

const KILLS = Number(process.env.KILLS ?? 5);
const child = fileURLToPath(
  new URL('../../support/subprocess/sync-until-killed.mjs', import.meta.url),
);

test(`killed ${KILLS} times`, { timeout: 20_000 + KILLS * 5_000 }, async (t) => {
  const { database, url } = await setupServer(t, { docs: 2_000 });
  const folder = mkdtempSync(join(tmpdir(), 'fast-sync-'));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  let written = '';
  for (let number = 0; number < KILLS; number += 1) {
    const device = spawn(process.execPath, [child, url, join(folder, 'db'), String(number)], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const ended = new Promise((resolve) => {
      device.once('exit', resolve);
    });
    const began = new Promise((resolve) => {
      device.stdout.once('data', resolve);
    });
    device.stdout.on('data', (text) => {
      written += text;
    });
    await Promise.race([began, ended]);
    database.bulkDocs(makeDocs(20, 10_000 + number * 20));
    await sleep(Math.random() * 400);
    device.kill('SIGKILL');
    await ended;
  }
  const { withWasm } = getPouchVariants(9);
  const db = new withWasm(join(folder, 'db'));
  await db.sync(url);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  await db.close();
  const ids = written.split('\n').slice(0, -1);
  assert.ok(ids.length >= KILLS);
  assert.deepEqual(
    ids.filter((id) => !database.docs.has(id)),
    [],
  );
});
