// Tests that a replication starts at the right sequence even if its checkpoint writes keep
// conflicting or are cancelled.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const CONFLICT_BODY = { error: 'conflict', reason: 'Document update conflict.' };
/** Number of consecutive checkpoint writes that fail with a conflict. */
const CONFLICT_COUNT = 7;
const CHECKPOINT_CONFLICTS = {
  when: { method: 'PUT', path: /_local/ },
  times: CONFLICT_COUNT,
  action: faults.status(409, CONFLICT_BODY),
};

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  describe(variant, { timeout: 60_000 }, () => {
    test("resumes at the target's checkpoint if only the source's has advanced", async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: makeDocs(3) });
      const db = createLocalDb(t, PouchDB);
      const firstResult = await db.replicate.from(url);
      database.put({ _id: 'later' });

      const put = t.mock.method(db, 'put', () => Promise.reject({ ...CONFLICT_BODY, status: 409 }));
      const secondResult = await db.replicate.from(url);
      assert.equal(secondResult.docs_written, 1);

      put.mock.restore();
      couch.clearLog();
      await db.replicate.from(url);
      assert.equal(couch.findRequests(/_changes/)[0].query.since, firstResult.last_seq);
      const [[id, { body }]] = database.localDocs;
      assert.equal(body.last_seq, secondResult.last_seq);
      assert.equal((await db.get(id)).last_seq, secondResult.last_seq);
    });

    test('prefers `since` to the stored checkpoint despite conflicts on the target', async (t) => {
      const { couch, database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      await db.bulkDocs(makeDocs(3));
      await db.replicate.to(url, { since: 2 });
      assert.equal(database.docs.size, 1);

      couch.faults.add(CHECKPOINT_CONFLICTS);
      await db.replicate.to(url, { since: 1 });

      assert.equal(database.docs.size, 2);
    });

    for (const checkpoint of [undefined, 'source']) {
      test(`applies \`since\` despite conflicts on the source (checkpoint: ${checkpoint})`, async (t) => {
        const { couch, database, url } = await setupServer(t, { docs: makeDocs(3) });
        const db = createLocalDb(t, PouchDB);
        const { update_seq: since } = await new PouchDB(url).info();
        database.put({ _id: 'later' });
        await db.replicate.from(url, { since: 'now', checkpoint });

        couch.faults.add(CHECKPOINT_CONFLICTS);
        await db.replicate.from(url, { since, checkpoint });

        assert.equal((await db.info()).doc_count, 1);
      });
    }

    test('resolves `since: "now"` only once, even if conflicts restart the replication', async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      await db.bulkDocs(makeDocs(3));
      const remote = new PouchDB(url);
      const { put } = remote;
      let conflicts = 0;
      // Each conflict also creates a local document, which is newer than "now" and must be pushed.
      remote.put = async (/** @type {object} */ doc) => {
        if (conflicts === CONFLICT_COUNT) return put(doc);
        conflicts += 1;
        await db.post({});
        throw Object.assign(new Error(CONFLICT_BODY.reason), { status: 409 });
      };

      await db.replicate.to(remote, { since: 'now' });

      assert.equal(database.docs.size, CONFLICT_COUNT);
    });

    test('does not store `since` as a checkpoint after cancel()', async (t) => {
      const { database, url } = await setupServer(t, { docs: makeDocs(3) });
      const db = createLocalDb(t, PouchDB);
      const pull = db.replicate.from(url, { since: 'now' });
      database.onRequest = ({ path }) => {
        if (path.includes('_local')) pull.cancel();
      };
      await pull;

      await db.replicate.from(url);

      assert.equal((await db.info()).doc_count, 3);
    });
  });
}
