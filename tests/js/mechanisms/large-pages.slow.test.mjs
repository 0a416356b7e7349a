// Tests how a backlog of the changes feed is read: in as few requests as the memory limit allows,
// and in a cluster without continuing from a sequence, which is slow on most nodes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { reportReplicas } from '../../support/degraded-servers.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm } = getPouchVariants(9);

const FIRST_PAGE_ROWS = 1_000;

/** The highest `limit` of an ordinary page: 4,000 rows, aligned with `seq_interval`. */
const MAX_ORDINARY_LIMIT = 4_249;

/** More than the first two ordinary pages hold. */
const BACKLOG = 5_500;

const limitOf = ({ query }) => Number(query.limit);
const isFeed = ({ path }) => path.endsWith('/_changes');
const isLargePage = (request) => isFeed(request) && limitOf(request) > MAX_ORDINARY_LIMIT;

/** Starts a server that reports replicas, and lists its shards in another order after one page. */
async function setupCluster(t, docs) {
  const server = await setupServer(t, { docs });
  reportReplicas(server.couch);
  server.database.onRequest = (request) => {
    if (isLargePage(request)) server.database.feedOrder = [1, 1, 1];
  };
  return server;
}

/**
 * Pulls into a new database, and asserts that each document is written once.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} source
 * @param {number} docCount
 * @param {Record<string, any>} [options] `PouchDB`, and the options of the replication.
 */
async function pullAll(t, source, docCount, { PouchDB = withWasm, ...options } = {}) {
  const db = createLocalDb(t, PouchDB);
  const changes = [];
  const result = await db.replicate.from(source, options).on('change', (info) => {
    changes.push({ ...info, docs: info.docs.map(({ _id }) => _id) });
  });
  assert.equal((await db.info()).doc_count, docCount);
  assert.equal(changes.flatMap(({ docs }) => docs).length, docCount);
  return { db, changes, result };
}

/** Describes each request for the feed, such as `large from 0`. */
function describePages(couch) {
  return couch.log.filter(isFeed).map((request) => {
    const size = isLargePage(request) ? 'large' : 'ordinary';
    return `${size} from ${parseInt(request.query.since, 10)}`;
  });
}

test(`reads all rows of a cluster's feed from sequence 0`, async (t) => {
  const { couch, url } = await setupCluster(t, BACKLOG);

  const { changes, result } = await pullAll(t, url, BACKLOG, { PouchDB: withWasm });

  assert.deepEqual(describePages(couch), [
    'ordinary from 0',
    'large from 0',
    `ordinary from ${BACKLOG}`,
  ]);
  const positions = [...changes, result].map(({ last_seq: seq }) => parseInt(seq, 10));
  assert.deepEqual(
    positions,
    positions.toSorted((a, b) => a - b),
  );
  assert.equal(positions.at(-1), BACKLOG);
});

test('continues after the first page if the database has one replica', async (t) => {
  const { couch, url } = await setupServer(t, { docs: BACKLOG });

  await pullAll(t, url, BACKLOG);

  assert.deepEqual(describePages(couch), [
    'ordinary from 0',
    `large from ${FIRST_PAGE_ROWS}`,
    `ordinary from ${BACKLOG}`,
  ]);
});

test('reads a backlog after a checkpoint without going back to the start', async (t) => {
  const { couch, database, url } = await setupCluster(t, 10);
  const { db } = await pullAll(t, url, 10);
  database.bulkDocs(makeDocs(BACKLOG, 10));
  couch.clearLog();

  const result = await db.replicate.from(url);

  assert.equal(result.docs_written, BACKLOG);
  assert.deepEqual(describePages(couch).slice(0, 2), ['ordinary from 10', 'large from 1010']);
});

test('writes the first documents before the large page has arrived', async (t) => {
  const { couch, url } = await setupCluster(t, 1_500);
  const db = createLocalDb(t, withWasm);
  const pull = db.replicate.from(url);
  const firstChange = new Promise((resolve) => pull.once('change', () => resolve(undefined)));
  const action = { name: 'wait for a change', before: () => firstChange };
  couch.faults.add({ when: isLargePage, action });

  await pull;

  assert.deepEqual(describePages(couch).slice(1), ['large from 0', 'ordinary from 1500']);
});

test('delivers a change that is made after the large page was read', async (t) => {
  const { couch, database, url } = await setupCluster(t, 7_000);
  const db = createLocalDb(t, withWasm);
  const bulkDocs = db.bulkDocs.bind(db);
  let lateWrite;
  db.bulkDocs = async (...args) => {
    lateWrite ??= sleep(1_000).then(() => {
      assert.equal(couch.log.filter(isLargePage).length, 1);
      database.bulkDocs([{ _id: 'late' }]);
    });
    await lateWrite;
    return bulkDocs(...args);
  };

  await db.replicate.from(url);

  assert.equal((await db.get('late'))._id, 'late');
});

