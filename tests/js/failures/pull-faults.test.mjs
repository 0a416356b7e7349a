// Tests pulls with server and network faults. After a transient fault, the pull must complete.
// After a permanent one, it must fail with an error that gives the cause and the URL, and the next
// pull must resume without losing documents (`pullWithFaults` checks that).

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { assertCheckpointNotAhead, pullWithFaults } from '../../support/pull-with-faults.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../../tools/servers/fake-couchdb/faults.mjs').Action} Action */

const { withWasm } = getPouchVariants(9);
/** Options for the tests that have one subtest per fault. */
const GROUP_OPTIONS = { timeout: 60_000, concurrency: 6 };

const MINUTE_MS = 60_000;

const CHANGES = /_changes/;
const BULK_GET = /_bulk_get/;

const tooManyRequests = faults.status(
  429,
  { error: 'too_many_requests', reason: 'slow down' },
  { 'Retry-After': '1' },
);

/**
 * Faults that affect only the first request to `path`, or the first `times` requests.
 *
 * @type {[name: string, path: RegExp, action: Action, times?: number][]}
 */
const TRANSIENT_FAULTS = [
  ['an HTML page with status 502', CHANGES, faults.html(502)],
  ['an HTML page with status 502', BULK_GET, faults.html(502)],
  ['an HTML page with status 200', BULK_GET, faults.html(200)],
  ['truncated JSON', BULK_GET, faults.truncate(700)],
  ['a connection reset during the response', CHANGES, faults.truncate(700, { reset: true })],
  ['a connection reset during the response', BULK_GET, faults.truncate(700, { reset: true })],
  ['a connection reset before the request is handled', CHANGES, faults.resetBeforeHandling()],
  ['a connection reset before the request is handled', BULK_GET, faults.resetBeforeHandling(), 2],
  ['a connection reset after the request is handled', BULK_GET, faults.resetAfterHandling()],
  ['status 429 with Retry-After', CHANGES, tooManyRequests],
  ['status 429 with Retry-After', BULK_GET, tooManyRequests],
  ['status 429 without Retry-After', BULK_GET, faults.status(429), 2],
  ['status 503', CHANGES, faults.status(503)],
  ['status 503', BULK_GET, faults.status(503), 2],
  ['status 500', BULK_GET, faults.status(500)],
  [
    'status 413',
    BULK_GET,
    faults.status(413, { error: 'too_large', reason: 'the request entity is too large' }),
  ],
  ['status 408', BULK_GET, faults.status(408)],
  ['fewer results than requested', BULK_GET, faults.truncateResults(3)],
];

test('recovers from a transient fault', GROUP_OPTIONS, async (t) => {
  const subtests = TRANSIENT_FAULTS.map(([name, path, action, times = 1]) =>
    t.test(`${path.source}: ${name}`, async (t) => {
      /** @type {{ hits: number }} */
      let fault;
      const outcome = await pullWithFaults(t, withWasm, {
        options: { batch_size: 20 },
        prepare({ couch }) {
          fault = couch.faults.add({ when: { path }, times, action });
        },
      });

      assert.equal(fault.hits, times, 'the fault was triggered');
      assert.equal(outcome.error, undefined);
      assert.equal(outcome.result.docs_written, 60);
      assertCheckpointNotAhead(outcome);
      // Retries of `_changes` need not appear in the statistics.
      if (path === BULK_GET) assert.ok(outcome.stats.retries >= 1, 'the retry is counted');
    }),
  );
  await Promise.all(subtests);
});

/** Changes the ID of every `_bulk_get` result. */
const wrongResultIds = faults.mapJson((json) => ({
  results: json.results?.map((result) => ({ ...result, id: `not-${result.id}` })),
}));

/** Turns every `_bulk_get` result into a generation 2 revision without `_revisions`. */
const missingHistories = faults.mapJson((json) => ({
  results: json.results?.map(({ id, docs }) => ({
    id,
    docs: docs.map(({ ok: doc }) => ({
      ok: { ...doc, _rev: `2-${doc._rev.slice(2)}`, _revisions: undefined },
    })),
  })),
}));

const missingResults = faults.mapJson(() => ({ ok: true }));

/** Without a short `Retry-After`, the plugin would keep retrying for two minutes. */
const RETRY_SOON = { 'Retry-After': '0.1' };
const ANY_MESSAGE = /./;

