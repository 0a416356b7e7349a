// Tests that a push compares what an earlier call has pulled, and uploads what the server has lost.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertPending, waitUntilUpToDate } from '../../support/extensions.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const NOTE_COUNT = 210;
const DIFF = { path: /_revs_diff/ };
const CHECKPOINT_READ = { method: 'GET', path: /_local/ };
const CHECKPOINT_WRITE = { method: 'PUT', path: /_local/ };

/**
 * Creates a server whose `restore()` loses one note, and the checkpoints. By default, nothing else
 * reveals that: the note is not among the newest of the feed, and `update_seq` does not go back.
 */
async function setup(t, PouchDB, { isNewest = false, rewindsSeq = false } = {}) {
  const notes = makeDocs(NOTE_COUNT);
  const { couch, database, url } = await setupServer(t, { docs: notes, roundTripMs: 10 });
  const { results } = await new PouchDB(url).changes();
  const lostId = results.at(isNewest ? -1 : 0).id;
  const backup = couch.db('backup');
  backup.bulkDocs(notes.filter(({ _id }) => _id !== lostId));
  if (!rewindsSeq) backup.seqs = structuredClone(database.seqs);
  const restore = () => {
    database.docs.delete(lostId);
    database.localDocs = backup.localDocs;
    database.seqs = backup.seqs;
  };
  const db = createLocalDb(t, PouchDB);
  return {
    couch,
    database,
    backup,
    url,
    db,
    lostId,
    restore,
    restoreAt: (when) => couch.faults.add({ when, action: { name: 'restore', before: restore } }),
    /** Restores the server while it fails the next checkpoint. */
    interruptCheckpoint(onRestore = () => {}) {
      const before = () => {
        restore();
        onRestore();
        return { status: 503, headers: {}, body: '' };
      };
      couch.faults.add({ when: CHECKPOINT_WRITE, action: { name: 'restore', before } });
    },
    listDiffedIds: () =>
      couch.findRequests(/_revs_diff/).flatMap(({ bodyJSON }) => Object.keys(bodyJSON)),
    async assertRepairedByPush(options = {}) {
      const { docs_written } = await db.replicate.to(url, options);
      assert.equal(docs_written, 1);
      assert.ok(database.docs.has(lostId));
      await assertPending(db, url, [], options);
    },
  };
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  describe(variant, { timeout: 60_000 }, () => {
    test('a live sync after a pull compares each pulled note once', async (t) => {
      const { database, url, db, listDiffedIds } = await setup(t, PouchDB);
      await db.replicate.from(url);
      const reopened = new PouchDB(db.name, { adapter: 'memory' });
      await reopened.put({ _id: 'mine' });

      const sync = reopened.sync(new PouchDB(url), { live: true, retry: true });
      await waitUntilUpToDate(sync);
      sync.cancel();
      await sync;

      assert.ok(database.docs.has('mine'));
      assert.equal(listDiffedIds().filter((id) => id !== 'mine').length, NOTE_COUNT);
      await assertPending(db, url, []);
    });

    test('repairs a restore between the pull and the push', async (t) => {
      const { url, db, restore, assertRepairedByPush } = await setup(t, PouchDB);
      await db.replicate.from(url);
      restore();
      await assertRepairedByPush();
    });

    test('uploads a note again that was purged after the pull', async (t) => {
      const { couch, database, url, db, lostId, assertRepairedByPush } = await setup(t, PouchDB);
      await db.replicate.from(url);
      database.docs.delete(lostId);
      const action = faults.mapJson((info) => ({ ...info, purge_seq: 1 }));
      couch.faults.add({ when: { path: /^\/db\/$/ }, times: Infinity, action });
      await assertRepairedByPush();
    });

    test("repairs a restore that interrupts the push's checkpoint", async (t) => {
      const { url, db, interruptCheckpoint, assertRepairedByPush } = await setup(t, PouchDB);
      await db.replicate.from(url);
      interruptCheckpoint();
      // On the plain route, a failed request ends the attempt, as with the built-in replicator.
      await assertRepairedByPush({ retry: PouchDB === withoutWasm });
    });

    test('repairs a restore whose later writes a second pull has downloaded', async (t) => {
      const { database, url, db, ...scene } = await setup(t, PouchDB, { isNewest: true });
      scene.restoreAt(CHECKPOINT_WRITE);
      await db.replicate.from(url);
      database.bulkDocs(makeDocs(400, 5_000));
      await db.replicate.from(url);
      await scene.assertRepairedByPush();
    });

    for (const options of [{}, { checkpoint: 'source' }]) {
      test(`repairs a loss that leaves no other sign, with ${JSON.stringify(options)}`, async (t) => {
        const { database, url, db, lostId, assertRepairedByPush } = await setup(t, PouchDB);
        await db.replicate.from(url);
        database.docs.delete(lostId);
        await assertRepairedByPush(options);
      });
    }

    test('repairs such a loss later, if a push is cancelled during its diff', async (t) => {
      const { couch, database, url, db, lostId, assertRepairedByPush } = await setup(t, PouchDB);
      await db.replicate.from(url);
      database.docs.delete(lostId);
      const push = db.replicate.to(url);
      couch.faults.add({ when: DIFF, action: { name: 'cancel', before: () => push.cancel() } });
      assert.equal((await push).status, 'cancelled');
      await assertRepairedByPush();
    });

    test('compares the notes of a filtered pull despite a limit on bodies', async (t) => {
      const { couch, url, db } = await setup(t, PouchDB);
      await db.replicate.from(url, { selector: { _id: { $gt: 'note-00000' } } });
      const when = ({ bodyJSON }) => Object.keys(bodyJSON ?? {}).length > 100;
      couch.faults.add({ when, times: Infinity, action: faults.status(413) });
      assert.equal((await db.replicate.to(url)).status, 'complete');
    });

    for (const hasFailure of [false, true]) {
      test(`compares at most batch_size notes at once, after a failure: ${hasFailure}`, async (t) => {
        const { couch, url } = await setupServer(t, { docs: 90, roundTripMs: 10 });
        const db = createLocalDb(t, PouchDB);
        const when = ({ bodyJSON }) => Object.keys(bodyJSON ?? {}).length > 25;
        const limit = couch.faults.add({ when, times: Infinity, action: faults.status(413) });
        const options = { batch_size: 25, live: true, retry: true };
        if (hasFailure) {
          await db.replicate.from(url);
          couch.faults.add({ when: DIFF, action: faults.status(503) });
        }

        const sync = db.sync(url, options);
        await waitUntilUpToDate(sync);
        sync.cancel();
        await sync;

        assert.equal(limit.hits, 0);
      });
    }

    test('reads no feed after a filtered pull, but compares its notes', async (t) => {
      const { couch, url, db, listDiffedIds } = await setup(t, PouchDB);
      await db.replicate.from(url, { selector: { _id: { $gt: 'note-00000' } } });
      const feedCount = couch.countRequests(/_changes/);
      await db.replicate.to(url);
      assert.equal(couch.countRequests(/_changes/), feedCount);
      assert.equal(listDiffedIds().length, NOTE_COUNT - 1);
    });

    for (const sign of ['rewindsSeq', 'isNewest']) {
      test(`repairs a restore just before the pull's checkpoint: ${sign}`, async (t) => {
        const scene = await setup(t, PouchDB, { [sign]: true });
        scene.restoreAt(CHECKPOINT_WRITE);
        await scene.db.replicate.from(scene.url);
        await scene.assertRepairedByPush();
      });
    }
  });
}

