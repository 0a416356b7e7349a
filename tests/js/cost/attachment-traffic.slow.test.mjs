// Checks that a pull does not download attachments or bodies that the built-in replicator saves.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import transformPouch from 'transform-pouch';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const NOTE_COUNT = 20;

/** The plugin may download this many times as much as the built-in replicator. */
const TOLERANCE = 1.25;

/**
 * @param {number} photoBytes
 * @param {object} [fields]
 */
function makeNotes(photoBytes, fields) {
  return makeDocs(NOTE_COUNT).map((note) => {
    const data = Buffer.alloc(photoBytes, note._id).toString('base64');
    return { ...note, ...fields, _attachments: { photo: { content_type: 'image/jpeg', data } } };
  });
}

/**
 * @param {any} db
 * @param {string} text
 */
async function editNotes(db, text) {
  const { rows } = await db.allDocs({ include_docs: true });
  await db.bulkDocs(rows.map(({ doc }) => ({ ...doc, text })));
}

/**
 * @typedef {object} Scenario
 * @property {object[]} docs
 * @property {(db: any, remote: any, otherDevice: any) => Promise<unknown>} [prepare] Runs before
 *   the pull that is measured.
 */

/** @type {Record<string, Scenario>} */
const SCENARIOS = {
  'edits that conflict with local ones': {
    docs: makeNotes(50_000),
    async prepare(db, remote) {
      await db.replicate.from(remote);
      await editNotes(db, 'local');
      await editNotes(remote, 'remote');
    },
  },
  'edits that another PouchDB has pushed, with a higher revpos': {
    docs: makeNotes(50_000),
    async prepare(db, remote, otherDevice) {
      await db.replicate.from(remote);
      await editNotes(remote, 'first');
      await otherDevice.replicate.from(remote.name);
      await editNotes(otherDevice, 'second');
      await otherDevice.replicate.to(remote.name);
    },
  },
  'notes whose attachments a wrapper removes': {
    docs: makeNotes(50_000),
    async prepare(_db, remote) {
      const outgoing = ({ _attachments, ...doc }) => doc;
      transformPouch.transform.call(remote, { outgoing });
    },
  },
  'long notes with small images': { docs: makeNotes(2000, { text: 'text '.repeat(14_000) }) },
};

for (const [description, { docs, prepare }] of Object.entries(SCENARIOS)) {
  test(`downloads about as much as the built-in replicator for ${description}`, async (t) => {
    const { builtin, withWasm, withoutWasm } = getPouchVariants(9);
    async function measurePull(PouchDB) {
      const { couch, url } = await setupServer(t, { docs });
      const db = createLocalDb(t, PouchDB);
      const remote = new PouchDB(url);
      await prepare?.(db, remote, createLocalDb(t, builtin));
      couch.clearLog();
      await db.replicate.from(remote);
      const bytes = couch.log.reduce((sum, { bytesOut }) => sum + bytesOut, 0);
      return { bytes, snapshot: await takeSnapshot(db) };
    }

    const expected = await measurePull(builtin);
    for (const PouchDB of [withWasm, withoutWasm]) {
      const { bytes, snapshot } = await measurePull(PouchDB);
      assertSameDatabase(expected.snapshot, snapshot);
      assert.ok(bytes <= expected.bytes * TOLERANCE, `${bytes} instead of ${expected.bytes} bytes`);
    }
  });
}