/**
 * Faults that never end, with the code and message of the expected error.
 *
 * @type {[name: string, path: RegExp, action: Action, code: string, message: RegExp][]}
 */
const PERMANENT_FAULTS = [
  ['an HTML page with status 502', BULK_GET, faults.html(502), 'fast_sync_status', /502/],
  ['an HTML page with status 200', CHANGES, faults.html(200), 'fast_sync_bad_json', /valid JSON/],
  ['an HTML page with status 200', BULK_GET, faults.html(200), 'fast_sync_bad_json', /valid JSON/],
  ['truncated JSON', CHANGES, faults.truncate(50), 'fast_sync_bad_json', /valid JSON/],
  ['truncated JSON', BULK_GET, faults.truncate(50), 'fast_sync_bad_json', /valid JSON/],
  ['a connection reset', BULK_GET, faults.resetBeforeHandling(), 'fast_sync_network', ANY_MESSAGE],
  [
    'status 429',
    BULK_GET,
    faults.status(429, undefined, RETRY_SOON),
    'fast_sync_status',
    /^injected$/,
  ],
  [
    'status 503',
    BULK_GET,
    faults.status(503, { error: 'unavailable', reason: 'maintenance' }, RETRY_SOON),
    'fast_sync_status',
    /^maintenance$/,
  ],
  ['status 413', BULK_GET, faults.status(413), 'fast_sync_status', /^injected$/],
  ['a body without `results`', BULK_GET, missingResults, 'fast_sync_bad_shape', /results/],
  [
    'rows without `changes`',
    CHANGES,
    faults.rowsWithoutChanges(),
    'fast_sync_bad_shape',
    /changes/,
  ],
  ['a body without `results`', CHANGES, missingResults, 'fast_sync_bad_shape', /results/],
  ['a null body', CHANGES, faults.mapJson(() => null), 'fast_sync_bad_shape', ANY_MESSAGE],
  ['an array as the body', BULK_GET, faults.mapJson(() => []), 'fast_sync_bad_shape', ANY_MESSAGE],
  ['results with the wrong IDs', BULK_GET, wrongResultIds, 'fast_sync_bad_shape', ANY_MESSAGE],
  ['documents without a history', BULK_GET, missingHistories, 'fast_sync_bad_shape', ANY_MESSAGE],
];

test('fails with a descriptive error after a permanent fault', GROUP_OPTIONS, async (t) => {
  const subtests = PERMANENT_FAULTS.map(([name, path, action, expectedCode, expectedMessage]) =>
    t.test(`${path.source}: ${name}`, async (t) => {
      // A `_bulk_get` fault starts after one successful batch. It also affects the per-document
      // requests (`open_revs`) that the plugin falls back to.
      const { docs, batchSize, faultPath, after } =
        path === BULK_GET
          ? { docs: 300, batchSize: 100, faultPath: /_bulk_get|open_revs/, after: 1 }
          : { docs: 60, batchSize: 20, faultPath: path, after: 0 };

      const outcome = await pullWithFaults(t, withWasm, {
        docs,
        options: { batch_size: batchSize },
        prepare({ couch }) {
          couch.faults.add({ when: { path: faultPath }, after, times: Infinity, action });
        },
      });

      const { error, events, requestCount } = outcome;
      assert.ok(error, 'the pull fails');
      assert.equal(events.at(-1), 'error');
      assert.equal(error.code, expectedCode, String(error.message));
      assert.match(error.message, expectedMessage);
      assert.match(error.url, /^http:\/\/127\.0\.0\.1:\d+\/db/);
      // The server's own errors keep their message.
      if (error.name === 'Error') assert.ok(error.message.includes(error.url));
      assert.ok(requestCount < 200, `${requestCount} requests`);
      assertCheckpointNotAhead(outcome);
    }),
  );
  await Promise.all(subtests);
});

/**
 * Faults that can outlast the retries of a request, so that the whole replication has to restart.
 *
 * @type {[name: string, path: RegExp, action: Action, times: number][]}
 */
const FAULTS_NEEDING_RETRY_OPTION = [
  ['two HTML pages with status 200', CHANGES, faults.html(200), 2],
  ['truncated JSON', CHANGES, faults.truncate(700), 1],
  ['a row without `changes`', CHANGES, faults.rowsWithoutChanges((_row, index) => index === 4), 1],
  ['eight HTML pages with status 200', BULK_GET, faults.html(200), 8],
];

