// Tests which of the revisions that the server lacks are reported by the status, `pendingUploads()`
// and `verify()`.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pendingUploads, verify } from '../../../../dist/index.js';
import { getPouchVariants } from '../../../support/parity.mjs';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { makeReplicatedDoc, setupServer } from '../../../support/fixtures.mjs';
import { waitFor } from '../../../support/record-events.mjs';
import '../../../support/virtual-time.mjs';
import {
  VALIDATION_DOC,
  collectEvents,
  findIdsMissingOnServer,
  reopenLocalDb,
} from '../../../support/replication.mjs';

/** @typedef {import('node:test').TestContext} TestContext */

const { withWasm } = getPouchVariants(9);
const TEST_OPTIONS = { timeout: 60_000 };
const INDEX = {
  _id: '_design/index',
  views: { day: { map: 'function (doc) { emit(doc.day); }' } },
};

/** @param {TestContext} t */
async function setUp(t) {
  const users = { admin: 'secret', member: 'secret' };
  const { couch, database, url } = await setupServer(t, { users, docs: [VALIDATION_DOC] });
  database.setSecurity({ members: { names: ['member'] } });
  const urlOf = (username) => Object.assign(new URL(url), { username, password: 'secret' }).href;
  const db = createLocalDb(t, withWasm);
  return { couch, database, db, url: urlOf('member'), adminUrl: urlOf('admin') };
}

/**
 * Asserts what a live sync and `verify()` report, and `pendingUploads()` after an offline restart.
 *
 * @param {TestContext} t
 * @param {Awaited<ReturnType<typeof setUp>>} fixture
 * @param {string[]} ids
 */
async function assertUnsaved(t, { couch, db, url }, ids) {
  const sync = db.sync(url, { live: true });
  const statuses = collectEvents(sync, 'status');
  await waitFor(t, () => statuses.at(-1)?.state === 'up-to-date');
  const status = statuses.at(-1);
  sync.cancel();
  await sync;
  assert.equal(status.pendingUploads, ids.length);
  for (const repair of [false, true]) {
    assert.deepEqual((await verify(db, url, { repair })).missingOnRemote, ids);
  }
  await couch.goOffline();
  assert.deepEqual(await pendingUploads(reopenLocalDb(withWasm, db), url), ids);
  await couch.goOnline();
}

test('a denied note is unsaved, but a denied index is not', TEST_OPTIONS, async (t) => {
  const fixture = await setUp(t);
  await fixture.db.bulkDocs([INDEX, { _id: 'accepted' }, { _id: 'denied', bad: true }]);

  await assertUnsaved(t, fixture, ['denied']);
});

test('the same holds for denials before the plugin was installed', TEST_OPTIONS, async (t) => {
  const fixture = await setUp(t);
  await fixture.db.bulkDocs([INDEX, { _id: 'accepted' }, { _id: 'denied', bad: true }]);
  await fixture.db.sync(fixture.url, { fastSync: false });

  await assertUnsaved(t, fixture, ['denied']);
});

test(
  'each revision of a design document is unsaved until it is denied',
  TEST_OPTIONS,
  async (t) => {
    const { db, url } = await setUp(t);
    const { rev } = await db.put(INDEX);
    assert.deepEqual((await verify(db, url)).missingOnRemote, [INDEX._id]);
    assert.deepEqual(await pendingUploads(db, url), [INDEX._id]);

    const repaired = await verify(db, new withWasm(url), { repair: true, push: {}, pull: {} });
    assert.deepEqual(repaired.missingOnRemote, []);
    assert.deepEqual(await pendingUploads(db, url), []);
    assert.deepEqual(await pendingUploads(db, url, { doc_ids: [INDEX._id] }), []);

    await db.put({ ...INDEX, _rev: rev });
    assert.deepEqual(await pendingUploads(db, url), [INDEX._id]);
  },
);

test('a design document that fails for another reason is unsaved', TEST_OPTIONS, async (t) => {
  const { couch, db, adminUrl } = await setUp(t);
  await db.put(INDEX);
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action: faults.status(413) });

  await assert.rejects(db.replicate.to(adminUrl));

  assert.deepEqual(await pendingUploads(db, adminUrl), [INDEX._id]);
  assert.deepEqual((await verify(db, adminUrl)).missingOnRemote, [INDEX._id]);
});

test('a denied index costs no requests until a repair sends it', TEST_OPTIONS, async (t) => {
  const { couch, database, db, url, adminUrl } = await setUp(t);
  await db.put(INDEX);
  await db.replicate.to(url);
  const diffCount = couch.countRequests(/_revs_diff/);

  await db.replicate.to(url);
  assert.equal(couch.countRequests(/_revs_diff/), diffCount);

  await verify(db, adminUrl, { repair: true });
  assert.deepEqual(await findIdsMissingOnServer(db, database), []);
});

test('a leaf without a body is not unsaved, but its denied sibling is', TEST_OPTIONS, async (t) => {
  const fixture = await setUp(t);
  const { db, database } = fixture;
  const histories = [
    ['3-c', '2-b', '1-a'],
    ['3-z', '2-y', '1-a'],
  ];
  await db.bulkDocs(
    histories.map((history) => makeReplicatedDoc('note', history)),
    { new_edits: false },
  );
  // PouchDB rejects the deletion, but stores its revision in the tree along with the edit.
  await db.bulkDocs([
    { _id: 'note', _rev: '3-z' },
    { _id: 'note', _rev: '2-b', _deleted: true },
  ]);

  await assertUnsaved(t, fixture, []);
  assert.deepEqual(await findIdsMissingOnServer(db, database), ['note']);

  await db.put({ ...(await db.get('note')), bad: true });
  await assertUnsaved(t, fixture, ['note']);
});
