// Checks that the plugin is no slower than the built-in replicator on any link, in total and until
// the first document is stored. Code takes no virtual time, so only the requests decide that.
//
// To run some cells, and print the requests of both replicators:
//
//   TIMELINE=1 node --test --test-name-pattern='pull of photos, 2 MB/s' tests/js/cost/link-grid.slow.test.mjs

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { setupLink } from '../../support/link.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { nextEvent } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

/** @import { TestContext } from 'node:test' */
/** @import { Exchange, LinkLimits } from '../../support/link.mjs' */

/**
 * @typedef {object} Workload
 * @property {number} count The number of documents in the source.
 * @property {number} textBytes
 * @property {number} [attachmentBytes] The size of each document's attachment, if it has one.
 * @property {boolean} [hasHalfOnTarget] Whether the target already has every second document.
 */

/** @typedef {{ direction: 'pull' | 'push', workload: Workload, limits: LinkLimits }} Cell */
/** @typedef {{ totalMs: number, firstWriteMs: number, timeline: string }} Measurement */

const MAX_RATIO = 1.05;

/** CouchDB needs 1 to 2 ms for a small request on two cores, and parallel ones save little. */
const SERVER_MS_PER_REQUEST = 2;

/** A failure shows this many requests from each end of the timeline. */
const TIMELINE_END_LINES = 20;

const BANDWIDTHS = {
  '20 kB/s shared': { bytesPerSecond: 20_000 },
  '20 kB/s per connection': { bytesPerSecond: 20_000, isPerConnection: true },
  '200 kB/s shared': { bytesPerSecond: 200_000 },
  '200 kB/s per connection': { bytesPerSecond: 200_000, isPerConnection: true },
  '2 MB/s shared': { bytesPerSecond: 2_000_000 },
  '2 MB/s per connection': { bytesPerSecond: 2_000_000, isPerConnection: true },
  unlimited: { bytesPerSecond: Infinity },
};

const ROUND_TRIPS_MS = [20, 150, 600];

// All workloads fit into the default `maxBufferBytes`. Except for the photos, they need more than
// one batch of the built-in replicator.
const NOTES = { count: 500, textBytes: 300 };
const LARGE_DOCS = { count: 150, textBytes: 40_000 };
const THUMBNAILS = { count: 150, textBytes: 100, attachmentBytes: 8_000 };
const PHOTOS = { count: 12, textBytes: 100, attachmentBytes: 400_000 };

/** @type {Record<string, Omit<Cell, 'limits'>>} */
const TRANSFERS = {
  'pull of notes': { direction: 'pull', workload: NOTES },
  'pull of large documents': { direction: 'pull', workload: LARGE_DOCS },
  'pull of thumbnails': { direction: 'pull', workload: THUMBNAILS },
  'pull of photos': { direction: 'pull', workload: PHOTOS },
  'push of notes': { direction: 'push', workload: NOTES },
  'push of notes to a non-empty target': {
    direction: 'push',
    workload: { ...NOTES, hasHalfOnTarget: true },
  },
  'push of large documents': { direction: 'push', workload: LARGE_DOCS },
  'push of thumbnails': { direction: 'push', workload: THUMBNAILS },
  'push of photos': { direction: 'push', workload: PHOTOS },
};

const { builtin: BuiltinPouchDB, withWasm: PluginPouchDB } = getPouchVariants(9);

/** Returns reproducible bytes that cannot be compressed, in base64. */
function makeNoise(seed, byteCount) {
  return createHash('shake128', { outputLength: byteCount }).update(seed).digest('base64');
}

/** @param {Workload} workload */
function makeRevisions({ count, textBytes, attachmentBytes }) {
  return makeDocs(count).map(({ _id }) => {
    const text = makeNoise(_id, textBytes).slice(0, textBytes);
    const doc = makeReplicatedDoc(_id, [makeRev(1, _id)], { text });
    if (!attachmentBytes) return doc;
    const image = { content_type: 'image/jpeg', revpos: 1, data: makeNoise(_id, attachmentBytes) };
    return { ...doc, _attachments: { 'image.jpg': image } };
  });
}

