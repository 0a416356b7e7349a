// Checks that a pull from other kinds of servers never needs more round trips than with the built-in
// replicator either, and that the plain route needs only a part of them for a backlog.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { setupPouchDBServer } from '../../support/pouchdb-server.mjs';
import { takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';
import {
  countRoundTrips,
  describePulls,
  makeNotes,
  ROUND_TRIP_MS,
  setupCouchDB,
} from './round-trip-fixtures.mjs';

/** @import { TestContext } from 'node:test' */
/** @import { Source } from './round-trip-fixtures.mjs' */

/** @type {Record<string, (t: TestContext) => Promise<Source>>} */
const SOURCES = {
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

for (const [name, setupSource] of Object.entries(SOURCES)) describePulls(name, setupSource);

/** The README's claim: the largest share of the built-in replicator's round trips, by options. */
const PLAIN_ROUTE_SHARES = [
  { options: {}, share: [1, 3] },
  { options: { batch_size: 25 }, share: [2, 3] },
  { options: { batch_size: 100 }, share: [2, 3] },
  { options: { batch_size: 1_000 }, share: [1, 1] },
];

for (const way of ['from', 'to']) {
  for (const noteBytes of [100, 3_000]) {
    for (const { options, share } of PLAIN_ROUTE_SHARES) {
      const [numerator, denominator] = share;
      test(`replicate.${way}(${JSON.stringify(options)}) on the plain route needs ${share.join('/')} of the round trips for 3,000 notes of ${noteBytes} bytes`, async (t) => {
        const notes = makeDocs(3_000).map((note) => ({ ...note, text: 'x'.repeat(noteBytes) }));
        async function measure(PouchDB) {
          const { database, url } = await setupCouchDB(t);
          const db = createLocalDb(t, PouchDB);
          const [source, target] = way === 'to' ? [db, database] : [database, db];
          await source.bulkDocs(notes);
          // An empty target would need no diffs.
          await target.put({ _id: 'other' });
          return countRoundTrips(async () => {
            const result = await db.replicate[way](url, options);
            assert.equal(result.docs_written, notes.length);
          });
        }

        const builtinCount = await measure(getPouchVariants(9).builtin);
        const plainCount = await measure(getPouchVariants(9).withoutWasm);

        const summary = `built-in: ${builtinCount}, plain route: ${plainCount}`;
        t.diagnostic(summary);
        assert.ok(plainCount * denominator <= builtinCount * numerator, summary);
      });
    }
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
