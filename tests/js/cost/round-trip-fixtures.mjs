// Counts the sequential round trips of replications, for test files that use virtual time.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';

/** @import { TestContext } from 'node:test' */

/** Typical of a mobile network, and long enough that timers of a millisecond do not count. */
export const ROUND_TRIP_MS = 100;

/**
 * @typedef {object} Source
 * @property {any} database Has `get` and `bulkDocs`, which send no requests.
 * @property {(PouchDB: any) => any} open Returns what the app passes to `replicate.from()`.
 * @property {() => Promise<import('../../support/snapshot.mjs').Snapshot>} takeSnapshot
 */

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
export async function setupCouchDB(t) {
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
export function makeNotes({ noteCount, attachments }) {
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
export async function countRoundTrips(task) {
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

/**
 * Defines a test for each workload, which compares the round trips of its pull.
 *
 * @param {string} sourceName
 * @param {(t: TestContext) => Promise<Source>} setupSource
 */
export function describePulls(sourceName, setupSource) {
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