describe('a restore that loses one pulled note is repaired', { timeout: 60_000 }, () => {
  test('before an edit is uploaded, which may depend on the note', async (t) => {
    const { couch, url, db, restore } = await setup(t, withWasm);
    await db.replicate.from(url);
    await db.put({ _id: 'mine' });
    restore();

    await db.replicate.to(url);

    const uploads = couch.findRequests(/_bulk_docs/).flatMap(({ bodyJSON }) => bodyJSON.docs);
    assert.deepEqual(
      uploads.map(({ _id }) => _id === 'mine'),
      [false, true],
    );
  });

  for (const hasPushed of [false, true]) {
    for (const checkpoint of [undefined, false, 'source', 'target']) {
      test(`before a sync uploads an edit, with ${JSON.stringify({ hasPushed, checkpoint })}`, async (t) => {
        const { couch, database, backup, url, db, lostId, restore } = await setup(t, withWasm);
        if (hasPushed) {
          await db.put({ _id: 'earlier' });
          await db.replicate.to(url);
          backup.localDocs = structuredClone(database.localDocs);
        }
        await db.replicate.from(url, { checkpoint });
        await db.put({ _id: 'mine' });
        restore();
        couch.clearLog();

        await db.sync(url);

        const uploads = couch.findRequests(/_bulk_docs/).flatMap(({ bodyJSON }) => bodyJSON.docs);
        const ids = new Set(uploads.map(({ _id }) => _id));
        assert.deepEqual([...ids], [lostId, 'mine']);
      });
    }
  }

  test("if the backup has the push's checkpoint, and an earlier one of the pull", async (t) => {
    const { couch, database, backup, url, db, restore, ...scene } = await setup(t, withWasm);
    await db.replicate.to(url);
    const before = () => {
      backup.localDocs = structuredClone(database.localDocs);
    };
    couch.faults.add({ when: CHECKPOINT_WRITE, after: 1, action: { name: 'back up', before } });
    await db.replicate.from(url, { batch_size: 1, batches_limit: 1 });
    assert.equal(backup.localDocs.size, 2);
    restore();
    await scene.assertRepairedByPush();
  });

  for (const options of [{}, { since: 'now' }, { fastSync: false }]) {
    test(`if a pull with ${JSON.stringify(options)} has rewritten the checkpoint`, async (t) => {
      const { url, db, restore, assertRepairedByPush } = await setup(t, withWasm);
      await db.replicate.from(url);
      restore();
      await db.replicate.from(url, options);
      await assertRepairedByPush();
    });
  }

  for (const checkpoint of [false, 'source', 'target']) {
    test(`with checkpoint: ${checkpoint}`, async (t) => {
      const { url, db, restore, assertRepairedByPush } = await setup(t, withWasm);
      await db.replicate.from(url, { checkpoint });
      restore();
      await assertRepairedByPush({ checkpoint });
    });
  }

  for (const status of [403, 503]) {
    test(`if the pull's checkpoint has got status ${status}`, async (t) => {
      const { couch, url, db, restoreAt, assertRepairedByPush } = await setup(t, withWasm);
      couch.faults.add({ when: CHECKPOINT_WRITE, action: faults.status(status) });
      restoreAt(() => couch.countRequests(/^PUT .*_local/) > 0);
      await db.replicate.from(url);
      await assertRepairedByPush();
    });
  }

  test("if a cache still has the pull's checkpoint", async (t) => {
    const { couch, database, url, db, ...scene } = await setup(t, withWasm, { isNewest: true });
    await db.replicate.from(url);
    const [{ body }] = database.localDocs.values();
    const [write] = couch.findRequests(/^PUT .*_local/);
    const when = (request) => request.url.startsWith(write.url);
    couch.faults.add({ when, times: Infinity, action: faults.status(200, body) });
    scene.restore();
    await scene.assertRepairedByPush();
  });

  for (const shardCount of [2, 3, 8]) {
    test(`if it was the newest in the first of ${shardCount} shards`, async (t) => {
      const { couch, database, url } = await setupServer(t, { q: shardCount, roundTripMs: 10 });
      const db = createLocalDb(t, withWasm);
      const notes = makeDocs(1_000);
      database.bulkDocs(notes);
      database.feedOrder = [];
      const lost = notes.findLast(({ _id }) => database.shardOf(_id) === 0);
      // This is a restore just before the pull's checkpoint. New writes hide it in `update_seq`.
      const before = () => void database.docs.delete(lost._id);
      couch.faults.add({ when: CHECKPOINT_WRITE, action: { name: 'restore', before } });
      await db.replicate.from(url);
      assert.ok(!database.docs.has(lost._id));

      await db.replicate.to(url);

      assert.ok(database.docs.has(lost._id));
    });
  }

  test('by the next push, if one is cancelled while it writes its checkpoint', async (t) => {
    const { couch, url, db, restore, assertRepairedByPush } = await setup(t, withWasm);
    await db.replicate.from(url);
    const push = db.replicate.to(url);
    const before = () => {
      restore();
      push.cancel();
    };
    couch.faults.add({ when: CHECKPOINT_WRITE, action: { name: 'restore', before } });
    await push;
    await assertRepairedByPush();
  });

  test('by the next push, if one is cancelled while its checkpoint fails', async (t) => {
    const { url, db, interruptCheckpoint, assertRepairedByPush } = await setup(t, withWasm);
    await db.replicate.from(url);
    const push = db.replicate.to(url);
    interruptCheckpoint(() => push.cancel());
    await push;
    await assertRepairedByPush();
  });
});

