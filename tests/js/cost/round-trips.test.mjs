// Pins the sequential round trips and the requests of ordinary syncs. Also checks that a pull never
// needs more round trips than with the built-in replicator, and that the plain route needs at most a
// third of them for a backlog.
//
// In virtual time, code and transfers take no time, so the clock counts the round trips on the
// longest chain of requests. A backoff counts as the round trips that would have fit into it.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { startLink } from '../../../tools/servers/link.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { TEST_LINK_OPTIONS } from '../../support/link.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { setupPouchDBServer } from '../../support/pouchdb-server.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

/** @import { TestContext } from 'node:test' */

/** Typical of a mobile network, and long enough that timers of a millisecond do not count. */
const ROUND_TRIP_MS = 100;

/**
 * What each task costs in Node: the round trips until its last note is stored, the round trips until
 * its last response, and its requests. A new connection takes a round trip.
 *
 * Every app pays for a higher number, so look for another solution before you raise one.
 */
const COSTS = {
  'a first pull of 80 notes': { password: [3, 5, 6], token: [3, 5, 6] },
  'a first pull of 1,000 notes': { password: [5, 6, 9], token: [4, 5, 9] },
  'a first push of 80 notes': { password: [5, 6, 5], token: [4, 5, 5] },
  'a first push of 1,000 notes': { password: [6, 7, 7], token: [5, 6, 7] },
  'reopening without news': { password: [0, 3, 5], token: [0, 2, 5] },
  'reopening with 10 new notes': { password: [3, 4, 7], token: [3, 4, 7] },
  'reopening with 500 new notes': { password: [5, 6, 10], token: [4, 5, 10] },
  'reopening live with 10 new notes': { password: [3, 5, 10], token: [3, 5, 10] },
  'reopening with a local edit': { password: [4, 5, 7], token: [3, 4, 7] },
  'a live edit': { password: [1, 3, 6], token: [1, 3, 6] },
  'a copy of 1,000 notes on a server': { password: [7, 9, 14], token: [6, 8, 14] },
};

/**
 * @typedef {object} Source
 * @property {any} database Has `get` and `bulkDocs`, which send no requests.
 * @property {(PouchDB: any) => any} open Returns what the app passes to `replicate.from()`.
 * @property {() => Promise<import('../../support/snapshot.mjs').Snapshot>} takeSnapshot
 */

/** @type {Record<string, (t: TestContext) => Promise<Source>>} */
const SOURCES = {
  CouchDB: setupCouchDB,

  async 'PouchDB Server'(t) {
    const { database, url } = await setupPouchDBServer(t, { roundTripMs: ROUND_TRIP_MS });
    return { database, open: () => url, takeSnapshot: () => takeSnapshot(database) };
  },

  async 'a gateway that rejects multipart'(t) {
    const source = await setupCouchDB(t);
    source.couch.faults.add({
      when: ({ headers }) => /multipart/.test(headers.accept ?? ''),
      times: Infinity,
      action: faults.status(406, { error: 'not_acceptable', reason: 'Only JSON is supported' }),
    });
    return source;
  },

  async 'CouchDB through a custom fetch'(t) {
    const source = await setupCouchDB(t);
    return {
      ...source,
      open: (PouchDB) =>
        new PouchDB(source.url, { fetch: (url, init) => PouchDB.fetch(url, init) }),
    };
  },
};

/**
 * @typedef {object} Workload
 * @property {number} noteCount
 * @property {{ perNote: number, bytes: number }} [attachments]
 * @property {boolean} [isSecondPull] Whether all notes are pulled and then edited beforehand.
 */

/** @type {Record<string, Workload>} */
const WORKLOADS = {
  'an empty database': { noteCount: 0 },
  'a handful of notes': { noteCount: 5 },
  'hundreds of notes': { noteCount: 250 },
  'a handful of small attachments': { noteCount: 5, attachments: { perNote: 1, bytes: 2000 } },
  'hundreds of small attachments': { noteCount: 100, attachments: { perNote: 2, bytes: 2000 } },
  'attachments of 100 kB': { noteCount: 100, attachments: { perNote: 1, bytes: 100_000 } },
  'photos of 2 MB': { noteCount: 5, attachments: { perNote: 1, bytes: 2_000_000 } },
  'one note with many attachments': { noteCount: 1, attachments: { perNote: 60, bytes: 2000 } },
  'edited notes with unchanged attachments': {
    noteCount: 30,
    attachments: { perNote: 1, bytes: 2000 },
    isSecondPull: true,
  },
};

