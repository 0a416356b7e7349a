// The contract is what stock does: a play is run with stock and with the plugin, each with a server
// of its own that holds the same, and what it saw has to be equal.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createLocalDb, createPouchVariants } from './pouchdb.mjs';
import { setupServer } from './fixtures.mjs';

/**
 * @typedef {{ t: import('node:test').TestContext, PouchDB: any, couch: import('./fake-couchdb/index.mjs').FakeCouchDB,
 *   database: import('./fake-couchdb/database.mjs').Database, url: string, db: any, usesPlugin: boolean }} ParityContext
 */

/** @type {Map<number, ReturnType<typeof createPouchVariants>>} */
const made = new Map();

/** @param {7 | 8 | 9} version */
export function getPouchVariants(version) {
  if (!made.has(version)) made.set(version, createPouchVariants(version));
  return /** @type {ReturnType<typeof createPouchVariants>} */ (made.get(version));
}

/**
 * A test of both.
 * @param {string} name
 * @param {(stage: ParityContext) => Promise<any>} play what it answers must be the same
 * @param {{ pouchVersion?: 7 | 8 | 9, check?: (seen: any) => void, timeout?: number } & Parameters<typeof setupServer>[1]} [options]
 *   `check` looks at what was seen, so that two failures alike do not pass
 */
export function testParity(
  name,
  play,
  { pouchVersion = 9, check = () => {}, timeout = 30_000, ...options } = {},
) {
  test(name, { timeout }, async (t) => {
    const { builtin, withWasm } = getPouchVariants(pouchVersion);
    const seen = [];
    for (const PouchDB of [builtin, withWasm]) {
      const { couch, database, url } = await setupServer(t, options);
      const stage = {
        t,
        PouchDB,
        couch,
        database,
        url,
        db: createLocalDb(t, PouchDB),
        usesPlugin: PouchDB === withWasm,
      };
      seen.push(await play(stage));
    }
    assert.deepEqual(seen[1], seen[0], 'the plugin as stock');
    check(seen[1]);
  });
}

/** The counter that an opaque seq begins with, so that two servers can be compared. @param {any} seq */
export const seqNumber = (seq) => (typeof seq === 'string' ? parseInt(seq, 10) : seq);

/**
 * What an error tells its receiver.
 * @param {any} error
 */
export function summarizeError(error) {
  if (!error) return error;
  const { name, status, message, reason, result } = error;
  return {
    name,
    status,
    message,
    reason,
    result: result && {
      ok: result.ok,
      status: result.status,
      docs_read: result.docs_read,
      docs_written: result.docs_written,
      last_seq: seqNumber(result.last_seq),
    },
  };
}
