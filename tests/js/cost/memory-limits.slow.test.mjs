// Tests that `maxBufferBytes`, `batch_size` and `batches_limit` limit how much is read ahead of the
// writes, and that no document is lost where a limit takes effect.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { makeDocs, makeLongDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);

const LARGE_DOC_BYTES = 20_000;
const LARGE_DOC_COUNT = 300;
const TINY_DOC_COUNT = 1_000;
const DOC_COUNT = TINY_DOC_COUNT + LARGE_DOC_COUNT;
const fastSync = { maxBufferBytes: 500_000 };

/** Twice as many large documents as fit into the buffer. */
const MAX_HELD_DOCS = (2 * fastSync.maxBufferBytes) / LARGE_DOC_BYTES;

function makeLargeDocs() {
  const text = 'x'.repeat(LARGE_DOC_BYTES);
  return makeDocs(LARGE_DOC_COUNT, TINY_DOC_COUNT).map(({ _id }) => ({ _id, text }));
}

function makeGrowingDocs() {
  return [...makeDocs(TINY_DOC_COUNT), ...makeLargeDocs()];
}

function isLarge(doc) {
  return doc.text?.length === LARGE_DOC_BYTES;
}

/** Delays each write until nothing else can run, so that prefetching goes as far as it may. */
function slowDownWrites(db, beforeWrite = (_docs) => {}) {
  const bulkDocs = db.bulkDocs.bind(db);
  db.bulkDocs = async (request, ...args) => {
    if (request.new_edits === false) {
      await sleep(1_000);
      beforeWrite(request.docs);
    }
    return bulkDocs(request, ...args);
  };
}

/** Counts the large documents that `JSON.parse` returns as rows of the given kind. */
function countParsed(t, docsOfRow) {
  const parse = JSON.parse;
  const counter = { count: 0 };
  JSON.parse = (text, reviver) => {
    const value = parse(text, reviver);
    const rows = value?.results ?? [value].flat();
    counter.count += rows.flatMap((row) => docsOfRow(row ?? {})).filter(isLarge).length;
    return value;
  };
  t.after(() => {
    JSON.parse = parse;
  });
  return counter;
}

const docsOfBulkGetRow = ({ docs = [] }) => docs.flatMap(({ ok }) => ok ?? []);
const docsOfChangesRow = ({ doc, changes }) => (doc && changes ? [doc] : []);

/** Records the most documents that `counter` has counted and `release` has not yet received. */
function trackHeld(counter) {
  let releasedCount = 0;
  const held = {
    peak: 0,
    release(docs) {
      held.peak = Math.max(held.peak, counter.count - releasedCount);
      releasedCount += docs.filter(isLarge).length;
    },
  };
  return held;
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  for (const [options, maxAhead] of /** @type {const} */ ([
    [{ batch_size: 10 }, 110],
    [{ batch_size: 10, batches_limit: 2 }, 30],
    [{ batches_limit: 1 }, 200],
  ])) {
    test(`prefetches no more than ${JSON.stringify(options)} allows (${variant})`, async (t) => {
      const { couch, url } = await setupServer(t, { docs: 400 });
      const db = createLocalDb(t, PouchDB);
      let writtenCount = 0;
      let peak = 0;
      slowDownWrites(db, (docs) => {
        const requests = couch.log.filter(({ path }) => path.endsWith('/_bulk_get'));
        const requested = requests.flatMap(({ bodyJSON }) => bodyJSON.docs);
        peak = Math.max(peak, requested.length - writtenCount);
        writtenCount += docs.length;
      });

      await db.replicate.from(url, options);

      assert.equal(writtenCount, 400);
      // Without the engine, no documents are read ahead.
      assert.equal(peak, PouchDB === withWasm ? maxAhead : (options.batch_size ?? 100));
    });
  }
}