/** @param {TestContext} t */
async function setupCouchDB(t) {
  const server = await setupServer(t, { roundTripMs: ROUND_TRIP_MS });
  return {
    ...server,
    open: () => server.url,
    takeSnapshot: async () => takeServerSnapshot(server.database),
  };
}

/**
 * Returns the notes of a workload. No two attachments have the same content.
 *
 * @param {Workload} workload
 */
function makeNotes({ noteCount, attachments }) {
  const notes = makeDocs(noteCount);
  if (!attachments) return notes;
  return notes.map((note) => {
    const entries = Array.from({ length: attachments.perNote }, (_, index) => {
      const data = Buffer.alloc(attachments.bytes, `${note._id} ${index} `).toString('base64');
      return [`photo-${index}.jpg`, { content_type: 'image/jpeg', data }];
    });
    return { ...note, _attachments: Object.fromEntries(entries) };
  });
}

/**
 * @param {Source['database']} database
 * @param {{ _id: string }[]} notes
 */
async function editNotes(database, notes) {
  const storedNotes = await Promise.all(notes.map(({ _id }) => database.get(_id)));
  await database.bulkDocs(storedNotes.map((note) => ({ ...note, text: 'edited' })));
}

/** @param {() => Promise<unknown>} task */
async function countRoundTrips(task) {
  const startedAt = performance.now();
  await task();
  return Math.round((performance.now() - startedAt) / ROUND_TRIP_MS);
}

/**
 * Pulls a workload with each replicator, and asserts that each gets the data of the source.
 *
 * @param {TestContext} t
 * @param {Source} source
 * @param {Workload} workload
 * @returns {Promise<Record<string, number>>} The sequential round trips, by variant of PouchDB.
 */
async function pullWithEachReplicator(t, source, workload) {
  const clients = Object.entries(getPouchVariants(9)).map(([variant, PouchDB]) => {
    const db = createLocalDb(t, PouchDB);
    return { variant, db, pull: () => db.replicate.from(source.open(PouchDB)) };
  });
  const notes = makeNotes(workload);
  await source.database.bulkDocs(notes);
  if (workload.isSecondPull) {
    for (const { pull } of clients) await pull();
    await editNotes(source.database, notes);
  }
  const expected = await source.takeSnapshot();
  assert.equal(expected.docs.size, workload.noteCount);

  /** @type {Record<string, number>} */
  const counts = {};
  for (const { variant, db, pull } of clients) {
    counts[variant] = await countRoundTrips(pull);
    assertSameDatabase(expected, await takeSnapshot(db), `the source and ${variant}`);
  }
  return counts;
}

for (const [sourceName, setupSource] of Object.entries(SOURCES)) {
  describe(`a pull from ${sourceName}`, () => {
    for (const [workloadName, workload] of Object.entries(WORKLOADS)) {
      test(`needs no more round trips than the built-in replicator for ${workloadName}`, async (t) => {
        const source = await setupSource(t);

        const { builtin, withWasm, withoutWasm } = await pullWithEachReplicator(
          t,
          source,
          workload,
        );

        const summary = `built-in: ${builtin}, with WebAssembly: ${withWasm}, without: ${withoutWasm}`;
        t.diagnostic(summary);
        assert.ok(builtin > 0, 'the server should delay its responses');
        assert.ok(Math.max(withWasm, withoutWasm) <= builtin, summary);
      });
    }
  });
}

