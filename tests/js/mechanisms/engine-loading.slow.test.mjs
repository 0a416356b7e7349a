// Tests when the engine is compiled, and that a sync completes if it cannot be loaded.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, loadFreshPlugin, loadFreshPouchDB } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const ENGINE_BYTES = new Uint8Array(
  readFileSync(new URL('../../../dist/engine.wasm', import.meta.url)),
);
const WASM_URL = 'https://app.example/engine.wasm';

/** Replacements for the global `fetch`. In Node, only the `wasm` option uses it. */
const FAILING_FETCHES = {
  'is unreachable': () => Promise.reject(new TypeError('fetch failed')),
  'is not found': async () => new Response('', { status: 404 }),
  'returns a page': async () => new Response('<!doctype html>'),
  'never responds': () => new Promise(() => {}),
  'never ends its response': async () => new Response(new ReadableStream()),
};

/**
 * Installs a copy of the plugin whose engine has not loaded.
 *
 * @param {import('node:test').TestContext} t
 * @param {object} [pluginOptions]
 */
async function setup(t, pluginOptions = {}) {
  const warnings = [];
  const logger = { debug() {}, warn: (message) => warnings.push(message) };
  const PouchDB = loadFreshPouchDB().plugin(loadFreshPlugin().with({ logger, ...pluginOptions }));
  const { database, url } = await setupServer(t, { docs: 20 });
  return {
    countCspWarnings: () => warnings.filter((text) => text.includes('wasm-unsafe-eval')).length,
    /** Syncs a new database, checks the result, and returns `stats.withoutEngine`. */
    async syncNewDevice() {
      const db = createLocalDb(t, PouchDB);
      await db.post({});
      const sync = db.sync(url);
      await sync;
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
      return sync.fastSync.stats.pull.withoutEngine;
    },
  };
}

test('the engine is compiled once, by the first replication', async (t) => {
  const compile = t.mock.method(WebAssembly, 'compile');
  const countCompilations = () =>
    compile.mock.calls.filter((call) => call.arguments[0].byteLength === ENGINE_BYTES.length)
      .length;
  const { syncNewDevice } = await setup(t);
  await sleep(60_000);
  assert.equal(countCompilations(), 0);

  assert.equal(await syncNewDevice(), null);
  assert.equal(await syncNewDevice(), null);
  assert.equal(countCompilations(), 1);
});

for (const [fault, fetchWasm] of Object.entries(FAILING_FETCHES)) {
  test(`syncs without the engine if the \`wasm\` URL ${fault}`, async (t) => {
    t.mock.method(globalThis, 'fetch', fetchWasm);
    // The bindings warn about the content type.
    t.mock.method(console, 'warn', () => {});
    const { syncNewDevice, countCspWarnings } = await setup(t, { wasm: WASM_URL });

    assert.notEqual(await syncNewDevice(), null);
    assert.notEqual(await syncNewDevice(), null);
    assert.equal(countCspWarnings(), 0);
  });
}

test('an engine that arrives late is used by later replications', async (t) => {
  /** @type {(response: Response) => void} */
  let respond;
  const response = new Promise((resolve) => {
    respond = resolve;
  });
  t.mock.method(globalThis, 'fetch', () => response);
  const instantiate = t.mock.method(WebAssembly, 'instantiateStreaming');
  const { syncNewDevice } = await setup(t, { wasm: new URL(WASM_URL) });
  assert.match(await syncNewDevice(), /still being downloaded/);

  respond(new Response(ENGINE_BYTES, { headers: { 'Content-Type': 'application/wasm' } }));
  await response;
  await instantiate.mock.calls[0].result;

  assert.equal(await syncNewDevice(), null);
});

test("the logger gets one warning that names 'wasm-unsafe-eval'", async (t) => {
  t.mock.method(WebAssembly, 'compile', async () => {
    throw new WebAssembly.CompileError(
      "'wasm-unsafe-eval' is not an allowed source of script in the Content Security Policy",
    );
  });
  const { syncNewDevice, countCspWarnings } = await setup(t);

  assert.match(await syncNewDevice(), /Content-Security-Policy/);
  assert.match(await syncNewDevice(), /Content-Security-Policy/);
  assert.equal(countCspWarnings(), 1);
});
