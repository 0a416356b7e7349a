// A retry lists only the leaf that has failed. The document's other leaves must not become pending.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pendingUploads } from '../../../../dist/index.js';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../../support/fixtures.mjs';
import { getPouchVariants } from '../../../support/parity.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { waitForEvent } from '../../../support/record-events.mjs';
import '../../../support/virtual-time.mjs';

test('a conflict whose download is retried leaves nothing pending', async (t) => {
  const { couch, url } = await setupServer(t);
  const PouchDB = getPouchVariants(9).withWasm;
  const db = createLocalDb(t, PouchDB);
  await db.put({ _id: 'conflicted' });
  // Later uploads displace the hash of the first one from the upload records.
  await db.bulkDocs(makeDocs(300));
  await db.replicate.to(url);
  const _attachments = { photo: { content_type: 'image/png', data: 'AAAA' } };
  const conflict = { _id: 'conflicted', _rev: '1-other', _attachments };
  await new PouchDB(url).bulkDocs([conflict], { new_edits: false });
  couch.faults.add({
    when: { path: /_bulk_get|conflicted/ },
    times: Infinity,
    action: faults.status(500, { error: 'unknown_error', reason: 'badarg' }),
  });
  const pull = db.replicate.from(url, { live: true, retry: true });
  await waitForEvent(pull, 'paused', (error) => Boolean(error));

  couch.faults.clear();
  await waitForEvent(pull, 'change');

  assert.deepEqual(await pendingUploads(db, url), []);
  pull.cancel();
});
