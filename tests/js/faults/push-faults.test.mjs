// A server that fails in the middle of a push: every document arrives, and once; what it refuses
// is told as stock tells it.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testParity, getPouchVariants, summarizeError } from '../../support/parity.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { summarizeResult, recordEvents } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const WRITE = { path: /_bulk_docs/ };
const { withWasm } = getPouchVariants(9);

/**
 * A push of 600 documents, some with several leaves, after which the server holds just these.
 * @param {string} name
 * @param {(couch: import('../../support/fake-couchdb/index.mjs').FakeCouchDB) => void} spoil
 * @param {any} [options] of the replication
 */
function survives(name, spoil, options = {}) {
  test(`every document arrives, once: ${name}`, { timeout: 60_000 }, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(600));
    const first = await db.get('note-00000');
    await db.bulkDocs([{ ...first, _rev: '1-b0b', _revisions: { start: 1, ids: ['b0b'] } }], {
      new_edits: false,
    });
    spoil(couch);
    const { result, error } = await recordEvents(db.replicate.to(url, options)).ended;
    assert.equal(error, undefined);
    assert.deepEqual([result.docs_written, result.doc_write_failures], [601, 0]);
    assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
    // Each leaf moved its document in the feed once.
    assert.ok(parseInt(database.updateSeq, 10) <= 601, `${database.updateSeq} updates`);
  });
}