test('delivers a document of the first page again if it was edited since', async (t) => {
  const { couch, database, url } = await setupCluster(t, 1_500);
  const remote = new builtin(url);
  const doc = await remote.get('note-00000');
  const edit = async () => {
    await sleep(1_000);
    database.bulkDocs([{ ...doc, text: 'edited' }]);
  };
  couch.faults.add({ when: isLargePage, action: { name: 'edit', before: edit } });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url);

  assert.equal((await db.get(doc._id)).text, 'edited');
});

test('keeps batches, sequences and `pending` exact with `batch_size`', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 2_000 });
  reportReplicas(couch);

  const { changes } = await pullAll(t, url, 2_000, { batch_size: 300 });

  const expected = [300, 600, 900, 1_200, 1_500, 1_800, 2_000];
  assert.deepEqual(
    changes.map(({ docs_read: count, pending }) => [count, pending]),
    expected.map((count) => [count, 2_000 - count]),
  );
  assert.deepEqual(
    changes.map(({ last_seq: seq }) => parseInt(seq, 10)),
    expected,
  );
});

test('cuts off a large page whose rows exceed a quarter of `maxBufferBytes`', async (t) => {
  const docs = makeDocs(BACKLOG).map(({ _id }) => ({ _id: _id.padEnd(400, '-') }));
  const { couch, url } = await setupCluster(t, docs);

  const { changes } = await pullAll(t, url, BACKLOG, { fastSync: { maxBufferBytes: 4e6 } });

  const [, largePage, nextPage] = couch.log.filter(isFeed);
  assert.ok(limitOf(largePage) > BACKLOG);
  assert.ok(parseInt(nextPage.query.since, 10) * 400 < 1e6, nextPage.query.since);
  assert.ok(changes.every((info) => info.pending === BACKLOG - info.docs_written));
});

const FAILURES = {
  'is rejected': faults.status(400),
  'is forbidden': faults.status(403, { error: 'forbidden', reason: 'The limit is too high' }),
  'is throttled': faults.status(429),
  'never arrives': faults.hang(),
  'is not JSON': faults.html(200),
  'ends before the end of the first page': faults.truncate(60_000),
  'ends after the end of the first page': faults.truncate(130_000),
  'loses its connection': faults.truncate(130_000, { reset: true }),
};

for (const [failure, action] of Object.entries(FAILURES)) {
  test(`continues with ordinary pages if a large one ${failure}`, async (t) => {
    const { couch, url } = await setupCluster(t, 2_500);
    const fault = couch.faults.add({ when: isLargePage, times: Infinity, action });

    await pullAll(t, url, 2_500);

    assert.equal(fault.hits, 1);
    assert.ok(couch.log.filter(isFeed).every((page) => limitOf(page) >= FIRST_PAGE_ROWS));
  });
}

for (const rowCount of [0, 600]) {
  test(`continues after the first page if the next replica has only ${rowCount} rows`, async (t) => {
    const { couch, url } = await setupCluster(t, 1_500);
    const action = faults.mapJson(({ results }) => ({
      results: results.slice(0, rowCount),
      last_seq: `${rowCount}-of-another-replica`,
      pending: 0,
    }));
    couch.faults.add({ when: isLargePage, action });

    await pullAll(t, url, 1_500);

    assert.equal(describePages(couch)[2], `ordinary from ${FIRST_PAGE_ROWS}`);
  });
}

async function fetchCompletely(url, init) {
  const response = await builtin.fetch(url, init);
  return new Response(await response.text(), { status: response.status });
}

const OPTIONS_WITHOUT_LARGE_PAGES = {
  'a fetch that does not stream': { fetch: fetchCompletely },
  'a small `maxBufferBytes`': { fastSync: { maxBufferBytes: 1e6 } },
  'a selector': { selector: { text: { $exists: true } } },
  'a filter function': { filter: () => true },
};

for (const [name, options] of Object.entries(OPTIONS_WITHOUT_LARGE_PAGES)) {
  test(`reads the feed once, in ordinary pages, with ${name}`, async (t) => {
    const { couch, url } = await setupCluster(t, 1_500);

    await pullAll(t, url, 1_500, options);

    assert.equal(couch.log.filter(isLargePage).length, 0);
    assert.equal(couch.countRequests(/_changes.*since=0&/), 1);
  });
}
