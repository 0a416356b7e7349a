// Parity tests check that the plugin behaves like PouchDB's built-in replicator, by running the
// same scenario with each of them and comparing the results.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createLocalDb, createPouchVariants } from './pouchdb.mjs';
import { setupServer } from './fixtures.mjs';

/**
 * What a scenario receives. Each run has a new server and a new local database.
 *
 * @typedef {object} ParityContext
 * @property {import('node:test').TestContext} t
 * @property {any} PouchDB
 * @property {boolean} usesPlugin Whether `PouchDB` has the plugin.
 * @property {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} couch
 * @property {import('../../tools/servers/fake-couchdb/database.mjs').Database} database The database on the server.
 * @property {string} url The URL of `database`.
 * @property {any} db An empty local database.
 */

/**
 * @typedef {object} ParityOptions
 * @property {7 | 8 | 9} [pouchVersion] Default: 9.
 * @property {(result: any) => void} [check] Makes assertions about the scenario's result, so that
 *   the test does not pass just because both runs fail in the same way.
 * @property {number} [timeout] In milliseconds.
 */

/** @type {Map<number, ReturnType<typeof createPouchVariants>>} */
const variantsByVersion = new Map();

/**
 * Like `createPouchVariants`, but returns the same constructors on every call.
 *
 * @param {7 | 8 | 9} version
 */
export function getPouchVariants(version) {
  if (!variantsByVersion.has(version)) variantsByVersion.set(version, createPouchVariants(version));
  return variantsByVersion.get(version);
}

/**
 * Defines a test that runs a scenario without and with the plugin, and asserts that both runs
 * return deeply equal results.
 *
 * @param {string} name
 * @param {(context: ParityContext) => Promise<unknown>} scenario
 * @param {ParityOptions & Parameters<typeof setupServer>[1]} [options] Other options are passed to
 *   `setupServer`.
 */
export function testParity(
  name,
  scenario,
  { pouchVersion = 9, check = () => {}, timeout = 30_000, ...serverOptions } = {},
) {
  test(name, { timeout }, async (t) => {
    const { builtin, withWasm } = getPouchVariants(pouchVersion);

    async function runScenario(PouchDB) {
      const { couch, database, url } = await setupServer(t, serverOptions);
      const db = createLocalDb(t, PouchDB);
      return scenario({ t, PouchDB, couch, database, url, db, usesPlugin: PouchDB === withWasm });
    }

    const builtinResult = await runScenario(builtin);
    const pluginResult = await runScenario(withWasm);
    assert.deepEqual(
      pluginResult,
      builtinResult,
      'the plugin should match the built-in replicator',
    );
    check(pluginResult);
  });
}

/**
 * Returns the numeric prefix of a sequence. Unlike the opaque remainder, it can be compared between
 * servers. Values that are not strings are returned unchanged.
 *
 * @param {any} seq
 */
export function seqNumber(seq) {
  return typeof seq === 'string' ? parseInt(seq, 10) : seq;
}

/**
 * Returns the fields of a replication error that apps rely on and that can be compared between
 * runs.
 *
 * @param {any} error Returned unchanged if it is falsy.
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
