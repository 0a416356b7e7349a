// Tests that upload records with `lastPulled`, which earlier releases have stored, open whole.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setupServer } from '../../../support/fixtures.mjs';
import { getPouchVariants } from '../../../support/parity.mjs';
import { createLocalDb, pendingUploads } from '../../../support/pouchdb.mjs';
import { reopenLocalDb, VALIDATION_DOC } from '../../../support/replication.mjs';
import '../../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const UPLOADED = { _id: 'uploaded', _rev: '1-a' };
const DENIED = { _id: 'denied', _rev: '1-b', bad: true };
const PULLED = { _id: 'pulled', _rev: '1-c' };

/** As stored after a push of the first two documents, and a pull of the third. */
const RECORDS = {
  watermarks: { all: 2 },
  missing: [{ id: 'denied', rev: '1-b', scopes: ['all'] }],
  hashes: [1598932939371008, 3436888018029721],
  hashesSeq: 3,
  lastPulled: [{ id: 'pulled', rev: '1-c', isWritten: true }],
  firstChunk: 0,
  chunkSeqs: [],
  epoch: 7255141012249600,
  lacksQuorum: false,
};

test('records with `lastPulled` keep their uploads, denials and pulled revisions', async (t) => {
  const { url } = await setupServer(t, { docs: [VALIDATION_DOC] });
  const db = createLocalDb(t, withWasm);
  const remote = new withWasm(url);
  for (const doc of [UPLOADED, DENIED, PULLED]) await db.bulkDocs([doc], { new_edits: false });
  await remote.bulkDocs([UPLOADED, PULLED], { new_edits: false });
  await db.put({ _id: 'unsent' });
  const serverId = await remote.id();
  const server = { id: serverId, isCouch: true, usesPassword: false };
  await db.put({ _id: '_local/fast-sync-servers', servers: { [url]: server } });
  await db.put({
    _id: `_local/fast-sync-uploads/${encodeURIComponent(url)}/${serverId}`,
    ...RECORDS,
  });

  assert.deepEqual((await pendingUploads(db, url)).sort(), ['denied', 'unsent']);

  await db.replicate.to(url);
  assert.deepEqual(await pendingUploads(reopenLocalDb(withWasm, db), url), ['denied']);
});
