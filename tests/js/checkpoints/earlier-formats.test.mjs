// Tests that a push resumes at checkpoints with `writes_ahead`. Earlier releases have counted that up
// while they uploaded the documents behind a failing one.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb, pendingUploads } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);

/** Returns all fields of such a checkpoint. */
function makeCheckpoint(writesAhead) {
  return {
    history: [
      { last_seq: 2, writes_ahead: writesAhead, session_id: 'myn4esxb-ahti75ex4e' },
      { last_seq: 2, session_id: 'myn4erqa-y42651hegy' },
    ],
    session_id: 'myn4esxb-ahti75ex4e',
    replicator: 'pouchdb',
    version: 1,
    last_seq: 2,
  };
}

const positionOf = ({ session_id, last_seq }) => [session_id, last_seq];

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  for (const [description, serverCount] of Object.entries({ agree: 3, differ: 1 })) {
    test(`${variant}: resumes at checkpoints whose \`writes_ahead\` ${description}`, async (t) => {
      const { couch, database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      await db.bulkDocs([{ _id: 'first' }, { _id: 'second' }]);
      await db.replicate.to(url);
      await db.put({ _id: 'failed' });
      await db.put({ _id: 'behind' });
      await db.replicate.to(url, { doc_ids: ['behind'], checkpoint: false });
      const [[id, stored]] = database.localDocs;
      stored.body = makeCheckpoint(serverCount);
      await db.put({ _id: id, _rev: (await db.get(id))._rev, ...makeCheckpoint(3) });
      couch.clearLog();

      const { docs_written } = await db.replicate.to(url);

      const diffs = couch.findRequests(/_revs_diff/);
      const comparedIds = diffs.flatMap(({ bodyJSON }) => Object.keys(bodyJSON));
      assert.deepEqual(comparedIds, ['failed', 'behind']);
      assert.equal(docs_written, 1);
      assert.deepEqual(await pendingUploads(db, url), []);
      const { last_seq, history } = database.get(id);
      assert.equal(last_seq, 4);
      assert.deepEqual(history.slice(1).map(positionOf), makeCheckpoint(3).history.map(positionOf));
    });
  }
}