for (const way of ['from', 'to']) {
  for (const noteBytes of [100, 3_000]) {
    test(`replicate.${way}() on the plain route needs a third of the round trips for 3,000 notes of ${noteBytes} bytes`, async (t) => {
      const notes = makeDocs(3_000).map((note) => ({ ...note, text: 'x'.repeat(noteBytes) }));
      async function measure(PouchDB) {
        const { database, url } = await setupCouchDB(t);
        const db = createLocalDb(t, PouchDB);
        const [source, target] = way === 'to' ? [db, database] : [database, db];
        await source.bulkDocs(notes);
        // An empty target would need no diffs.
        await target.put({ _id: 'other' });
        return countRoundTrips(async () => {
          const result = await db.replicate[way](url);
          assert.equal(result.docs_written, notes.length);
        });
      }

      const builtinCount = await measure(getPouchVariants(9).builtin);
      const plainCount = await measure(getPouchVariants(9).withoutWasm);

      const summary = `built-in: ${builtinCount}, plain route: ${plainCount}`;
      t.diagnostic(summary);
      assert.ok(plainCount <= builtinCount / 3, summary);
    });
  }
}

/** @type {Record<string, { notes: object[], options?: object, prepare?: (remote: any) => void }>} */
const LARGE_BATCH_CASES = {
  'small notes': { notes: makeDocs(2_000), options: { batch_size: 1_000 } },
  'a `batches_limit` of 1': {
    notes: makeDocs(2_000),
    options: { batch_size: 1_000, batches_limit: 1 },
  },
  'one batch': { notes: makeDocs(1_000), options: { batch_size: 5_000 } },
  'no checkpoints': { notes: makeDocs(1_500), options: { checkpoint: false } },
  'large notes and a filter function': {
    notes: makeDocs(1_000).map((note) => ({ ...note, text: 'x'.repeat(10_000) })),
    options: { filter: () => true },
  },
  attachments: { notes: makeNotes({ noteCount: 500, attachments: { perNote: 1, bytes: 10 } }) },
  'a `bulkGet` that omits notes': {
    notes: makeDocs(500),
    prepare(remote) {
      const { bulkGet } = remote;
      remote.bulkGet = (query) =>
        bulkGet.call(remote, { ...query, docs: query.docs.filter(({ id }) => id.endsWith('0')) });
    },
  },
};

for (const way of ['from', 'to']) {
  for (const [name, { notes, options, prepare }] of Object.entries(LARGE_BATCH_CASES)) {
    test(`replicate.${way}() on the plain route needs no more round trips with a large batch_size and ${name}`, async (t) => {
      async function measure(PouchDB) {
        const { database, url } = await setupCouchDB(t);
        const db = createLocalDb(t, PouchDB);
        const [source, target] = way === 'to' ? [db, database] : [database, db];
        await source.bulkDocs(notes);
        await target.put({ _id: 'other' });
        const remote = new PouchDB(url);
        prepare?.(remote);
        const replication = db.replicate[way](remote, { batch_size: 500, ...options });
        const roundTrips = await countRoundTrips(() => replication);
        return { roundTrips, writtenCount: (await replication).docs_written };
      }

      const builtin = await measure(getPouchVariants(9).builtin);
      const plain = await measure(getPouchVariants(9).withoutWasm);

      const summary = `built-in: ${builtin.roundTrips}, plain route: ${plain.roundTrips}`;
      t.diagnostic(summary);
      assert.equal(plain.writtenCount, builtin.writtenCount);
      assert.ok(plain.roundTrips <= builtin.roundTrips, summary);
    });
  }
}

const AUTHORIZATIONS = { password: `Basic ${btoa('anna:secret')}`, token: 'Bearer anna' };

/** Longer than any delay of the plugin, and shorter than the life of an idle connection. */
const SETTLE_MS = 3_000;

