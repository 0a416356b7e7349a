// Tests the plugin's options. An unknown or invalid option must synchronously throw a TypeError
// that names the option and the allowed values. Valid options must be accepted and applied.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import fastSync from '../../../dist/index.js';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);

/**
 * Invalid values of the `fastSync` option, each with the expected error message.
 *
 * @type {[options: any, message: RegExp][]}
 */
const INVALID_OPTIONS = [
  [{ concurency: 2 }, /"concurency".*concurrency, maxBufferBytes, stallTimeout/],
  [{ concurrency: 0 }, /"concurrency".*1 to 6.*got 0/],
  [{ concurrency: 7 }, /"concurrency".*1 to 6/],
  [{ concurrency: 1.5 }, /"concurrency".*1 to 6/],
  [{ concurrency: '2' }, /"concurrency".*1 to 6.*"2"/],
  [{ concurrency: NaN }, /"concurrency"/],
  [{ concurrency: null }, /"concurrency"/],
  [{ maxBufferBytes: 1 }, /"maxBufferBytes".*65536/],
  [{ maxBufferBytes: Infinity }, /"maxBufferBytes"/],
  [{ maxBufferBytes: '8e6' }, /"maxBufferBytes"/],
  [{ stallTimeout: 10 }, /"stallTimeout".*1000/],
  [{ stallTimeout: [2000] }, /"stallTimeout".*an array/],
  [{ stallTimeout: 2 ** 31 }, /"stallTimeout".*2147483647/],
  [{ compressUploads: 'gzip' }, /"compressUploads".*true or false.*"gzip"/],
  [{ transparentFetch: 'false' }, /"transparentFetch".*true or false/],
  [{ compressUploads: 1 }, /"compressUploads".*true or false/],
  [{ constructor: 1 }, /"constructor"/],
  [JSON.parse('{"__proto__": 1}'), /"__proto__"/],
  ['fast', /"fast"/],
  [1, /got 1/],
  [null, /null/],
  [[], /an array/],
];

const VALID_OPTIONS = [
  undefined,
  true,
  {},
  { concurrency: 1 },
  { concurrency: 6, maxBufferBytes: 65536, stallTimeout: 1000 },
  { maxBufferBytes: 8e6 },
  { compressUploads: true },
  { compressUploads: false },
  { concurrency: undefined },
];

for (const [options, expectedMessage] of INVALID_OPTIONS) {
  test(`rejects fastSync: ${inspect(options)}`, async (t) => {
    const { url, couch } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const isExpectedError = (error) =>
      error instanceof TypeError &&
      /fastSync/.test(error.message) &&
      expectedMessage.test(error.message);
    const replicationCalls = [
      () => db.replicate.from(url, { fastSync: options }),
      () => db.replicate.to(url, { fastSync: options }),
      () => withWasm.replicate(url, db, { fastSync: options }),
      () => db.sync(url, { fastSync: options }),
      () => withWasm.sync(db, url, { fastSync: options }),
    ];

    assert.throws(() => fastSync.with(options), isExpectedError);
    for (const call of replicationCalls) assert.throws(call, isExpectedError);
    assert.equal(couch.countRequests(), 0, 'no request is sent');
  });
}

for (const options of VALID_OPTIONS) {
  test(`accepts fastSync: ${inspect(options)}`, async (t) => {
    const { url } = await setupServer(t, { docs: 20 });

    const replication = createLocalDb(t, withWasm).replicate.from(url, { fastSync: options });

    assert.equal((await replication).docs_written, 20);
    assert.ok(replication.fastSync);
  });
}

test('rejects `fastSync` inside the `push` or `pull` options of a sync', async (t) => {
  const { url, couch } = await setupServer(t);
  const db = createLocalDb(t, withWasm);

  for (const direction of ['push', 'pull']) {
    assert.throws(
      () => db.sync(url, { [direction]: { fastSync: { concurrency: 2 } } }),
      /next to "push" and "pull"/,
    );
  }
  assert.equal(couch.countRequests(), 0, 'no request is sent');
});

test('rejects a `wasm` option that is not bytes, a URL or a module', () => {
  assert.throws(() => fastSync.with({ wasm: 5 }), /"wasm" must be bytes/);
});

test('rejects `wasm` as a replication option, and `wasm: null` in fastSync.with()', async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);

  assert.throws(
    () => db.replicate.from(url, { fastSync: { wasm: new Uint8Array(8) } }),
    /unknown option "wasm"/,
  );
  assert.throws(() => fastSync.with({ wasm: null }), /"wasm" must be/);
});

test('`maxBufferBytes` limits the size of prefetched documents', async (t) => {
  const docCount = 1500;
  const bytesPerDoc = 5000;
  const docs = Array.from({ length: docCount }, (_, index) => ({
    _id: `big-${index}`,
    text: 'x'.repeat(bytesPerDoc),
  }));
  const { couch, database, url } = await setupServer(t, { docs });
  // Report the total size of the documents, as a real CouchDB does.
  const info = database.info();
  const sizes = { file: 0, active: 0, external: docCount * bytesPerDoc };
  database.info = () => ({ ...info, sizes });

  const db = createLocalDb(t, withWasm);
  const bulkDocs = db.bulkDocs.bind(db);
  let writtenCount = 0;
  let peakBytes = 0;
  db.bulkDocs = async (request, ...args) => {
    if (request.new_edits === false) {
      // Prefetching goes as far as it may in the meantime.
      await sleep(1_000);
      const requested = couch.findRequests(/_bulk_get/).flatMap(({ bodyJSON }) => bodyJSON.docs);
      peakBytes = Math.max(peakBytes, (requested.length - writtenCount) * bytesPerDoc);
      writtenCount += request.docs.length;
    }
    return bulkDocs(request, ...args);
  };

  const result = await db.replicate.from(url, { fastSync: { maxBufferBytes: 1e6 } });

  assert.equal(result.docs_written, docCount);
  assert.ok(peakBytes > 100_000 && peakBytes < 1.5e6, `${peakBytes} bytes were requested ahead`);
});

test('throws if the plugin is installed on a PouchDB without pouchdb-replication', () => {
  assert.throws(() => fastSync({ prototype: {} }), /pouchdb-replication/);
});
