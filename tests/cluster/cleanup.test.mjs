// Tests that a cluster does not outlive the process that has started it.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { waitUntil } from '../../tools/servers/cluster/wait-until.mjs';
import { withTempDir } from '../../tools/shared/temp-dir.js';

const CLUSTER_MODULE = import.meta.resolve('../../tools/servers/cluster/index.mjs');

/** Prints the origins of the nodes as JSON, and keeps running. */
const PARENT_SCRIPT = `
  import { Cluster } from ${JSON.stringify(CLUSTER_MODULE)};
  const { nodes } = await Cluster.start();
  console.error(JSON.stringify(nodes.map(({ url }) => new URL(url).origin)));`;

test('the nodes stop and their data is deleted if the parent is killed', (t) =>
  withTempDir(async (tempDir) => {
    const parent = spawn(process.execPath, ['--input-type=module', '--eval', PARENT_SCRIPT], {
      env: { ...process.env, TMPDIR: tempDir },
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    t.after(() => parent.kill('SIGKILL'));
    const [line] = await once(createInterface({ input: parent.stderr }), 'line');
    const origins = JSON.parse(line);
    assert.equal(await countRunning(origins), 3);
    assert.equal(readdirSync(tempDir).length, 1);

    parent.kill('SIGKILL');
    await waitUntil('the nodes have stopped', async () => (await countRunning(origins)) === 0);
    await waitUntil('the data is deleted', () => readdirSync(tempDir).length === 0);
  }));

/** @param {string[]} origins */
async function countRunning(origins) {
  const results = await Promise.allSettled(origins.map((url) => fetch(url, { method: 'HEAD' })));
  return results.filter(({ status }) => status === 'fulfilled').length;
}
