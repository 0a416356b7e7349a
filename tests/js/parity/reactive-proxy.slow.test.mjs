// Tests that a replication works through a deep proxy. Vue wraps objects in one if an app stores them
// in `ref()` or `data`, and PouchDB's built-in replicator supports that.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, createPouchVariants, hasExtensions } from '../../support/pouchdb.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = createPouchVariants();

/**
 * Wraps an object, and every object that is read from it, in a proxy.
 *
 * @template {Record<string, any>} T
 * @param {T} target
 * @returns {T}
 */
function makeReactive(target) {
  return new Proxy(target, {
    get(object, key, receiver) {
      const value = Reflect.get(object, key, receiver);
      return typeof value === 'object' && value !== null ? makeReactive(value) : value;
    },
  });
}

test('a live pull can be inspected and cancelled through a proxy', async (t) => {
  const { url } = await setupServer(t, { docs: 3 });
  const pull = createLocalDb(t, withWasm).replicate.from(url, { live: true });
  await waitForEvent(pull, 'paused');
  const proxy = makeReactive(pull);

  assert.equal(proxy.fastSync.stats.docsWritten, 3);
  proxy.cancel();

  assert.equal((await pull).status, 'cancelled');
});

test('a live sync can be inspected and cancelled through a proxy', async (t) => {
  const { url } = await setupServer(t, { docs: 3 });
  const sync = createLocalDb(t, withWasm).sync(url, { live: true });
  await waitForEvent(sync, 'paused');
  const proxy = makeReactive(sync);

  if (hasExtensions) assert.equal(proxy.fastSync.status.error, null);
  proxy.cancel();

  const { push, pull } = await sync;
  assert.deepEqual([push.status, pull.status], ['cancelled', 'cancelled']);
});
