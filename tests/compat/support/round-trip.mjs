// Runs the round trip in client.mjs, in a child process or in a browser, and checks its result.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { root } from '../../../scripts/lib/run.mjs';
import { startChromium } from '../../browser/support/browsers.mjs';
import { server } from '../../couchdb/support/server.mjs';
import { makeDocs, makeReplicatedDoc, makeRev } from '../../support/fixtures.mjs';
import { createTestDatabase } from '../../support/server-database.mjs';
import { makeAttachmentDocs } from '../../support/suites/push-attachments.mjs';

const CLIENT_SCRIPT = fileURLToPath(new URL('client-process.mjs', import.meta.url));

/** Time limit for a client process to finish its round trip and exit. */
const CLIENT_TIMEOUT_MS = 120_000;

/** @typedef {import('./client.mjs').Revision} Revision */

/**
 * Runs a round trip in a particular runtime.
 *
 * @callback Client
 * @param {import('./client.mjs').Job} job
 * @returns {Promise<import('./client.mjs').RoundTripResult>}
 */

/** Pairs of a label for test titles and the corresponding `useWasm` value. */
export const WASM_MODES = Object.entries({
  'with WebAssembly': true,
  'without WebAssembly': false,
});

/** 300 documents of about 1 kB each. */
export const SMALL_DOCS = makeDocs(300).map(({ _id, text }) =>
  makeReplicatedDoc(_id, [makeRev(1, _id)], { text: text.padEnd(1000, '.') }),
);

/**
 * Documents with attachments, conflicts, and reserved characters in their IDs. The tombstones have
 * no attachments, because PouchDB drops those when it writes a tombstone locally.
 */
const EDGE_CASE_DOCS = server
  .toStorable(makeAttachmentDocs())
  .map((doc) => ('_deleted' in doc ? { ...doc, _attachments: undefined } : doc));

/**
 * Without the engine, attachments are requested with PouchDB's URLs, which fail for some names:
 * `..` is removed from a path, and nginx decodes reserved characters under a sub-path.
 *
 * @param {boolean} useWasm
 */
function selectDocs(useWasm) {
  const docs = [...SMALL_DOCS, ...EDGE_CASE_DOCS];
  return useWasm ? docs : docs.filter(hasSimpleNames);
}

/** @param {Revision} doc */
function hasSimpleNames({ _id, _attachments = {} }) {
  const names = [_id.replace('_design/', ''), ...Object.keys(_attachments)];
  return names.every((name) => /^\w[\w.-]*$/.test(name));
}

/**
 * Asserts that the server and a second local database get exactly the documents that were pushed.
 *
 * @param {import('node:test').TestContext} t
 * @param {object} options
 * @param {Client} options.client
 * @param {boolean} options.useWasm
 * @param {string} [options.serverUrl] - URL of a proxy to use instead of CouchDB's own URL.
 * @param {Revision[]} [options.docs] - Defaults to those of {@link selectDocs}.
 */
export async function assertRoundTrip(
  t,
  { client, useWasm, serverUrl = server.url, docs = selectDocs(useWasm) },
) {
  const database = await createTestDatabase(t, server);
  const url = serverUrl + new URL(database.url).pathname;
  const { leaves, withoutEngine } = await client({ url, docs, useWasm });
  assert.equal(withoutEngine === null, useWasm, `withoutEngine is ${withoutEngine}`);
  assertSameLeaves(leaves, docs);
  const serverLeaves = await database.leaves({ attachments: true });
  assertSameLeaves(
    serverLeaves.filter(({ _id }) => _id !== 'live-edit'),
    docs,
  );
}

/**
 * Returns a copy of a revision whose attachments have only their type and content.
 *
 * @param {Revision} revision
 */
function stripAttachmentMetadata({ _attachments = {}, ...fields }) {
  const attachments = Object.entries(_attachments).map(([name, { content_type, data }]) => [
    name,
    { content_type, data },
  ]);
  return { ...fields, _attachments: Object.fromEntries(attachments) };
}

/**
 * Asserts that two lists contain the same revisions, in any order.
 *
 * @param {Revision[]} actual
 * @param {Revision[]} expected
 */
function assertSameLeaves(actual, expected) {
  assert.equal(actual.length, expected.length);
  for (const doc of expected) {
    const match = actual.find((leaf) => leaf?._id === doc._id && leaf._rev === doc._rev);
    assert.ok(match, `revision ${doc._rev} of ${doc._id} is missing`);
    assert.deepEqual(stripAttachmentMetadata(match), stripAttachmentMetadata(doc));
  }
}

/**
 * Returns a client that runs in a child process. The process must exit on its own, so a leaked timer
 * or socket fails the test.
 *
 * @param {string} executable - Path of Node, Bun or Deno.
 * @param {object} [options]
 * @param {string[]} [options.args] - The arguments before the script.
 * @param {string} [options.build] - PouchDB's `node` build with LevelDB, or its `browser` build with
 *   the memory adapter.
 * @param {Record<string, string>} [options.env] - Additional environment variables.
 * @returns {Client}
 */
export function createProcessClient(executable, { args = [], build = 'node', env } = {}) {
  return async (job) => {
    const cwd = await mkdtemp(join(tmpdir(), 'fast-sync-client-'));
    try {
      await writeFile(join(cwd, 'job.json'), JSON.stringify(job));
      await promisify(execFile)(executable, [...args, CLIENT_SCRIPT, build], {
        cwd,
        env: { ...process.env, ...env },
        timeout: CLIENT_TIMEOUT_MS,
      });
      return JSON.parse(await readFile(join(cwd, 'result.json'), 'utf8'));
    } finally {
      await rm(cwd, { recursive: true, force: true });
    }
  };
}

/**
 * A client that runs in Chromium and uses IndexedDB. `job.url` must point to nginx, which also
 * serves the page, so that CouchDB needs no CORS settings.
 *
 * @type {Client}
 */
export async function chromiumClient(job) {
  const browser = await startChromium();
  try {
    const page = await browser.newPage();
    const session = await page.createCDPSession();
    await session.send('Security.setIgnoreCertificateErrors', { ignore: true });
    await page.goto(`${new URL(job.url).origin}/app`);
    await page.addScriptTag({ path: join(root, 'node_modules/pouchdb/dist/pouchdb.min.js') });
    return await page.evaluate(async (job) => {
      // These are URLs on nginx. The wrapper keeps TypeScript from resolving them as files.
      const importModule = (path) => import(path);
      const { default: fastSync } = await importModule('/dist/index.js');
      const client = await importModule('/client.js');
      return client.runRoundTrip(globalThis.PouchDB, fastSync, job);
    }, job);
  } finally {
    await browser.close();
  }
}
