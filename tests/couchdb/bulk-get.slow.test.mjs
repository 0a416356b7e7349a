// Compares the exported `bulkGet()` with PouchDB's `db.bulkGet()` on a real CouchDB.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bulkGet } from '../../dist/index.js';
import { makeDocs, makeReplicatedDoc, makeRev } from '../support/fixtures.mjs';
import { getPouchVariants } from '../support/parity.mjs';
import { createTestDatabase } from '../support/server-database.mjs';
import { server } from './support/server.mjs';

const { withWasm: PouchDB } = getPouchVariants(9);

/** Enough documents for the engine to send several requests. */
const PLAIN_DOC_COUNT = 600;

const ROOT_REV = makeRev(1, 'a');

/** Two conflicting leaves, one with an attachment, and a tombstone. */
const SPECIAL_DOCS = [
  makeReplicatedDoc('conflicted', [makeRev(2, 'b'), ROOT_REV], {
    _attachments: { 'note.txt': { content_type: 'text/plain', data: btoa('hello') } },
  }),
  makeReplicatedDoc('conflicted', [makeRev(2, 'c'), ROOT_REV]),
  makeReplicatedDoc('deleted', [makeRev(2, 'd'), ROOT_REV], { _deleted: true }),
];

test('bulkGet() returns the same as db.bulkGet() for every combination of options', async (t) => {
  const database = await createTestDatabase(t, server);
  const remote = new PouchDB(database.url);
  const plainRevisions = await remote.bulkDocs(makeDocs(PLAIN_DOC_COUNT));
  await remote.bulkDocs(SPECIAL_DOCS, { new_edits: false });
  const docs = [
    ...SPECIAL_DOCS.map(({ _id, _rev }) => ({ id: _id, rev: _rev })),
    ...plainRevisions.map(({ id, rev }) => ({ id, rev })),
    { id: 'conflicted', rev: ROOT_REV },
    { id: 'conflicted' },
    { id: 'unknown', rev: ROOT_REV },
    { id: 'unknown' },
  ];

  for (const revs of [false, true]) {
    for (const latest of [false, true]) {
      for (const format of [{}, { attachments: true }, { attachments: true, binary: true }]) {
        const options = { docs, revs, latest, ...format };
        assert.deepEqual(await bulkGet(remote, options), await remote.bulkGet(options));
      }
    }
  }
});
