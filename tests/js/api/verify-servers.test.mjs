// Tests `verify()` between two servers, as after a migration.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { verify } from '../../../dist/index.js';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const NO_DIFFERENCES = {
  missingOnLocal: [],
  missingOnRemote: [],
  possiblyPurged: [],
  differentAttachments: [],
};

async function migrate(t, PouchDB) {
  const from = await setupServer(t, { docs: makeDocs(1_200) });
  const to = await setupServer(t);
  const replication = PouchDB.replicate(from.url, to.url);
  await replication;
  return { from, to, replication };
}

/** Gives the old server a conflict and a deletion, and the new one a note. */
function diverge({ from, to }) {
  const conflict = makeReplicatedDoc('note-01100', [makeRev(1, '0')]);
  const deletion = makeReplicatedDoc('gone', [makeRev(2, 'b'), makeRev(1, 'a')], {
    _deleted: true,
  });
  from.database.bulkDocs([conflict, deletion], { new_edits: false });
  to.database.put({ _id: 'new' });
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  describe(variant, () => {
    test('lists what each server lacks, without transferring or writing anything', async (t) => {
      const { from, to, replication } = await migrate(t, PouchDB);
      assert.deepEqual(await replication.fastSync.verify(), NO_DIFFERENCES);
      diverge({ from, to });
      for (const { couch } of [from, to]) couch.clearLog();

      const checked = {};
      const onProgress = (progress) => (checked[progress.direction] = progress.checked);
      const result = await replication.fastSync.verify({ onProgress });

      const differences = { missingOnLocal: ['new'], missingOnRemote: ['gone', 'note-01100'] };
      assert.deepEqual(result, { ...NO_DIFFERENCES, ...differences });
      assert.deepEqual(checked, { pull: 1_201, push: 1_201 });
      for (const { couch } of [from, to]) assert.equal(couch.countRequests(/_bulk_|^PUT/), 0);
    });

    test('rejects if a server fails, instead of reporting its documents', async (t) => {
      const { to, replication } = await migrate(t, PouchDB);
      to.couch.faults.add({
        when: { path: /_revs_diff/ },
        times: Infinity,
        action: faults.status(500),
      });

      await assert.rejects(replication.fastSync.verify(), { status: 500 });
    });
  });
}

test('the exported function takes two servers and a filter, but does not repair', async (t) => {
  const { from, to } = await migrate(t, withWasm);
  diverge({ from, to });
  const first = new withWasm(from.url);

  const result = await verify(first, to.url, { doc_ids: ['gone', 'note-00001'] });

  assert.deepEqual(result, { ...NO_DIFFERENCES, missingOnRemote: ['gone'] });
  await assert.rejects(verify(first, to.url, { repair: true }), /needs a local database/);
});
