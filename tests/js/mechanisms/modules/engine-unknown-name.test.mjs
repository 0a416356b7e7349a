// An unknown name in the result of a request has no caller that it could be thrown to, so it stops
// the engine. That affects the whole process.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadEngine } from '../../../../js/engine/load-engine.ts';
import { onTrap } from '../../../../js/engine/trap-guard.ts';

test('stops the engine if the host reports an unknown class of error', async () => {
  const Engine = await loadEngine();
  const engine = new Engine({ setTimer: () => () => {} }, 1);
  /** @type {any} */
  const host = { send: async () => ({ errorClass: 'solarFlare' }) };
  const job = engine.open({ kind: 'diff', stallTimeoutMs: 20_000, roundTripMs: 0 }, host);

  engine.enqueue(job, [80]);

  const { message } = await new Promise((resolve) => onTrap(resolve));
  assert.match(message, /unknown class of error: solarFlare/);
});
