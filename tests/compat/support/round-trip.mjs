// Runs client.mjs in another process or in a page, and checks the outcome.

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
const CLIENT_TIMEOUT_MS = 120_000;

/** @typedef {(job: import('./client.mjs').Job) => ReturnType<typeof import('./client.mjs').roundTrip>} Client */

export const WASM_MODES = Object.entries({
  'with WebAssembly': true,
  'without WebAssembly': false,
});

/** 300 notes of 1 kB. */
export const SMALL_DOCS = makeDocs(300).map(({ _id, text }) =>
  makeReplicatedDoc(_id, [makeRev(1, _id)], { text: text.padEnd(1000, '.') }),
);

/** PouchDB drops the attachments of a tombstone that is written locally. */
const SPECIAL_DOCS = server
  .toStorable(makeAttachmentDocs())
  .map((doc) => ('_deleted' in doc ? { ...doc, _attachments: undefined } : doc));

/**
 * Asserts that the server and a second device get exactly the documents that were pushed.
 * @param {import('node:test').TestContext} t
 * @param {object} options
 * @param {Client} options.client
 * @param {boolean} options.useWasm
 * @param {string} [options.serverUrl] of a proxy
 * @param {any[]} [options.docs] by default notes, attachments, conflicts and ids with reserved characters
 */
export async function assertRoundTrip(
  t,
  { client, useWasm, serverUrl = server.url, docs = [...SMALL_DOCS, ...SPECIAL_DOCS] },
) {
  const database = await createTestDatabase(t, server);
  const url = serverUrl + new URL(database.url).pathname;
  const { leaves, withoutEngine } = await client({ url, docs, useWasm });
  assert.equal(withoutEngine === null, useWasm, `withoutEngine is ${withoutEngine}`);
  assertSameLeaves(leaves, docs);
  const stored = await database.leaves({ attachments: true });
  assertSameLeaves(
    stored.filter(({ _id }) => _id !== 'live-edit'),
    docs,
  );
}

/** @param {any[]} actual @param {any[]} expected */
function assertSameLeaves(actual, expected) {
  const comparable = ({ _attachments = {}, ...doc }) => {
    const attachments = Object.entries(_attachments).map(([name, { content_type, data }]) => [
      name,
      { content_type, data },
    ]);
    return { ...doc, _attachments: Object.fromEntries(attachments) };
  };
  assert.equal(actual.length, expected.length);
  for (const doc of expected) {
    const found = actual.find((leaf) => leaf?._id === doc._id && leaf._rev === doc._rev);
    assert.ok(found, `${doc._id} at ${doc._rev} is missing`);
    assert.deepEqual(comparable(found), comparable(doc));
  }
}

/**
 * A client with LevelDB, whose process has to exit by itself.
 * @param {string} executable Node or Bun
 * @param {Record<string, string>} [env] added to the environment
 * @returns {Client}
 */
export function processClient(executable, env) {
  return async (job) => {
    const cwd = await mkdtemp(join(tmpdir(), 'fast-sync-client-'));
    try {
      await writeFile(join(cwd, 'job.json'), JSON.stringify(job));
      await promisify(execFile)(executable, [CLIENT_SCRIPT], {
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
 * A client with IndexedDB. Its page comes from the nginx in `job.url`, so CouchDB needs no CORS.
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
      const load = (path) => import(path);
      const { default: fastSync } = await load('/dist/index.js');
      const client = await load('/client.js');
      return client.roundTrip(globalThis.PouchDB, fastSync, job);
    }, job);
  } finally {
    await browser.close();
  }
}
