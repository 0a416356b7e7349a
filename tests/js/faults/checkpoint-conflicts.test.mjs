// A checkpoint write that keeps conflicting, or is cancelled, must not make a replication start at the wrong position.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const conflict = { error: 'conflict', reason: 'Document update conflict.' };

for (const [mode, PouchDB] of Object.entries({ withWasm, withoutWasm }))
  describe(mode, { timeout: 60_000 }, () => {
    test('the source checkpoint advances only if the target checkpoint was written', async (t) => {
      const { database, url } = await setupServer(t, { docs: makeDocs(3) });
      const sourceSeqs = () =>
        [...database.localDocs.values()].map(({ body }) => /** @type {any} */ (body).last_seq);
      const db = createLocalDb(t, PouchDB);
      const first = await db.replicate.from(url);
      database.put({ _id: 'later' });

      const put = t.mock.method(db, 'put', () => Promise.reject({ ...conflict, status: 409 }));
      const second = await db.replicate.from(url);
      assert.equal(second.docs_written, 1);
      assert.deepEqual(sourceSeqs(), [first.last_seq]);

      put.mock.restore();
      await db.replicate.from(url);
      assert.deepEqual(sourceSeqs(), [second.last_seq]);
    });

    test('`since` overrides the stored checkpoint despite repeated conflicts', async (t) => {
      const { couch, database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      await db.bulkDocs(makeDocs(3));
      await db.replicate.to(url, { since: 2 });
      assert.equal(database.docs.size, 1);

      couch.faults.add({
        when: { method: 'PUT', path: /_local/ },
        times: 7,
        action: faults.status(409, conflict),
      });
      await db.replicate.to(url, { since: 1 });
      assert.equal(database.docs.size, 2);
    });

    for (const checkpoint of [undefined, 'source']) {
      test(`\`since\` is applied despite repeated conflicts on the source, checkpoint: ${checkpoint}`, async (t) => {
        const { couch, database, url } = await setupServer(t, { docs: makeDocs(3) });
        const db = createLocalDb(t, PouchDB);
        const { update_seq: since } = await new PouchDB(url).info();
        database.put({ _id: 'later' });
        await db.replicate.from(url, { since: 'now', checkpoint });

        couch.faults.add({
          when: { method: 'PUT', path: /_local/ },
          times: 7,
          action: faults.status(409, conflict),
        });
        await db.replicate.from(url, { since, checkpoint });
        assert.equal((await db.info()).doc_count, 1);
      });
    }

    test('`since: "now"` keeps its position across a restart', async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      await db.bulkDocs(makeDocs(3));
      const remote = new PouchDB(url);
      const { put } = remote;
      let conflicts = 0;
      remote.put = async (/** @type {object} */ doc) => {
        if (conflicts === 7) return put(doc);
        conflicts += 1;
        await db.post({});
        throw Object.assign(new Error(conflict.reason), { status: 409 });
      };
      await db.replicate.to(remote, { since: 'now' });
      assert.equal(database.docs.size, 7);
    });

    test('`since` is not stored after cancel()', async (t) => {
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
