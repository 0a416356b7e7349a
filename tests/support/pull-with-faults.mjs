// A pull from a server that misbehaves: what came of it, whether the checkpoint stayed behind what
// was written, whether a password got out, and whether a later pull sets everything right.

import assert from 'node:assert/strict';
import { format, inspect } from 'node:util';
import { seqNumber } from './parity.mjs';
import { recordEvents } from './record-events.mjs';
import { createLocalDb } from './pouchdb.mjs';
import { setupServer } from './fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from './snapshot.mjs';

const PASSWORD = 'hunter2-geheim';
const secrets = [PASSWORD, Buffer.from(`admin:${PASSWORD}`).toString('base64')];

/** What anybody writes to the console, which goes on to it. */
let printed = '';
for (const name of /** @type {const} */ (['log', 'info', 'warn', 'error', 'debug'])) {
  const print = console[name];
  console[name] = (...args) => {
    printed += `${format(...args)}\n`;
    print(...args);
  };
}

/**
 * @typedef {{ docs?: number | any[], options?: any, prepare: (stage: { couch: any, database: any, db: any }) => any,
 *   clearFaults?: (stage: { couch: any, database: any }) => void, expectConvergence?: boolean }} FaultScenario
 */

/**
 * @param {import('node:test').TestContext} t
 * @param {any} PouchDB
 * @param {FaultScenario} given `prepare` breaks the server, `heal` mends what is no fault of its list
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
  let maxCheckpointSeq = 0;
  let debugged = '';
  // Stock's own messages name databases by their whole URL.
  const debug = (/** @type {any[]} */ args) => {
    if (args[0] === 'fast-sync') debugged += `${format(...args)}\n`;
  };
  PouchDB.on('debug', debug);
  const replication = db.replicate.from(url, { ...options });
  replication.on('checkpoint', (/** @type {any} */ { checkpoint }) => {
    maxCheckpointSeq = Math.max(maxCheckpointSeq, seqNumber(checkpoint) || 0);
  });
  const seen = await recordEvents(replication).ended;
  const stats = replication.fastSync?.stats;
  const { rows } = await db.allDocs({ keys: sourceIds });
  const writtenIds = new Set(
    rows.filter((/** @type {any} */ row) => row.value).map((/** @type {any} */ row) => row.id),
  );
  const serverCheckpointSeqs = [...database.localDocs.values()].map(({ body }) =>
    seqNumber(/** @type {any} */ (body).last_seq),
  );
  PouchDB.removeListener('debug', debug);
  const told = `${printed} ${debugged} ${inspect(seen.error)} ${seen.error?.stack} ${JSON.stringify(seen.error)} ${seen.error?.message} ${JSON.stringify(stats)}`;
  for (const secret of secrets) assert.ok(!told.includes(secret), 'no password gets out');
  const requestCount = couch.log.length;

  couch.faults.clear();
  clearFaults?.({ couch, database });
  const again = await recordEvents(db.replicate.from(url, { ...options })).ended;
  assert.equal(again.error, undefined, 'a following sync completes');
  if (expectConvergence)
    assertSameDatabase(
      takeServerSnapshot(database),
      await takeSnapshot(db),
      'the server and the target',
    );
  return {
    ...seen,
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

/**
 * Everything up to the checkpoint is there. The feed of a scripted server is in the order of its
 * documents, so that a seq's counter is a position.
 * @param {{ maxCheckpointSeq: number, serverCheckpointSeqs: number[], writtenIds: Set<string>, sourceIds: string[] }} seen
 */
export function assertCheckpointNotAhead({
  maxCheckpointSeq,
  serverCheckpointSeqs,
  writtenIds,
  sourceIds,
}) {
  for (const seq of [maxCheckpointSeq, ...serverCheckpointSeqs]) {
    const lost = sourceIds.slice(0, seq).filter((id) => !writtenIds.has(id));
    assert.deepEqual(lost, [], `written up to the checkpoint at ${seq}`);
  }
}