/**
 * Creates a local database, and a server behind a link that handles one request at a time.
 *
 * @param {TestContext} t
 * @param {any} PouchDB
 * @param {Cell} cell
 */
async function setupCell(t, PouchDB, { direction, workload, limits }) {
  const { couch, database } = await setupServer(t);
  // The UUID affects the length of sequences.
  database.uuid = '0123456789abcdef0123456789abcdef';
  let lastTurn = Promise.resolve();
  database.onRequest = () => {
    lastTurn = lastTurn.then(() => sleep(SERVER_MS_PER_REQUEST));
    return lastTurn;
  };
  const { origin, exchanges } = await setupLink(t, couch.serve.bind(couch), limits);
  const db = createLocalDb(t, PouchDB);
  // The test runner keeps its hooks, and with them the server's data, until the process exits.
  t.after(() => {
    couch.clearLog();
    database.docs.clear();
  });

  const [source, target] = direction === 'pull' ? [database, db] : [db, database];
  const docs = makeRevisions(workload);
  await source.bulkDocs(docs, { new_edits: false });
  if (workload.hasHalfOnTarget) {
    const half = docs.filter((_doc, index) => index % 2 === 0);
    await target.bulkDocs(half, { new_edits: false });
  }
  return { db, database, url: `${origin}/${database.name}`, exchanges };
}

async function waitForServerWrite(database) {
  const initialCount = database.docs.size;
  while (database.docs.size === initialCount) await nextEvent(database.events, 'update');
}

async function waitForLocalWrite(db) {
  const feed = db.changes({ live: true });
  await nextEvent(feed, 'change');
  feed.cancel();
}

/**
 * Replicates a cell's workload, and asserts that both databases are equal afterwards.
 *
 * @param {TestContext} t
 * @param {any} PouchDB
 * @param {Cell} cell
 * @returns {Promise<Measurement>}
 */
async function measure(t, PouchDB, cell) {
  const { db, database, url, exchanges } = await setupCell(t, PouchDB, cell);
  const isPull = cell.direction === 'pull';
  const start = performance.now();
  const getElapsedMs = () => performance.now() - start;
  const firstWrite = isPull ? waitForLocalWrite(db) : waitForServerWrite(database);
  const firstWriteTime = firstWrite.then(getElapsedMs);

  try {
    await (isPull ? db.replicate.from(url) : db.replicate.to(url));
  } catch (cause) {
    throw new Error(`The replication failed.\n${formatTimeline(exchanges, start)}`, { cause });
  }

  const totalMs = getElapsedMs();
  const timeline = formatTimeline(exchanges, start);
  assert.equal(database.docs.size, cell.workload.count);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  return { totalMs, firstWriteMs: await firstWriteTime, timeline };
}

/**
 * @param {Exchange[]} exchanges
 * @param {number} origin The time to show as zero.
 */
function formatTimeline(exchanges, origin) {
  const formatCells = (cells) => cells.map((cell) => String(cell).padStart(11)).join('');
  const lines = exchanges.map(({ request, start, end, sentBytes, receivedBytes }) => {
    const cells = [start - origin, end === null ? '-' : end - origin, sentBytes, receivedBytes];
    return `${formatCells(cells)}  ${request}`;
  });
  const omittedCount = lines.length - 2 * TIMELINE_END_LINES;
  if (omittedCount > 0 && !process.env.TIMELINE) {
    lines.splice(TIMELINE_END_LINES, omittedCount, `   (${omittedCount} more requests)`);
  }
  return [formatCells(['start ms', 'end ms', 'bytes up', 'bytes down']), ...lines].join('\n');
}

function formatRatio(pluginMs, builtinMs) {
  return `${(pluginMs / builtinMs).toFixed(3)} (${pluginMs} / ${builtinMs} ms)`;
}

/**
 * @param {TestContext} t
 * @param {Cell} cell
 * @param {{ rounds?: number }} [options] `rounds` is how often the workload fills the plugin's
 *   buffer. The built-in replicator has no such limit, so each round may take its whole time.
 */
