// Several bundler plugins give PouchDB version 1 of the `events` package, which lacks the newer
// methods of Node's `EventEmitter`.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { compileFunction } from 'node:vm';
import memory from 'pouchdb-adapter-memory';
import { setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, fastSync, hasExtensions } from '../../support/pouchdb.mjs';

function loadPouchDBWithOldEvents() {
  const require = createRequire(import.meta.url);
  const path = require.resolve('pouchdb');
  const requireDependency = (name) => createRequire(path)(name === 'events' ? 'events1' : name);
  const module = { exports: /** @type {any} */ ({}) };
  const evaluate = compileFunction(readFileSync(path, 'utf8'), ['module', 'exports', 'require']);
  evaluate(module, module.exports, requireDependency);
  return module.exports;
}

test('syncs, and calls each kind of listener', async (t) => {
  const { url, database } = await setupServer(t, { docs: 3 });
  const db = createLocalDb(t, loadPouchDBWithOldEvents().plugin(memory).plugin(fastSync));
  await db.put({ _id: 'local' });
  const onFirstChange = t.mock.fn();
  const states = [];

  const sync = db.sync(url);
  sync.once('change', onFirstChange);
  sync.on('status', ({ state }) => states.push(state));
  await sync;

  assert.deepEqual([(await db.info()).doc_count, database.docs.size], [4, 4]);
  assert.equal(onFirstChange.mock.callCount(), 1);
  if (hasExtensions) assert.equal(states.at(-1), 'up-to-date');
});