test('recovers from a fault with `retry: true`', GROUP_OPTIONS, async (t) => {
  for (const [name, path, action, times] of FAULTS_NEEDING_RETRY_OPTION) {
    await t.test(`${path.source}: ${name}`, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 60 });
      const db = createLocalDb(t, withWasm);
      couch.faults.add({ when: { path }, times, action });

      const replication = db.replicate.from(url, {
        live: true,
        retry: true,
        batch_size: 20,
        back_off_function: () => 10,
      });
      await waitWhile(async () => (await db.info()).doc_count < 60, 20);
      replication.cancel();
      await replication;

      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    });
  }
});

for (const [failure, action] of Object.entries({
  'status 403': faults.status(403, { error: 'forbidden', reason: '_writer access is required' }),
  'status 404': faults.status(404, { error: 'not_found', reason: 'missing' }),
  'status 405': faults.status(405, { error: 'method_not_allowed', reason: 'Only GET' }),
  'an HTML page with status 401': faults.html(401),
  'status 501': faults.status(501, { error: 'not_implemented', reason: 'not supported' }),
  'status 500': faults.status(500),
  'an HTML page with status 502': faults.html(502),
  'an HTML page with status 200': faults.html(200),
  'a connection reset': faults.resetBeforeHandling(),
  'a truncated response': faults.truncate(50, { reset: true }),
})) {
  test(`fetches documents individually if _bulk_get always fails with ${failure}`, async (t) => {
    const _attachments = { a: { content_type: 'image/png', data: 'AAAA' } };
    const docs = makeDocs(30).map((doc, index) => (index === 3 ? { ...doc, _attachments } : doc));
    const deletedHistory = [makeRev(3, 'y'), makeRev(2, 'y'), makeRev(1, 'y')];
    const conflictingLeaves = [
      makeReplicatedDoc('note-00001', [makeRev(1, 'x')]),
      makeReplicatedDoc('note-00002', deletedHistory, { _deleted: true }),
    ];

    const outcome = await pullWithFaults(t, withWasm, {
      docs,
      prepare({ couch, database }) {
        database.bulkDocs(conflictingLeaves, { new_edits: false });
        couch.faults.add({ when: { path: BULK_GET }, times: Infinity, action });
      },
    });

    assert.equal(outcome.error, undefined);
    assert.equal(outcome.result.docs_written, 32);
    assert.ok(outcome.couch.countRequests(/^GET .*open_revs=/) >= docs.length);
    assertCheckpointNotAhead(outcome);
  });
}

for (const { status, minutes } of [
  { status: 500, minutes: 1 },
  { status: 405, minutes: 10 },
]) {
  test(`avoids _bulk_get for ${minutes} min after it keeps failing with ${status}`, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 30 });
    const remote = new withWasm(url);
    const pullUsesBulkGet = async () => {
      couch.clearLog();
      await createLocalDb(t, withWasm).replicate.from(remote);
      return couch.countRequests(BULK_GET) > 0;
    };
    const action = faults.status(status);
    const fault = couch.faults.add({ when: { path: BULK_GET }, times: Infinity, action });
    await pullUsesBulkGet();
    fault.remove();

    await sleep(0.9 * minutes * MINUTE_MS);
    assert.equal(await pullUsesBulkGet(), false);
    await sleep(0.2 * minutes * MINUTE_MS);
    assert.equal(await pullUsesBulkGet(), true);
  });
}

test('resumes from the local checkpoint if the source is read-only', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 30 });
  database.readOnly = true;
  const db = createLocalDb(t, withWasm);
  const { last_seq: lastSeq } = await db.replicate.from(url);
  couch.clearLog();

  await db.replicate.from(url);

  assert.equal(database.localDocs.size, 0);
  const feedStarts = couch.findRequests(CHANGES).map(({ query }) => query.since);
  assert.deepEqual(new Set(feedStarts), new Set([lastSeq]));
});