test('no request is larger than proxies accept by default', async (t) => {
  const { couch, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const text = 'x'.repeat(100_000);
  await db.bulkDocs(makeDocs(25).map((doc) => ({ ...doc, text })));
  await db.replicate.to(url);
  const sizes = couch.findRequests(/_bulk_docs/).map(({ bytesIn }) => bytesIn);
  assert.ok(sizes.length >= 3 && Math.max(...sizes) < 2 ** 20, sizes.join(', '));
});

for (const [name, action] of /** @type {const} */ ([
  ['a reset before the server did anything', faults.resetBeforeHandling()],
  ['a reset after the server wrote', faults.resetAfterHandling()],
  ['an answer cut short', faults.truncate(1)],
  ["a proxy's page", faults.html(502)],
  ["a proxy's page with status 200", faults.html(200)],
  [
    '429 with Retry-After',
    faults.status(
      429,
      { error: 'too_many_requests', reason: 'slow down' },
      { 'Retry-After': '0.05' },
    ),
  ],
  ['503', faults.status(503)],
  ['500', faults.status(500)],
])) {
  survives(`${name}, every second write`, (couch) => {
    let count = 0;
    couch.faults.add({
      when: (entry) => /_bulk_docs/.test(entry.url) && (count += 1) % 2 === 1,
      times: 6,
      action,
    });
  });
}

survives(
  'no answer',
  (couch) => couch.faults.add({ when: WRITE, times: 2, after: 1, action: faults.hang() }),
  { fastSync: { stallTimeout: 1000 } },
);
survives('all of them at once', (couch) => {
  const kinds = [
    faults.resetAfterHandling(),
    faults.status(503),
    faults.resetBeforeHandling(),
    faults.html(502),
  ];
  kinds.forEach((action, at) => couch.faults.add({ when: WRITE, after: at, times: 1, action }));
  couch.faults.add({
    when: { path: /_revs_diff/ },
    times: 2,
    action: faults.resetBeforeHandling(),
  });
  couch.faults.add({
    when: { method: 'PUT', path: /_local/ },
    times: 0,
    action: faults.status(503),
  });
});
survives('a proxy that takes 5 kB', (couch) => {
  couch.limits.maxRequestSize = 5_000;
});

testParity(
  'a document is too large',
  async ({ db, url, couch, database, usesPlugin }) => {
    await db.bulkDocs([...makeDocs(60), { _id: 'note-large', text: 'x'.repeat(5_000) }]);
    couch.limits.maxDocumentSize = 4_000;
    database.limits = couch.limits;
    const { events, error } = await recordEvents(db.replicate.to(url)).ended;
    if (usesPlugin) {
      // Stock writes none of the batch, and cannot tell which it was.
      assert.equal(database.docs.size, 60);
      assert.equal(error.result.errors[0].id, 'note-large');
      assert.equal(error.name, 'document_too_large');
      assert.deepEqual(events, ['active', 'change', 'error'], 'the others are told of');
    }
    return { events: events.filter((name) => name !== 'change'), status: error.status };
  },
  {
    check({ status }) {
      assert.equal(status, 413);
    },
  },
);

testParity(
  'documents that the server refuses',
  async ({ db, url, database }) => {
    database.put({
      _id: '_design/check',
      validate_doc_update: `function (doc) {
    if (/3$/.test(doc._id)) throw { forbidden: 'no threes' };
    if (/4$/.test(doc._id)) throw { unauthorized: 'no fours' };
  }`,
    });
    await db.bulkDocs(makeDocs(120));
    /** @type {any[]} */
    const denied = [];
    const replication = db.replicate.to(url);
    replication.on('denied', (/** @type {any} */ error) => denied.push(shown(error)));
    const { events, result } = await recordEvents(replication).ended;
    const order = (/** @type {any} */ a, /** @type {any} */ b) => (a.id < b.id ? -1 : 1);
    return {
      events: events.filter((name) => name !== 'change'),
      denied: denied.sort(order),
      counts: { ...summarizeResult(result), errors: result.errors.map(shown).sort(order) },
      held: [...database.docs.keys()].sort(),
    };
  },
  {
    check({ denied, held, counts: { doc_write_failures: failures } }) {
      assert.deepEqual([denied.length, failures, held.length], [24, 24, 97]);
    },
  },
);

test('refused documents can be sent again, once their user may write them', async (t) => {
  const { database, url } = await setupServer(t);
  const design = {
    _id: '_design/check',
    validate_doc_update:
      "function (doc) { if (/3$/.test(doc._id)) throw { forbidden: 'no threes' }; }",
  };
  const [{ rev }] = /** @type {any[]} */ (database.bulkDocs([design]));
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(20));
  /** @type {{ id: string, rev: string }[]} */
  const refused = [];
  const push = (/** @type {any} */ options) =>
    db.replicate.to(url, options).on('denied', (/** @type {any} */ row) => refused.push(row));
  await push({});
  const { _rev } = await db.get('note-00003');
  assert.deepEqual(refused.map((row) => [row.id, row.rev]).sort()[0], ['note-00003', _rev]);
  const again = { doc_ids: refused.map(({ id }) => id), checkpoint: false };
  // Too early.
  await push(again);
  assert.equal(refused.length, 4);
  database.bulkDocs([{ _id: design._id, _rev: rev, _deleted: true }]);
  const { docs_written: written } = await push(again);
  assert.deepEqual([written, refused.length], [2, 4]);
  assert.deepEqual(
    database.leaves('note-00003').map((/** @type {any} */ leaf) => leaf.rev),
    [_rev],
  );
});

/** @param {any} error */
const shown = ({ stack, ...rest }) => ({ ...rest, stack: typeof stack });

testParity(
  'a design document that refuses what comes in its own batch',
  async ({ db, url, database }) => {
    const check = {
      _id: '_design/check',
      validate_doc_update: "function () { throw { forbidden: 'nothing more' }; }",
    };
    await db.bulkDocs([check, ...makeDocs(120)]);
    const first = await recordEvents(db.replicate.to(url, { batch_size: 200 })).ended;
    await db.bulkDocs(makeDocs(5, 500));
    const second = await recordEvents(db.replicate.to(url, { batch_size: 200 })).ended;
    return {
      first: summarizeResult(first.result),
      second: second.result.doc_write_failures,
      held: database.docs.size,
    };
  },
  {
    check({ first, second, held }) {
      assert.deepEqual([first.docs_written, second, held], [121, 5, 121]);
    },
  },
);

