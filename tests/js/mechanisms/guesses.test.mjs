// Where the plugin saves a request by guessing its result, a wrong guess must cost little more than
// the built-in replicator sends anyway.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  makeDocs,
  makeFileDoc,
  makeReplicatedDoc,
  makeRev,
  setupServer,
} from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);

/** Longer than any delay of a healthy replication. */
const SETTLE_MS = 5_000;

const withText = (docs, text) => docs.map((doc) => ({ ...doc, text }));

/** What the app stores without the plugin, although the server has it. */
const DOWNLOADS = {
  'a few large notes': withText(makeDocs(3), 'x'.repeat(5_000)),
  'a note whose characters take three bytes': withText(makeDocs(1), '語'.repeat(4_000)),
  'a small note with a file': [makeFileDoc('scan', 10_000)],
};

for (const [route, PouchDB] of Object.entries({ planned: withWasm, plain: withoutWasm })) {
  describe(`on the ${route} route, a push`, () => {
    async function setupSyncedDevice(t) {
      const server = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'settings' });
      await db.sync(server.url);
      async function download(docs) {
        server.database.bulkDocs(docs);
        await db.replicate.from(server.url, { fastSync: false });
      }
      return { ...server, db, download };
    }

    for (const [name, docs] of Object.entries(DOWNLOADS)) {
      test(`does not upload ${name} that came from the server`, async (t) => {
        const { db, url, download } = await setupSyncedDevice(t);
        await download(docs);

        const result = await db.replicate.to(url);

        assert.equal(result.docs_written, 0);
      });
    }

    test('compares small batches before the end of the feed', async (t) => {
      const { db, url, download } = await setupSyncedDevice(t);
      await download(makeDocs(20));

      const result = await db.replicate.to(url, { batch_size: 5 });

      assert.ok(result.docs_written <= 5, `${result.docs_written} documents were uploaded`);
    });

    test('compares what the app downloads while it is live', async (t) => {
      const { db, url, download } = await setupSyncedDevice(t);
      const push = db.replicate.to(url, { live: true });
      await sleep(SETTLE_MS);

      await download(withText(makeDocs(10), 'x'.repeat(10_000)));
      await sleep(SETTLE_MS);

      push.cancel();
      assert.equal((await push).docs_written, 0);
    });

    test('notices that another device has filled an empty server', async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      const docs = makeDocs(400).map((doc) => ({ ...doc, _rev: '1-a' }));
      await db.bulkDocs(docs, { new_edits: false });

      const push = db.replicate.to(url, { batch_size: 60, batches_limit: 2 });
      push.once('change', () => database.bulkDocs(docs, { new_edits: false }));

      const { docs_written: writtenCount } = await push;
      assert.ok(writtenCount <= 3 * 60, `${writtenCount} documents were uploaded`);
    });
  });
}

test('a new device only compares the documents that it had', async (t) => {
  const { database, url } = await setupServer(t, { docs: 300 });
  const db = createLocalDb(t, withWasm);
  const shared = makeReplicatedDoc('settings', [makeRev(1, 'a')]);
  database.bulkDocs([shared], { new_edits: false });
  await db.bulkDocs([shared], { new_edits: false });
  const lookups = t.mock.method(db, '_getRevisionTree');

  const result = await db.replicate.from(url);

  assert.equal(result.docs_written, 300);
  assert.ok(lookups.mock.callCount() < 50, `${lookups.mock.callCount()} lookups`);
});
