// Tests `verify()`, which compares all leaves of two databases regardless of their checkpoints.

import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { pendingUploads, verify } from '../../../dist/index.js';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';
import { VALIDATION_DOC } from '../../support/replication.mjs';

// `support/pouchdb.mjs` configures the CommonJS build with invalid WebAssembly bytes, so that build
// always uses the JavaScript fallback.
const { verify: verifyWithoutWasm } = createRequire(import.meta.url)('../../../dist/index.cjs');
const { builtin, withWasm } = getPouchVariants(9);

const VERIFY_VARIANTS = { withWasm: verify, withoutWasm: verifyWithoutWasm };
const TEST_OPTIONS = { timeout: 180_000 };
const NOTHING_MISSING = {
  missingOnLocal: [],
  missingOnRemote: [],
  possiblyPurged: [],
  differentAttachments: [],
};

/** With a remote database, these options repair even if the plugin has seen no sync. */
const UNFILTERED_REPAIR = { repair: true, push: {}, pull: {} };

for (const [variant, runVerify] of Object.entries(VERIFY_VARIANTS)) {
  test(
    `verify() finds and repairs what a sync has skipped (${variant})`,
    TEST_OPTIONS,
    async (t) => {
      const attachments = { photo: { content_type: 'image/png', data: 'AAEC' } };
      const { couch, database, url } = await setupServer(t, {
        docs: [
          { _id: 'server-doc', _attachments: attachments },
          { _id: 'constructor', _deleted: true },
        ],
      });
      const db = createLocalDb(t, builtin);
      const [serverLeaf, sharedLeaf, localLeaf] = ['a', 'b', 'c'].map((seed) =>
        makeReplicatedDoc('conflict', [makeRev(1, seed)]),
      );
      database.bulkDocs([serverLeaf, sharedLeaf], { new_edits: false });
      await db.bulkDocs([sharedLeaf, localLeaf], { new_edits: false });
      await db.put({ _id: 'local-doc', _attachments: attachments });
      await db.sync(url, { since: 'now' });
      couch.clearLog();

      assert.deepEqual(await runVerify(db, url), {
        ...NOTHING_MISSING,
        missingOnLocal: ['conflict', 'constructor', 'server-doc'],
        missingOnRemote: ['conflict', 'local-doc'],
      });
      assert.equal(couch.countRequests(/_bulk_get|_bulk_docs|_local/), 0);
      assert.deepEqual((await pendingUploads(db, url)).sort(), ['conflict', 'local-doc']);

      assert.deepEqual(await runVerify(db, new builtin(url), UNFILTERED_REPAIR), NOTHING_MISSING);
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
      assert.deepEqual(await pendingUploads(db, url), []);
    },
  );

  test(
    `verify() returns the documents that it cannot repair (${variant})`,
    TEST_OPTIONS,
    async (t) => {
      const { database, url } = await setupServer(t, { docs: 3 });
      const validation = database.put(VALIDATION_DOC);
      database.isShardBusy = (id) => id === 'note-00001';
      const db = createLocalDb(t, withWasm);
      await db.bulkDocs([{ _id: 'rejected', bad: true }, { _id: 'accepted' }]);

      assert.deepEqual(await runVerify(db, new withWasm(url), UNFILTERED_REPAIR), {
        ...NOTHING_MISSING,
        // The unreadable document holds up the later ones, and the denied one does not.
        missingOnLocal: [VALIDATION_DOC._id, 'note-00001', 'note-00002'],
        missingOnRemote: ['rejected'],
      });

      // The repair succeeds once both causes are removed.
      database.isShardBusy = null;
      database.put({ _id: validation.id, _rev: validation.rev, _deleted: true });
      assert.deepEqual(await runVerify(db, new withWasm(url), UNFILTERED_REPAIR), NOTHING_MISSING);
    },
  );
}

test(
  'verify() accepts one filter for both directions, or one for each',
  TEST_OPTIONS,
  async (t) => {
    const { url } = await setupServer(t, { docs: [{ _id: 'a', shared: true }, { _id: 'b' }] });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs([{ _id: 'c', shared: true }, { _id: 'd' }]);

    const selector = { shared: true };
    assert.deepEqual(await verify(db, url, { selector }), {
      ...NOTHING_MISSING,
      missingOnLocal: ['a'],
      missingOnRemote: ['c'],
    });

    const perDirectionFilters = {
      pull: { doc_ids: ['b'] },
      push: { filter: (doc) => !doc.shared },
    };
    assert.deepEqual(await verify(db, url, perDirectionFilters), {
      ...NOTHING_MISSING,
      missingOnLocal: ['b'],
      missingOnRemote: ['d'],
    });
    assert.deepEqual(await pendingUploads(db, url, { selector }), ['c']);
  },
);

