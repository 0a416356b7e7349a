// Tests for how long the other local work of a replication delays the writes of its pull.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { WriteGate } from '../../../../js/databases/local/write-gate.ts';
import '../../../support/virtual-time.mjs';

const { signal } = new AbortController();

/** Returns the virtual time for which a write has waited. */
async function measureWait(gate, writeSignal = signal) {
  const startedAt = performance.now();
  await gate.run(async () => {}, writeSignal);
  return Math.round(performance.now() - startedAt);
}

test('a write waits for the pending tasks, even if they fail', async () => {
  const gate = new WriteGate();
  await measureWait(gate);
  void gate.add(sleep(50));
  const failing = gate.add(sleep(100).then(() => Promise.reject(new Error('closed'))));

  assert.equal(await measureWait(gate), 100);
  assert.equal(await measureWait(gate), 0);
  await assert.rejects(failing, /closed/);
});

test('a task that never ends only limits how closely writes follow each other', async () => {
  const gate = new WriteGate();
  void gate.add(new Promise(() => {}));

  assert.equal(await measureWait(gate), 0);
  assert.equal(await measureWait(gate), 300);
  await sleep(300);
  assert.equal(await measureWait(gate), 0);
  assert.equal(await measureWait(gate, AbortSignal.abort()), 0);
});
