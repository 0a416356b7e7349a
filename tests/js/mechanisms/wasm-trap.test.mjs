// Makes the WebAssembly engine trap at various points. The plugin must continue with PouchDB's own
// methods, without losing a document or exposing the error to the application.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { loadFreshPlugin, loadFreshPouchDB, createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';

/** A compiled module is ready before the first response arrives. */
const ENGINE = new WebAssembly.Module(
  new Uint8Array(readFileSync(new URL('../../../dist/engine.wasm', import.meta.url))),
);
const OriginalInstance = WebAssembly.Instance;

/** Points at which the engine traps, as fractions of the calls that an operation makes into it. */
const TRAP_POSITIONS = [0, 0.1, 0.25, 0.5, 0.75, 0.9, 1];

const ATTACHMENTS = { 'a.txt': { content_type: 'text/plain', data: 'aGVsbG8=' } };
/** 120 documents, some of them with an attachment, and one document with two leaves. */
const DOCS = [
  ...makeDocs(120).map(({ _id, text }, index) =>
    makeReplicatedDoc(_id, [makeRev(1, _id)], {
      text,
      ...(index % 16 === 0 && { _attachments: ATTACHMENTS }),
    }),
  ),
  ...['a', 'b'].map((branch) =>
    makeReplicatedDoc('conflicted', [makeRev(2, branch), makeRev(1, 'f')], { branch }),
  ),
];

/**
 * Wraps the exports of the next WebAssembly instance, to count the calls into it and to inject a
 * trap. Calls made while another call is running are not counted.
 *
 * @param {number} trapAtCall - The number of the first call that traps. If it is even, that call
 *   does its work before it traps.
 * @returns {{ callCount: number, trapAtCall: number }} Live state. `trapAtCall` may be changed.
 */
function interceptEngine(trapAtCall) {
  const engine = { callCount: 0, trapAtCall };
  let isInEngine = false;

  /** @param {Function} exportedFunction */
  function wrapExport(exportedFunction) {
    return (...args) => {
      if (isInEngine) return exportedFunction(...args);
      engine.callCount += 1;
      isInEngine = true;
      try {
        if (engine.callCount < engine.trapAtCall) return exportedFunction(...args);
        const runsBeforeTrap = engine.callCount === engine.trapAtCall && engine.callCount % 2 === 0;
        if (runsBeforeTrap) exportedFunction(...args);
        throw new WebAssembly.RuntimeError('unreachable');
      } finally {
        isInEngine = false;
      }
    };
  }

  WebAssembly.Instance = class {
    constructor(module, imports) {
      const { exports } = new OriginalInstance(module, imports);
      this.exports = Object.fromEntries(
        Object.entries(exports).map(([name, value]) => [
          name,
          typeof value === 'function' ? wrapExport(value) : value,
        ]),
      );
    }
  };
  return engine;
}

/**
 * The operations that use the engine (a push does not). Each one leaves the local database equal to
 * the remote one, and returns the statistics of its pull, if it has any.
 */
const OPERATIONS = {
  async pull({ db, database, url }) {
    database.bulkDocs(DOCS, { new_edits: false });
    const pull = db.replicate.from(url, { batch_size: 20 });
    await pull;
    return pull.fastSync.stats;
  },
  async sync({ db, database, url }) {
    database.bulkDocs(DOCS.slice(0, 80), { new_edits: false });
    await db.bulkDocs(structuredClone(DOCS.slice(60)), { new_edits: false });
    const sync = db.sync(url, { batch_size: 20 });
    await sync;
    return sync.fastSync.stats.pull;
  },
  async getDocs({ db, database, url, plugin, PouchDB }) {
    database.bulkDocs(DOCS, { new_edits: false });
    const diffs = Object.fromEntries(
      DOCS.map(({ _id }) => [_id, { missing: database.leaves(_id).map((leaf) => leaf.rev) }]),
    );
    const { docs } = await plugin.getDocs(new PouchDB(url), db, diffs, {});
    await db.bulkDocs(docs, { new_edits: false });
  },
};

/**
 * Runs an operation followed by a sync, and checks the results of both. If the engine has not
 * trapped by the end of the operation, it traps at its first call during the sync.
 *
 * @param {import('node:test').TestContext} t
 * @param {(typeof OPERATIONS)[keyof typeof OPERATIONS]} operation
 * @param {number} trapAtCall
 * @returns The statistics of the operation, and the number of calls it made into the engine.
 */
async function runWithTrap(t, operation, trapAtCall) {
  const engine = interceptEngine(trapAtCall);
  const plugin = loadFreshPlugin();
  const PouchDB = loadFreshPouchDB().plugin(plugin.with({ wasm: ENGINE }));
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, PouchDB);

  const stats = await operation({ db, database, url, plugin, PouchDB });
  assertSameDatabase(
    takeServerSnapshot(database),
    await takeSnapshot(db),
    `after a trap at call ${trapAtCall}, the databases`,
  );

  const { callCount } = engine;
  engine.trapAtCall = Math.min(trapAtCall, callCount + 1);
  database.put({ _id: 'later' });
  const { pull, push } = await db.sync(url);
  assert.deepEqual(
    [pull.docs_written, push.docs_written],
    [1, 0],
    `documents pulled and pushed after a trap at call ${engine.trapAtCall}`,
  );
  assert.ok(engine.callCount >= engine.trapAtCall, 'the engine trapped');
  return { stats, callCount };
}

for (const [name, operation] of Object.entries(OPERATIONS)) {
  test(`${name} completes if the engine traps at any point`, { timeout: 120_000 }, async (t) => {
    // Count the calls that the operation makes if it is not interrupted.
    const { stats, callCount } = await runWithTrap(t, operation, Infinity);
    assert.ok(callCount > 0 && !stats?.withoutEngine, 'the operation uses the engine');

    for (const fraction of TRAP_POSITIONS) {
      await runWithTrap(t, operation, Math.max(1, Math.round(callCount * fraction)));
    }
  });
}
