// Tests that virtual time works under tsx, which resolves and compiles modules on another thread. The
// plugin imports parts of itself on demand, and its timeouts must not expire meanwhile.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import '../../../support/virtual-time.mjs';

test('virtual time stands still during an import, and continues afterward', async () => {
  const startedAt = performance.now();
  const timer = sleep(60_000);

  await import('../../../../js/core/log.js');
  assert.equal(performance.now(), startedAt);

  await timer;
  assert.equal(performance.now(), startedAt + 60_000);
});