/** An app whose server is behind a link with handshakes. */
async function setupApp(t, authorization) {
  const { withWasm: PouchDB } = getPouchVariants(9);
  const { couch, database } = await setupServer(t, { idleTimeout: 10 * SETTLE_MS });
  const options = { ...TEST_LINK_OPTIONS, hasHandshake: true };
  const link = await startLink(
    { port: Number(new URL(couch.url).port) },
    { roundTripMs: ROUND_TRIP_MS },
    options,
  );
  t.after(link.close);
  const open = (name = 'db') =>
    new PouchDB(`http://127.0.0.1:${link.port}/${name}`, { headers: { authorization } });
  const db = createLocalDb(t, PouchDB);

  async function startLiveSync() {
    const sync = db.sync(open(), { live: true, retry: true });
    t.after(() => sync.cancel());
    await sleep(SETTLE_MS);
    return { sync };
  }

  /** Syncs some notes, and waits until the server has closed all connections. */
  async function syncEarlier() {
    database.bulkDocs(makeDocs(20));
    await db.sync(open());
    await db.sync(open());
    await sleep(20 * SETTLE_MS);
  }

  /** Returns the costs from now on, in the format of {@link COSTS}. */
  async function measure(replication, noteCount) {
    const startedAt = performance.now();
    const earlierCount = link.exchanges.length;
    let storedAt = startedAt;
    let storedCount = 0;
    replication.on('change', (info) => {
      storedAt = performance.now();
      storedCount += (info.change ?? info).docs.length;
    });
    await sleep(SETTLE_MS);
    replication.cancel();
    assert.equal(storedCount, noteCount);
    const exchanges = link.exchanges.slice(earlierCount);
    const toRoundTrips = (time) => Math.round((time - startedAt) / ROUND_TRIP_MS);
    for (const { start, request } of exchanges) t.diagnostic(`${toRoundTrips(start)} ${request}`);
    const endedAt = Math.max(...exchanges.map(({ end }) => end ?? 0));
    return [toRoundTrips(storedAt), toRoundTrips(endedAt), exchanges.length];
  }

  return { couch, database, db, open, startLiveSync, syncEarlier, measure };
}

/** @typedef {(app: Awaited<ReturnType<typeof setupApp>>) => Promise<number[]>} Task */

/** @type {(count: number) => Task} */
const firstPull =
  (count) =>
  ({ database, db, open, measure }) => {
    database.bulkDocs(makeDocs(count));
    return measure(db.replicate.from(open()), count);
  };

/** @type {(count: number) => Task} */
const firstPush =
  (count) =>
  async ({ db, open, measure }) => {
    await db.bulkDocs(makeDocs(count));
    return measure(db.replicate.to(open()), count);
  };

/** @type {(newCount: number, options?: object) => Task} */
const reopening =
  (newCount, options) =>
  async ({ database, db, open, syncEarlier, measure }) => {
    await syncEarlier();
    database.bulkDocs(makeDocs(newCount, 100));
    return measure(db.sync(open(), options), newCount);
  };

/** @type {Record<keyof typeof COSTS, Task>} */
const TASKS = {
  'a first pull of 80 notes': firstPull(80),
  'a first pull of 1,000 notes': firstPull(1_000),
  'a first push of 80 notes': firstPush(80),
  'a first push of 1,000 notes': firstPush(1_000),
  'reopening without news': reopening(0),
  'reopening with 10 new notes': reopening(10),
  'reopening with 500 new notes': reopening(500),
  'reopening live with 10 new notes': reopening(10, { live: true, retry: true }),

  async 'reopening with a local edit'({ db, open, syncEarlier, measure }) {
    await syncEarlier();
    await db.put({ _id: 'edit' });
    return measure(db.sync(open()), 1);
  },

  async 'a live edit'({ db, syncEarlier, startLiveSync, measure }) {
    await syncEarlier();
    const { sync } = await startLiveSync();
    await db.put({ _id: 'edit' });
    return measure(sync, 1);
  },

  'a copy of 1,000 notes on a server'({ couch, database, open, measure }) {
    database.bulkDocs(makeDocs(1_000));
    couch.db('copy');
    return measure(open().replicate.to(open('copy')), 1_000);
  },
};

for (const [name, task] of Object.entries(TASKS)) {
  for (const [kind, authorization] of Object.entries(AUTHORIZATIONS)) {
    test(`the costs of ${name} with a ${kind} are unchanged`, async (t) => {
      const costs = await task(await setupApp(t, authorization));

      assert.deepEqual(costs, COSTS[name][kind]);
    });
  }
}