async function assertNoSlowerThanBuiltin(t, cell, { rounds = 1 } = {}) {
  const builtin = await measure(t, BuiltinPouchDB, cell);
  const plugin = await measure(t, PluginPouchDB, cell);

  const total = formatRatio(plugin.totalMs, builtin.totalMs);
  const firstWrite = formatRatio(plugin.firstWriteMs, builtin.firstWriteMs);
  const summary = `total ${total}, first write ${firstWrite}`;
  t.diagnostic(`${t.name}: ${summary}`);
  if (process.env.TIMELINE) {
    console.log(`${t.name}\nBuilt-in:\n${builtin.timeline}\nPlugin:\n${plugin.timeline}`);
  }
  const message = `${summary}\n${plugin.timeline}`;
  assert.ok(plugin.totalMs <= MAX_RATIO * rounds * builtin.totalMs, message);
  assert.ok(plugin.firstWriteMs <= MAX_RATIO * builtin.firstWriteMs, message);
}

for (const [transferName, transfer] of Object.entries(TRANSFERS)) {
  for (const [bandwidthName, bandwidth] of Object.entries(BANDWIDTHS)) {
    for (const roundTripMs of ROUND_TRIPS_MS) {
      test(`${transferName}, ${bandwidthName}, ${roundTripMs} ms`, (t) =>
        assertNoSlowerThanBuiltin(t, { ...transfer, limits: { ...bandwidth, roundTripMs } }));
    }
  }
}

test('many photos are pushed in few round trips over a fast, distant link', (t) =>
  assertNoSlowerThanBuiltin(t, {
    direction: 'push',
    workload: { ...PHOTOS, count: 30, attachmentBytes: 300_000 },
    limits: { bytesPerSecond: Infinity, roundTripMs: 300 },
  }));

test('large photos use the whole buffer if each connection is limited', (t) =>
  assertNoSlowerThanBuiltin(
    t,
    {
      direction: 'pull',
      workload: { ...PHOTOS, count: 16, attachmentBytes: 2_000_000 },
      limits: { bytesPerSecond: 500_000, roundTripMs: 40, isPerConnection: true },
    },
    { rounds: 2 },
  ));

/**
 * Starts a first sync again and again, and ends it whenever another 4.5 MB have arrived.
 *
 * @param {TestContext} t
 * @param {any} PouchDB
 * @returns {Promise<{ docCounts: number[], timeline: string }>} `docCounts` has the number of
 *   stored documents at the end of each launch.
 */
async function syncInShortLaunches(t, PouchDB) {
  const workload = { count: 400, textBytes: 37_000 };
  const { db, database, url, exchanges } = await setupCell(t, PouchDB, {
    direction: 'pull',
    workload,
    limits: { bytesPerSecond: 1_500_000, roundTripMs: 20 },
  });
  const countBytes = () => exchanges.reduce((sum, { receivedBytes }) => sum + receivedBytes, 0);
  const countDocs = async () => (await db.info()).doc_count;
  const start = performance.now();
  const docCounts = [];
  let docCount = 0;
  while (docCount < workload.count) {
    const previousCount = docCount;
    const maxBytes = countBytes() + 4_500_000;
    const sync = db.sync(url);
    while (countBytes() < maxBytes && docCount < workload.count) {
      await sleep(10);
      docCount = await countDocs();
    }
    sync.cancel();
    await sync;
    // The built-in replicator does not abort its requests. They must not slow the next launch.
    await sleep(60_000);
    assert.equal(await countDocs(), docCount, 'a killed app could not have stored these documents');
    const timeline = formatTimeline(exchanges, start);
    assert.ok(docCount > previousCount, `A launch stored nothing.\n${timeline}`);
    docCounts.push(docCount);
  }
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  return { docCounts, timeline: formatTimeline(exchanges, start) };
}

test('an app that keeps being killed needs no more launches for its first sync', async (t) => {
  const builtin = await syncInShortLaunches(t, BuiltinPouchDB);
  const plugin = await syncInShortLaunches(t, PluginPouchDB);

  const summary = `stored documents: ${plugin.docCounts}; built-in: ${builtin.docCounts}`;
  t.diagnostic(summary);
  assert.ok(plugin.docCounts.length <= builtin.docCounts.length, `${summary}\n${plugin.timeline}`);
});
