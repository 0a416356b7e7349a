// A trapped engine: wherever it stops, the database's own methods go on, nothing is lost, and no error escapes.

import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { dirname } from 'node:path';
import { test } from 'node:test';
import { loadFreshPouchDB, createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';

const require = createRequire(import.meta.url);
const { Instance } = WebAssembly;

const attachments = { 'a.txt': { content_type: 'text/plain', data: 'aGVsbG8=' } };
const docs = [
  ...makeDocs(120).map(({ _id, text }, index) =>
    makeReplicatedDoc(_id, [makeRev(1, _id)], {
      text,
      ...(index % 16 === 0 && { _attachments: attachments }),
    }),
  ),
  ...['a', 'b'].map((leaf) =>
    makeReplicatedDoc('forked', [makeRev(2, leaf), makeRev(1, 'f')], { leaf }),
  ),
];

/** A trap is permanent, so each one needs a new instance of the plugin. */
function loadPlugin() {
  const entry = require.resolve('../../../dist/index.cjs');
  for (const path of Object.keys(require.cache)) {
    if (dirname(path) === dirname(entry)) delete require.cache[path];
  }
  return require(entry);
}

/**
 * Counts the calls into the next engine that is instantiated, and makes them trap from call `trapAt` on.
 * If that number is even, the call does its work first.
 * @param {number} trapAt
 */
function interceptEngine(trapAt) {
  const engine = { calls: 0, trapAt };
  let isInEngine = false;
  const intercept =
    (/** @type {Function} */ call) =>
    (/** @type {any[]} */ ...args) => {
      if (isInEngine) return call(...args);
      engine.calls += 1;
      isInEngine = true;
      try {
        if (engine.calls < engine.trapAt) return call(...args);
        if (engine.calls === engine.trapAt && engine.calls % 2 === 0) call(...args);
        throw new WebAssembly.RuntimeError('unreachable');
      } finally {
        isInEngine = false;
      }
    };
  /** @type {any} */ (WebAssembly).Instance = function (module, imports) {
    const entries = Object.entries(new Instance(module, imports).exports);
    return {
      exports: Object.fromEntries(
        entries.map(([name, value]) => [
          name,
          typeof value === 'function' ? intercept(value) : value,
        ]),
      ),
    };
  };
  return engine;
}

/** Each one leaves the device and the server equal. A push does not use the engine. */
const operations = {
  async pull({ db, database, url }) {
    database.bulkDocs(docs, { new_edits: false });
    const pull = db.replicate.from(url, { batch_size: 20 });
    await pull;
    return pull.fastSync.stats;
  },
  async sync({ db, database, url }) {
    database.bulkDocs(docs.slice(0, 80), { new_edits: false });
    await db.bulkDocs(structuredClone(docs.slice(60)), { new_edits: false });
    const sync = db.sync(url, { batch_size: 20 });
    await sync;
    return sync.fastSync.stats.pull;
  },
  async getDocs({ db, database, url, plugin, PouchDB }) {
    database.bulkDocs(docs, { new_edits: false });
    const diffs = Object.fromEntries(
      docs.map(({ _id }) => [_id, { missing: database.leaves(_id).map((leaf) => leaf.rev) }]),
    );
    const fetched = await plugin.getDocs(new PouchDB(url), db, diffs, {});
    await db.bulkDocs(fetched.docs, { new_edits: false });
  },
};

/**
 * Runs an operation, and then a sync in which the engine traps at the latest.
 * @param {import('node:test').TestContext} t
 * @param {(stage: any) => Promise<any>} operation
 * @param {number} trapAt
 * @returns the operation's statistics, if any, and how often it called the engine
 */
async function runWithTrap(t, operation, trapAt) {
  const engine = interceptEngine(trapAt);
  const plugin = loadPlugin();
  const PouchDB = loadFreshPouchDB().plugin(plugin);
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, PouchDB);
  const stats = await operation({ db, database, url, plugin, PouchDB });
  assertSameDatabase(
    takeServerSnapshot(database),
    await takeSnapshot(db),
    `after a trap at call ${trapAt}, the databases`,
  );

  const { calls } = engine;
  engine.trapAt = Math.min(trapAt, calls + 1);
  database.put({ _id: 'later' });
  const { pull, push } = await db.sync(url);
  assert.deepEqual(
    [pull.docs_written, push.docs_written],
    [1, 0],
    `after a trap at call ${engine.trapAt}`,
  );
  assert.ok(engine.calls >= engine.trapAt, 'the engine trapped');
  return { stats, calls };
}

for (const [name, operation] of Object.entries(operations)) {
  test(`a trap at any call: ${name}`, { timeout: 120_000 }, async (t) => {
    const { stats, calls } = await runWithTrap(t, operation, Infinity);
    assert.ok(calls > 0 && !stats?.withoutEngine, 'the engine did the work');
    for (const share of [0, 0.1, 0.25, 0.5, 0.75, 0.9, 1]) {
      await runWithTrap(t, operation, Math.max(1, Math.round(calls * share)));
    }
  });
}