test('verify() marks a document that the server has lost as pending', TEST_OPTIONS, async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(3));
  await db.sync(url);
  // The checkpoints stay intact, so they do not reveal this loss.
  database.docs.delete('note-00001');

  const { missingOnRemote } = await verify(db, url);

  assert.deepEqual(missingOnRemote, ['note-00001']);
  assert.deepEqual(await pendingUploads(db, url), ['note-00001']);
});

test('verify() does not report a compacted ancestor as missing', TEST_OPTIONS, async (t) => {
  const { url } = await setupServer(t, { docs: [{ _id: 'note' }] });
  const db = createLocalDb(t, withWasm, { auto_compaction: true });
  await db.sync(url);
  await db.put(await db.get('note'));

  assert.deepEqual(await verify(db, url), {
    ...NOTHING_MISSING,
    missingOnLocal: [],
    missingOnRemote: ['note'],
  });
});

test('verify() rejects if its signal is aborted', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'note' });
  const fault = couch.faults.add({
    when: { path: /_revs_diff/ },
    times: Infinity,
    action: faults.hang(),
  });
  const controller = new AbortController();
  const verification = verify(db, url, { signal: controller.signal });
  await waitFor(t, () => fault.hits > 0);

  controller.abort();

  await assert.rejects(verification, { name: 'AbortError' });
  await assert.rejects(verify(db, url, { signal: controller.signal }), { name: 'AbortError' });
});

test(
  'verify() rejects for invalid arguments, a missing database or an unreachable server',
  TEST_OPTIONS,
  async (t) => {
    const { couch, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);

    await assert.rejects(verify(new withWasm(url), db), TypeError);
    await assert.rejects(verify(db, 'notes'), TypeError);
    // @ts-expect-error PouchDB opens a URL with these options, so this one makes it local.
    await assert.rejects(verify(db, url, { adapter: 'memory' }), TypeError);
    // @ts-expect-error The type is wrong on purpose.
    await assert.rejects(verify(db, url, { repair: 'yes' }), TypeError);

    await assert.rejects(verify(db, `${url}-typo`), { status: 404 });
    assert.ok(!couch.databases.has('db-typo'));

    await couch.stop();
    await assert.rejects(verify(db, url), { code: 'fast_sync_network' });
  },
);

test(
  'the repair of a logout gives up at the feed if the server is down',
  TEST_OPTIONS,
  async (t) => {
    const { couch, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const sync = db.sync(url);
    await sync;
    await db.put({ _id: 'note' });
    couch.faults.add({
      when: { path: /./ },
      times: Infinity,
      action: faults.resetBeforeHandling(),
    });
    couch.clearLog();

    await assert.rejects(sync.fastSync.verify({ repair: true, pull: { doc_ids: [] } }));

    assert.equal(couch.countRequests(/_revs_diff/), 0);
  },
);

test('verify() updates the status of a live sync with another filter', TEST_OPTIONS, async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs([{ _id: 'note', shared: true }, { _id: 'private' }]);
  const selector = { shared: true };
  const sync = db.sync(url, { live: true, selector });
  const { fastSync } = sync;
  await waitFor(t, () => fastSync.status.state === 'up-to-date');

  database.docs.delete('note');
  await verify(db, url);
  await waitFor(t, () => fastSync.status.pendingUploads === 1);

  await verify(db, url, { selector, repair: true });
  await waitFor(t, () => fastSync.status.pendingUploads === 0);
  sync.cancel();
});

test(
  'verify() finishes even if every read of the feed is followed by an edit',
  TEST_OPTIONS,
  async (t) => {
    const { url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.put({ _id: 'finished' });
    let lastEdit = db.put({ _id: 'draft' });
    await lastEdit;
    const originalChanges = db.changes.bind(db);
    db.changes = async (options) => {
      const page = await originalChanges(options);
      lastEdit = lastEdit.then(({ rev }) => db.put({ _id: 'draft', _rev: rev }));
      await lastEdit;
      return page;
    };

    const { missingOnRemote } = await verify(db, new withWasm(url), {
      ...UNFILTERED_REPAIR,
      signal: t.signal,
    });

    assert.deepEqual(missingOnRemote, ['draft']);
  },
);

test(
  'verify() finds a missing revision that _revs_diff returns in lowercase',
  TEST_OPTIONS,
  async (t) => {
    const { couch, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs([{ _id: 'note', _rev: `1-${'A'.repeat(32)}` }], { new_edits: false });
    couch.faults.add({
      when: { path: /_revs_diff/ },
      times: Infinity,
      action: faults.mapJson((diff) => JSON.parse(JSON.stringify(diff).toLowerCase())),
    });

    const { missingOnRemote } = await verify(db, url);

    assert.deepEqual(missingOnRemote, ['note']);
  },
);