describe('a push after a pull', { timeout: 60_000 }, () => {
  test('uploads an edit before it compares the pulled notes', async (t) => {
    const { couch, database, url, db } = await setup(t, withWasm);
    await db.replicate.from(url);
    await db.put({ _id: 'mine' });
    await db.replicate.to(url);
    const requests = couch.findRequests(/_revs_diff|_bulk_docs/);
    const uploadIndex = requests.findIndex(({ path }) => path.endsWith('_bulk_docs'));
    const earlierIds = requests
      .slice(0, uploadIndex)
      .flatMap(({ bodyJSON }) => Object.keys(bodyJSON));
    assert.ok(database.docs.has('mine'));
    // A page of the feed with only a few pulled notes is compared as a whole.
    assert.ok(earlierIds.length <= (NOTE_COUNT % 100) + 1);
  });

  test('uploads a local leaf that conflicts with a pulled one', async (t) => {
    const { database, url, db } = await setup(t, withWasm);
    await db.put({ _id: 'note-00000', text: 'mine' });
    await db.replicate.from(url);
    await db.replicate.to(url);
    assert.equal(database.leaves('note-00000').length, 2);
  });

  test('compares everything if its checkpoint is only on the server', async (t) => {
    const { url, db, listDiffedIds } = await setup(t, withWasm);
    await db.replicate.from(url);
    await db.replicate.to(url, { checkpoint: 'target' });
    assert.equal(new Set(listDiffedIds()).size, NOTE_COUNT);
  });

  test("shows every note to the app's own revsDiff", async (t) => {
    const { url, db, listDiffedIds } = await setup(t, withWasm);
    await db.replicate.from(url);
    const remote = new withWasm(url);
    const revsDiff = remote.revsDiff.bind(remote);
    remote.revsDiff = (request) => revsDiff(request);
    await db.replicate.to(remote);
    assert.equal(new Set(listDiffedIds()).size, NOTE_COUNT);
  });

  test('uploads everything if the URL now leads to another database', async (t) => {
    const { couch, url, db } = await setup(t, withWasm);
    await db.replicate.from(url);
    couch.db('other').bulkDocs(makeDocs(NOTE_COUNT, NOTE_COUNT));
    const fetch = (resource, init) => withWasm.fetch(resource.replace('/db/', '/other/'), init);
    const { docs_written } = await db.replicate.to(new withWasm(url, { fetch }));
    assert.equal(docs_written, NOTE_COUNT);
  });

  test('sends nothing about a local database that was destroyed', async (t) => {
    const { couch, url, db } = await setup(t, withWasm);
    await db.replicate.from(url);
    await db.destroy();
    const recreated = new withWasm(db.name, { adapter: 'memory' });
    t.after(() => recreated.destroy());
    const action = { name: 'count' };
    const reads = couch.faults.add({ when: CHECKPOINT_READ, times: Infinity, action });
    await recreated.replicate.to(url);
    assert.equal(reads.hits, 1);
  });
});
