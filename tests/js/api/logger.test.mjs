// Tests the `logger` option, which reports state changes, retries and fallbacks with their reasons.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, createPouchVariants } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = createPouchVariants();

/** A logger that stores its messages. Like some real loggers, it needs the correct `this`. */
class RecordingLogger {
  /** @type {string[]} */
  #lines = [];

  /** All messages so far, one per line, each starting with its level. */
  get text() {
    return this.#lines.join('\n');
  }

  /** @param {string} message */
  debug(message) {
    this.#lines.push(`debug ${message}`);
  }

  /** @param {string} message */
  warn(message) {
    this.#lines.push(`warn ${message}`);
  }
}

test('logs the state changes of each direction, and no warning without a failure', async (t) => {
  const { url } = await setupServer(t, { docs: 5 });
  const logger = new RecordingLogger();

  await createLocalDb(t, withWasm).sync(url, { fastSync: { logger } });

  assert.ok(logger.text.includes(`debug pouchdb-fast-sync ${url} pull: fetching -> writing`));
  assert.ok(logger.text.includes(`debug pouchdb-fast-sync ${url} push: completing -> ended`));
  assert.doesNotMatch(logger.text, /^warn/m);
});

test('logs a retry with its reason', async (t) => {
  const { couch, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(5));
  const body = { error: 'too_many_requests', reason: 'Slow down' };
  couch.faults.add({ when: { path: /_bulk_docs/ }, action: faults.status(429, body) });
  const logger = new RecordingLogger();

  await db.replicate.to(url, { fastSync: { logger } });

  assert.match(logger.text, /^debug .*A request failed .*Slow down/m);
});

test("logs the engine's retries and its fallback with their reasons", async (t) => {
  const { couch, url } = await setupServer(t, { docs: 5 });
  const body = { error: 'unknown_error', reason: 'Out of order' };
  const action = faults.status(500, body);
  couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action });
  const logger = new RecordingLogger();

  await createLocalDb(t, withWasm).replicate.from(url, { fastSync: { logger } });

  assert.match(logger.text, /^debug .*A request failed .*Out of order/m);
  assert.match(logger.text, /^warn .*readLatest requests failed/m);
});

test('logs why the engine is not used', async (t) => {
  const { url } = await setupServer(t, { docs: 5 });
  const logger = new RecordingLogger();

  const pull = createLocalDb(t, withoutWasm).replicate.from(url, { fastSync: { logger } });
  await pull;

  assert.match(logger.text, /^warn .*without the engine/m);
  assert.ok(logger.text.includes(pull.fastSync.stats.withoutEngine));
});

test('logs errors that do not stop the replication', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 5 });
  const action = faults.status(403, { error: 'forbidden', reason: 'Read-only user' });
  couch.faults.add({ when: { method: 'PUT', path: /_local/ }, times: Infinity, action });
  const filter = () => {
    throw new Error('Broken filter');
  };
  const logger = new RecordingLogger();

  await createLocalDb(t, withWasm).replicate.from(url, { filter, fastSync: { logger } });

  assert.match(logger.text, /^warn .*checkpoint failed.*Read-only user/m);
  assert.match(logger.text, /^warn .*filter threw.*Broken filter/m);
});

test("does not log a password that an error of the app's fetch contains", async (t) => {
  const { url } = await setupServer(t, { docs: 5 });
  const urlWithPassword = url.replace('://', '://anna:top-secret@');
  const fetch = () => Promise.reject(new Error(`Cannot reach ${urlWithPassword}`));
  const remote = new withWasm(urlWithPassword, { fetch });
  const logger = new RecordingLogger();

  const pull = createLocalDb(t, withWasm).replicate.from(remote, { fastSync: { logger } });
  await assert.rejects(pull.then());

  assert.match(logger.text, /Cannot reach/);
  assert.doesNotMatch(logger.text, /top-secret/);
});

test("does not log a token that an error of the app's fetch contains", async (t) => {
  const { url } = await setupServer(t, { docs: 5 });
  const fetch = () => Promise.reject(new TypeError('Bearer top-secret is not a legal value'));
  const logger = new RecordingLogger();

  const remote = new withWasm(url, { fetch });
  const pull = createLocalDb(t, withWasm).replicate.from(remote, { fastSync: { logger } });
  await assert.rejects(pull.then());

  assert.match(logger.text, /not a legal value/);
  assert.doesNotMatch(logger.text, /top-secret/);
});

test('completes if the logger throws', async (t) => {
  const { url } = await setupServer(t, { docs: 5 });
  const consoleError = t.mock.method(console, 'error', () => {});
  const throwError = () => {
    throw new Error('Broken logger');
  };
  const logger = { debug: throwError, warn: throwError };

  const result = await createLocalDb(t, withWasm).replicate.from(url, { fastSync: { logger } });

  assert.equal(result.docs_written, 5);
  assert.ok(consoleError.mock.callCount() > 0);
});

test('rejects a logger without `debug` and `warn`', async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const options = JSON.parse('{ "fastSync": { "logger": {} } }');

  assert.throws(() => db.replicate.from(url, options), /"logger" must be an object with/);
});

for (const [options, docCount, name] of /** @type {const} */ ([
  [{ batch_size: 25 }, 400, 'batch_size: 25'],
  [{ batches_limit: 2 }, 400, 'batches_limit: 2'],
  [{ batch_size: 25, batches_limit: 2 }, 400, 'batch_size: 25` with `batches_limit: 2'],
  [{ batch_size: 25 }, 60, undefined],
  [{ batch_size: 1_000 }, 3_000, undefined],
  [{}, 400, undefined],
])) {
  const subject = `${JSON.stringify(options)} and ${docCount} notes`;
  test(`${name ? 'warns once' : 'does not warn'} about a limited backlog with ${subject}`, async (t) => {
    const { url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(docCount));
    const logger = new RecordingLogger();

    await db.replicate.to(url, { ...options, fastSync: { logger } });
    await createLocalDb(t, withoutWasm).replicate.from(url, { ...options, fastSync: { logger } });

    const warnings = Array.from(logger.text.matchAll(/^warn .* (\w+): `(.*)` has limited/gm));
    assert.deepEqual(
      warnings.map(([, direction, option]) => `${direction} ${option}`),
      name ? [`push ${name}`, `pull ${name}`] : [],
    );
  });
}

test('only the engine warns about a batch_size between 100 and 1,000', async (t) => {
  const { url } = await setupServer(t, { docs: 1_500 });
  const warns = async (PouchDB) => {
    const logger = new RecordingLogger();
    await createLocalDb(t, PouchDB).replicate.from(url, { batch_size: 500, fastSync: { logger } });
    return logger.text.includes('has limited a backlog');
  };

  assert.equal(await warns(withWasm), true);
  assert.equal(await warns(withoutWasm), false);
});
