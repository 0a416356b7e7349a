// The virtual clock must not advance while real I/O is pending. Otherwise a slow machine would
// trigger timeouts in the code under test.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { gunzip, gzipSync } from 'node:zlib';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

const HOUR_MS = 3_600_000;
const LARGE_TEXT = 'x'.repeat(5_000_000);

/** @type {Record<string, (t: import('node:test').TestContext) => Promise<unknown>>} */
const IO_OPERATIONS = {
  // One read often finishes before the clock has a chance to advance.
  async 'file reads'() {
    for (let count = 0; count < 500; count++) await readFile(new URL(import.meta.url));
  },
  'a child process': () => promisify(execFile)(process.execPath, ['--version']),
  compression: () =>
    new Response(new Blob([LARGE_TEXT]).stream().pipeThrough(new CompressionStream('gzip'))).blob(),
  decompression: () => promisify(gunzip)(new Uint8Array(gzipSync(LARGE_TEXT))),
  'a LevelDB write': (t) => createLocalDb(t, getPouchVariants(8).builtin).bulkDocs(makeDocs(20)),
  async 'a response that exceeds the socket buffers'(t) {
    const { url } = await setupServer(t, { docs: [{ _id: 'large', text: LARGE_TEXT }] });
    const response = await fetch(`${url}/large`);
    await response.text();
  },
};

for (const [name, operation] of Object.entries(IO_OPERATIONS)) {
  test(`virtual time waits for ${name}, and then advances`, { timeout: 60_000 }, async (t) => {
    const startedAt = Date.now();
    const timer = sleep(HOUR_MS);
    await operation(t);
    assert.equal(Date.now(), startedAt);
    await timer;
    assert.equal(Date.now(), startedAt + HOUR_MS);
  });
}