for (const [fetchName, fetch] of Object.entries({
  'the default fetch': undefined,
  'a fetch that ignores the signal': (url, init) =>
    withWasm.fetch(url, { ...init, signal: undefined }),
})) {
  test(`cuts off responses once documents become larger, with ${fetchName}`, async (t) => {
    const { url } = await setupServer(t, { docs: makeGrowingDocs() });
    const db = createLocalDb(t, withWasm);
    const held = trackHeld(countParsed(t, docsOfBulkGetRow));
    const writtenIds = [];
    slowDownWrites(db, (docs) => {
      held.release(docs);
      writtenIds.push(...docs.map(({ _id }) => _id));
    });

    const pull = db.replicate.from(new withWasm(url, { fetch }), { fastSync });
    await pull;

    assert.deepEqual(
      writtenIds,
      makeDocs(DOC_COUNT).map(({ _id }) => _id),
    );
    assert.ok(held.peak > 0 && held.peak <= MAX_HELD_DOCS, `${held.peak} documents were held`);
    assert.equal(pull.fastSync.stats.retries, 0);
  });
}

for (const isLive of [false, true]) {
  test(`limits the pages of a ${isLive ? 'live backlog' : 'feed'} with documents`, async (t) => {
    const { database, url } = await setupServer(t, { docs: TINY_DOC_COUNT });
    if (!isLive) database.bulkDocs(makeLargeDocs());
    const db = createLocalDb(t, withWasm);
    const held = trackHeld(countParsed(t, docsOfChangesRow));
    const filteredIds = [];
    const filter = (doc) => {
      held.release([doc]);
      filteredIds.push(doc._id);
      return doc._id.endsWith('99');
    };

    const pull = db.replicate.from(url, { filter, live: isLive, fastSync });
    if (isLive) {
      await waitForEvent(pull, 'paused');
      database.bulkDocs(makeLargeDocs());
      await sleep(1_000);
      pull.cancel();
    }
    await pull;

    assert.deepEqual(
      filteredIds,
      makeDocs(DOC_COUNT).map(({ _id }) => _id),
    );
    assert.equal((await db.info()).doc_count, DOC_COUNT / 100);
    assert.ok(held.peak > 0 && held.peak <= MAX_HELD_DOCS / 2, `${held.peak} documents were held`);
  });
}

test('without the engine, a feed with documents shows that a download must be smaller', async (t) => {
  const { url } = await setupServer(t, { docs: [...makeDocs(100), ...makeLargeDocs()] });
  const db = createLocalDb(t, withoutWasm);
  const held = trackHeld(countParsed(t, docsOfBulkGetRow));
  slowDownWrites(db, held.release);

  const result = await db.replicate.from(url, { filter: () => true, fastSync });

  assert.equal(result.docs_written, 100 + LARGE_DOC_COUNT);
  assert.equal(held.peak, 100);
});

test('drops the documents that `query_params` adds to the feed', async (t) => {
  const { url } = await setupServer(t, { docs: 5 });
  const rows = [];

  await createLocalDb(t, withWasm)
    .replicate.from(url, { query_params: { include_docs: true } })
    .on('checkpoint', (info) => rows.push(...(info.revs_diff ? [info.revs_diff] : [])));

  assert.deepEqual(
    rows.map((row) => 'doc' in row),
    Array(5).fill(false),
  );
});

test('limits the reads of a local source', async (t) => {
  const source = createLocalDb(t, withWasm);
  await source.bulkDocs(makeGrowingDocs());
  const counter = { count: 0 };
  const bulkGet = source.bulkGet.bind(source);
  source.bulkGet = async (query) => {
    const response = await bulkGet(query);
    counter.count += response.results.flatMap(docsOfBulkGetRow).filter(isLarge).length;
    return response;
  };
  const feedLimits = [];
  const changes = source.changes.bind(source);
  source.changes = (query) => {
    feedLimits.push(query.limit);
    return changes(query);
  };
  const target = createLocalDb(t, withWasm);
  const held = trackHeld(counter);
  slowDownWrites(target, held.release);

  const result = await source.replicate.to(target, { fastSync });

  assert.equal(result.docs_written, DOC_COUNT);
  assert.ok(held.peak > 0 && held.peak <= 100, `${held.peak} documents were held`);
  assert.equal(Math.max(...feedLimits), 100);
});