test('reconnects if the server closes idle connections between pulls', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 30, idleTimeout: 20 });
  const db = createLocalDb(t, withWasm);

  // The first pause is shorter than the server's idle timeout, and the others are longer.
  for (let round = 1; round <= 4; round += 1) {
    await db.replicate.from(url);
    database.bulkDocs(makeDocs(10, round * 100));
    await sleep(15 * round);
    if (round === 3) couch.closeIdleConnections();
  }
  await db.replicate.from(url);

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test(
  'reports the status of a _changes error, like the built-in replicator',
  GROUP_OPTIONS,
  async (t) => {
    for (const { status, body } of [
      { status: 500, body: { error: 'internal', reason: 'broken' } },
      { status: 404, body: { error: 'not_found', reason: 'Database does not exist.' } },
      { status: 401, body: { error: 'unauthorized', reason: 'access denied' } },
    ]) {
      await t.test(`status ${status}`, async (t) => {
        const action = faults.status(status, body);

        const outcome = await pullWithFaults(t, withWasm, {
          prepare({ couch }) {
            couch.faults.add({ when: { path: CHANGES }, times: Infinity, action });
          },
        });

        assert.equal(outcome.error.status, status);
        assertCheckpointNotAhead(outcome);
      });
    }
  },
);

/**
 * Faults that affect one checkpoint request. The pull may fail unless `mustComplete` is set.
 *
 * @type {{ name: string, method: string, action: Action, mustComplete?: boolean }[]}
 */
const CHECKPOINT_FAULTS = [
  {
    name: 'a connection reset after the write',
    method: 'PUT',
    action: faults.resetAfterHandling(),
  },
  {
    name: 'a connection reset before the write',
    method: 'PUT',
    action: faults.resetBeforeHandling(),
  },
  { name: 'status 500', method: 'PUT', action: faults.status(500) },
  {
    name: 'status 409',
    method: 'PUT',
    action: faults.status(409, { error: 'conflict', reason: 'Document update conflict.' }),
    mustComplete: true,
  },
  { name: 'status 500', method: 'GET', action: faults.status(500) },
  { name: 'an HTML page with status 200', method: 'GET', action: faults.html(200) },
];

test('loses no documents if a checkpoint request fails', GROUP_OPTIONS, async (t) => {
  for (const { name, method, action, mustComplete } of CHECKPOINT_FAULTS) {
    await t.test(`${method}: ${name}`, async (t) => {
      const outcome = await pullWithFaults(t, withWasm, {
        options: { batch_size: 20 },
        prepare({ couch }) {
          couch.faults.add({ when: { method, path: /_local/ }, action });
        },
      });

      if (mustComplete) assert.equal(outcome.error, undefined);
      assertCheckpointNotAhead(outcome);
    });
  }
});

test('aborts and retries a request that hangs once', { timeout: 60_000 }, async (t) => {
  for (const path of [CHANGES, BULK_GET]) {
    const { error, result } = await pullWithFaults(t, withWasm, {
      options: { fastSync: { stallTimeout: 1000 }, batch_size: 20 },
      prepare({ couch }) {
        couch.faults.add({ when: { path }, action: faults.hang() });
      },
    });

    assert.equal(error, undefined);
    assert.equal(result.docs_written, 60);
  }
});

/** Matches `_bulk_get` and the per-document requests that the plugin falls back to. */
const ANY_DOCUMENT_REQUEST = /_bulk_get|note/;

for (const { resources, path, docs, expectedMessage } of [
  { resources: 'changes', path: CHANGES, docs: 3, expectedMessage: /^Reading the changes/ },
  {
    resources: 'documents',
    path: ANY_DOCUMENT_REQUEST,
    docs: 3,
    expectedMessage: /Fetching documents/,
  },
  {
    resources: 'documents',
    path: ANY_DOCUMENT_REQUEST,
    docs: 60,
    expectedMessage: /^Fetching documents/,
  },
]) {
  test(`fails if every request for ${docs} ${resources} hangs`, { timeout: 120_000 }, async (t) => {
    const { error } = await pullWithFaults(t, withWasm, {
      options: { fastSync: { stallTimeout: 1000 } },
      docs,
      prepare({ couch }) {
        couch.faults.add({ when: { path }, times: Infinity, action: faults.hang() });
      },
    });

    assert.equal(error.code, 'fast_sync_stalled');
    assert.match(error.message, expectedMessage);
  });
}

test('sends smaller _bulk_get requests after a 413', async (t) => {
  const { error, result } = await pullWithFaults(t, withWasm, {
    docs: makeDocs(200),
    prepare({ couch }) {
      couch.faults.add({
        when: ({ url, bytesIn }) => BULK_GET.test(url) && bytesIn > 2000,
        times: Infinity,
        action: faults.status(413),
      });
    },
  });

  assert.equal(error, undefined);
  assert.equal(result.docs_written, 200);
});