for (const [name, status, body] of /** @type {const} */ ([
  [
    'the session ends',
    401,
    { error: 'unauthorized', reason: 'You are not authorized to access this db.' },
  ],
  ['the user may not write', 403, { error: 'forbidden', reason: 'no' }],
  [
    'the server is broken',
    500,
    { error: 'internal_server_error', reason: 'No DB shards could be opened.' },
  ],
])) {
  testParity(
    `${name} in mid-push`,
    async ({ db, url, couch }) => {
      await db.bulkDocs(makeDocs(60));
      couch.faults.add({ when: WRITE, times: Infinity, action: faults.status(status, body) });
      const { events, error } = await recordEvents(db.replicate.to(url)).ended;
      return { events, error: summarizeError(error), failures: error.result.doc_write_failures };
    },
    {
      check({ error }) {
        assert.equal(error.status, status);
      },
    },
  );
}

test('the session ends while documents are written and the next ones compared', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 5 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(3_000));
  couch.faults.add({ when: WRITE, times: Infinity, action: faults.delay(300) });
  const refusal = faults.status(401, {
    error: 'unauthorized',
    reason: 'Name or password is incorrect.',
  });
  couch.faults.add({ when: { path: /_revs_diff/ }, after: 1, times: Infinity, action: refusal });
  await assert.rejects(db.replicate.to(url, { batch_size: 500 }), {
    status: 401,
    name: 'unauthorized',
  });
});

test('a failed push goes on where it was', async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(300));
  const broken = couch.faults.add({
    when: WRITE,
    after: 3,
    times: Infinity,
    action: faults.status(500),
  });
  const failed = await recordEvents(db.replicate.to(url, { batch_size: 50 })).ended;
  assert.equal(failed.error.status, 500);
  const held = database.docs.size;
  assert.ok(held > 0 && held < 300, `${held}`);
  broken.remove();
  couch.clearLog();
  await db.replicate.to(url, { batch_size: 50 });
  assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
  const again = couch.findRequests(/_bulk_docs/).flatMap(({ bodyJSON }) => bodyJSON.docs);
  assert.equal(again.length, 300 - held, 'what was there was not sent again');
});

test(
  'writes that failed are counted, and one that always hangs ends with an error',
  { timeout: 60_000 },
  async (t) => {
    const { couch, url } = await setupServer(t, { docs: 0 });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(20));
    couch.faults.add({ when: WRITE, times: 2, action: faults.status(503) });
    const passes = db.replicate.to(url);
    await passes;
    assert.equal(passes.fastSync.stats.failures, 2);
    await db.bulkDocs(makeDocs(20, 100));
    couch.faults.add({ when: WRITE, times: Infinity, action: faults.hang() });
    await assert.rejects(db.replicate.to(url, { fastSync: { stallTimeout: 1000 } }), {
      code: 'fast_sync_stalled',
    });
  },
);

/** What a write waits for, before the server looks at it. */
const SLOW = /** @type {[string, (entry: any, at: number) => number][]} */ ([
  ['a line that takes a minute for a megabyte', ({ bytesIn }) => bytesIn / 17],
  [
    'a server that takes 50 ms for a document, and writes nothing once the client is gone',
    ({ bytesIn }) => bytesIn / 100,
  ],
  ['uploads that fall silent', (_entry, at) => ([1, 5, 12].includes(at) ? 600_000 : 100)],
]);

for (const [name, wait] of SLOW) {
  test(`${name}`, { timeout: 30_000 }, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const text = 'x'.repeat(5_000);
    await db.bulkDocs(makeDocs(1_000).map((doc) => ({ ...doc, text })));
    let count = 0;
    /** @type {import('../../support/fake-couchdb/faults.mjs').Action['before']} */
    const before = async (entry, signal) => {
      await new Promise((resolve) => {
        setTimeout(resolve, wait(entry, (count += 1)));
      });
      return signal.aborted ? { status: 0, headers: {}, body: '', reset: true } : undefined;
    };
    couch.faults.add({ when: WRITE, times: Infinity, action: { name: 'slow', before } });
    const startedAt = performance.now();
    await db.replicate.to(url);
    assert.equal(database.docs.size, 1_000);
    const elapsedMs = performance.now() - startedAt;
    assert.ok(elapsedMs < 400_000, `after ${elapsedMs} ms`);
  });
}