test('checks for a restore with reads of `batch_size`', async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(30));
  const options = { filter: () => true, batch_size: 2 };
  const { last_seq: since } = await db.replicate.to(url, options);
  const changes = t.mock.method(db, 'changes');

  await db.replicate.to(url, { ...options, since });

  const queries = changes.mock.calls.map((call) => call.arguments[0]);
  const limits = queries.filter((query) => query.include_docs).map(({ limit }) => limit);
  assert.equal(Math.max(...limits), 2);
});

test("reads a feed with documents in PouchDB's pages if fetch may ignore the signal", async (t) => {
  const { couch, url } = await setupServer(t, { docs: 600 });
  const fetch = (requestUrl, init) => builtin.fetch(requestUrl, { ...init, signal: undefined });

  await createLocalDb(t, withWasm).replicate.from(url, { fetch, filter: () => true });

  const pageSizes = couch.findRequests(/_changes/).map(({ query }) => Number(query.limit));
  assert.equal(Math.max(...pageSizes), 100);
});

test("filters a live local feed's backlog while a write is pending", async (t) => {
  const source = createLocalDb(t, withWasm);
  const target = createLocalDb(t, withWasm);
  let filteredCount = 0;
  const filter = () => {
    filteredCount += 1;
    return true;
  };
  const countsAtWrites = [];
  slowDownWrites(target, () => countsAtWrites.push(filteredCount));
  const push = source.replicate.to(target, { filter, live: true });
  await waitForEvent(push, 'paused');

  await source.bulkDocs(makeDocs(50));
  await waitForEvent(push, 'change');
  push.cancel();
  await push;

  assert.equal(countsAtWrites[0], 50);
});

test('calls a replaced `bulkGet` for at most two batches of PouchDB at a time', async (t) => {
  const { url } = await setupServer(t, { docs: 600, roundTripMs: 20 });
  const remote = new withWasm(url);
  const bulkGet = remote.bulkGet.bind(remote);
  let pendingCount = 0;
  let peak = 0;
  remote.bulkGet = async (query) => {
    pendingCount += query.docs.length;
    peak = Math.max(peak, pendingCount);
    const response = await bulkGet(query);
    pendingCount -= query.docs.length;
    return response;
  };

  const result = await createLocalDb(t, withWasm).replicate.from(remote);

  assert.deepEqual([result.docs_written, peak], [600, 200]);
});

/** Ways in which an app's `fetch` returns a response that it has read completely. */
const REBUILDERS = {
  'an object': ({ ok, status, headers }, text) => ({
    ok,
    status,
    headers,
    json: async () => JSON.parse(text),
  }),
  'a new Response': ({ status }, text) => new Response(text, { status }),
};

for (const [name, rebuild] of Object.entries(REBUILDERS)) {
  test(`keeps PouchDB's sizes if fetch returns ${name}`, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 600 });
    const fetch = async (requestUrl, init) => {
      const response = await builtin.fetch(requestUrl, init);
      return rebuild(response, await response.text());
    };
    const pull = (options) =>
      createLocalDb(t, withWasm).replicate.from(new withWasm(url, { fetch }), options);

    assert.equal((await pull({ filter: () => true })).docs_written, 600);
    const pageSizes = couch.findRequests(/_changes/).map(({ query }) => Number(query.limit));
    assert.equal(Math.max(...pageSizes), 100);

    assert.equal((await pull({})).docs_written, 600);
    const readSizes = couch.findRequests(/_bulk_get/).map(({ bodyJSON }) => bodyJSON.docs.length);
    assert.equal(Math.max(...readSizes), 100);
  });
}

test('reads a feed with ordinary documents in large pages', async (t) => {
  const { couch, url } = await setupServer(t, { docs: makeLongDocs(2_000) });

  await createLocalDb(t, withWasm).replicate.from(url, { filter: () => false });

  assert.ok(couch.log.filter(({ path }) => path.endsWith('/_changes')).length <= 3);
});
