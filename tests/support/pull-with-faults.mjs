// Runs a pull from a failing server, and checks what must hold after any failure: the password is
// not leaked, and a second pull without faults replicates everything.

import assert from 'node:assert/strict';
import { format, inspect } from 'node:util';
import { seqNumber } from './parity.mjs';
import { recordEvents } from './record-events.mjs';
import { createLocalDb } from './pouchdb.mjs';
import { setupServer } from './fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from './snapshot.mjs';

/** @import { Database } from '../../tools/servers/fake-couchdb/database.mjs' */
/** @import { FakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs' */

/**
 * @typedef {object} FaultScenario
 * @property {(context: { couch: FakeCouchDB, database: Database, db: any }) => unknown} prepare
 *   Injects the faults before the first pull. `database` is the source and `db` is the target.
 * @property {(context: { couch: FakeCouchDB, database: Database }) => void} [clearFaults] Undoes
 *   anything that `couch.faults.clear()` does not, before the second pull.
 * @property {number | object[]} [docs] The source's documents, or their number. Default: 60.
 * @property {object} [options] The replication options for both pulls.
 * @property {boolean} [expectConvergence] Whether the databases must be equal after the second
 *   pull. Default: `true`.
 */

const PASSWORD = 'hunter2-secret';

/** The password as plain text, and as it appears in an `Authorization` header. */
const SECRETS = [PASSWORD, Buffer.from(`admin:${PASSWORD}`).toString('base64')];

/** A copy of everything that this process has written to the console. */
let consoleOutput = '';
for (const method of /** @type {const} */ (['log', 'info', 'warn', 'error', 'debug'])) {
  const print = console[method];
  console[method] = (...args) => {
    consoleOutput += `${format(...args)}\n`;
    print(...args);
  };
}

/**
 * Pulls with the scenario's faults, and then again without them.
 *
 * @param {import('node:test').TestContext} t
 * @param {any} PouchDB
 * @param {FaultScenario} scenario
 * @returns The recorded events of the first pull, and the state directly after it.
 */
export async function pullWithFaults(
  t,
  PouchDB,
  { docs = 60, options = {}, prepare, clearFaults, expectConvergence = true },
) {
  const { couch, database } = await setupServer(t, { docs, users: { admin: PASSWORD } });
  const url = couch.dbUrl('db', { user: 'admin' });
  const db = createLocalDb(t, PouchDB);
  await prepare({ couch, database, db });
  const sourceIds = [...database.docs.keys()];

  let logOutput = '';
  /** @param {string} message */
  function appendToLog(message) {
    logOutput += `${message}\n`;
  }
  const logger = { debug: appendToLog, warn: appendToLog };

  const replication = db.replicate.from(url, {
    ...options,
    fastSync: { ...options.fastSync, logger },
  });
  let maxCheckpointSeq = 0;
  replication.on('checkpoint', ({ checkpoint }) => {
    maxCheckpointSeq = Math.max(maxCheckpointSeq, seqNumber(checkpoint) || 0);
  });
  const firstPull = await recordEvents(replication).ended;
  const stats = replication.fastSync?.stats;
  const { rows } = await db.allDocs({ keys: sourceIds });
  /** @type {Set<string>} */
  const writtenIds = new Set(rows.filter((row) => row.value).map((row) => row.id));
  const serverCheckpointSeqs = [...database.localDocs.values()].map(({ body }) =>
    seqNumber(body.last_seq),
  );
  const requestCount = couch.log.length;

  const { error } = firstPull;
  assertNoPasswordIn([
    consoleOutput,
    logOutput,
    inspect(error),
    JSON.stringify(error),
    error?.stack,
    error?.message,
    JSON.stringify(stats),
  ]);

  couch.faults.clear();
  clearFaults?.({ couch, database });
  const secondPull = await recordEvents(db.replicate.from(url, { ...options })).ended;
  assert.equal(secondPull.error, undefined, 'a second pull without faults should succeed');
  if (expectConvergence) {
    assertSameDatabase(
      takeServerSnapshot(database),
      await takeSnapshot(db),
      'the server and the target',
    );
  }
  return {
    ...firstPull,
    stats,
    maxCheckpointSeq,
    serverCheckpointSeqs,
    writtenIds,
    sourceIds,
    requestCount,
    couch,
    database,
    db,
    url,
  };
}

/** @param {(string | undefined)[]} outputs */
function assertNoPasswordIn(outputs) {
  const text = outputs.join(' ');
  for (const secret of SECRETS) {
    assert.ok(
      !text.includes(secret),
      'logs, errors and statistics should not contain the password',
    );
  }
}

/**
 * Asserts that every document up to each checkpoint was written to the target. The fake server's
 * changes feed has the same order as `sourceIds`, so a sequence number is a position in that array.
 *
 * @param {object} outcome The result of {@link pullWithFaults}.
 * @param {number} outcome.maxCheckpointSeq The highest sequence in a `checkpoint` event.
 * @param {number[]} outcome.serverCheckpointSeqs The sequences of the checkpoints on the server.
 * @param {Set<string>} outcome.writtenIds
 * @param {string[]} outcome.sourceIds
 */
export function assertCheckpointNotAhead({
  maxCheckpointSeq,
  serverCheckpointSeqs,
  writtenIds,
  sourceIds,
}) {
  for (const seq of [maxCheckpointSeq, ...serverCheckpointSeqs]) {
    const skippedIds = sourceIds.slice(0, seq).filter((id) => !writtenIds.has(id));
    assert.deepEqual(skippedIds, [], `all documents up to checkpoint ${seq} should be written`);
  }
}
