// Tests how the diffs and writes of a pull are divided into calls of the local adapter.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor } from '../../support/record-events.mjs';
import { assertSameDatabase, takeSnapshot } from '../../support/snapshot.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);

const PHOTO_BYTES = 300_000;
const PHOTOS = Array.from({ length: 16 }, (_, index) => makeFileDoc(`photo-${index}`, PHOTO_BYTES));

/** A device with only a few documents would compare no others. */
const OWN_DOCS = Array.from({ length: 25 }, (_, index) => ({ _id: `own-${index}` }));

/** Half of this buffer holds five photos. */
const maxBufferBytes = 11 * PHOTO_BYTES;

/** Returns a first revision of the document for each digit. */
function toLeaves(doc, digits = '1') {
  return Array.from(digits, (digit) => ({ ...doc, _rev: `1-${digit.repeat(32)}` }));
}

/** Creates a server with the leaves, and a local database whose adapter is slow and observed. */
async function setup(t, PouchDB, leaves, adapter = 'memory') {
  const { couch, url } = await setupServer(t, { roundTripMs: 20 });
  const remote = new builtin(url);
  await remote.bulkDocs(leaves, { new_edits: false });
  PouchDB.adapter('third-party', PouchDB.adapters.memory, false);
  const db = createLocalDb(t, PouchDB, { adapter });
  await db.bulkDocs(OWN_DOCS);
  await db.replicate.to(url, { fastSync: false, checkpoint: false });

  const calls = { writes: [], lookupCount: 0, pendingDocs: 0, peakPendingDocs: 0 };
  const occupy = async (docCount, delayMs) => {
    calls.pendingDocs += docCount;
    calls.peakPendingDocs = Math.max(calls.peakPendingDocs, calls.pendingDocs);
    await sleep(delayMs);
    calls.pendingDocs -= docCount;
  };
  const { _bulkDocs, _getRevisionTree } = db;
  db._bulkDocs = async (request, ...rest) => {
    const ids = request.docs.map(({ _id }) => _id);
    calls.writes.push(ids);
    await occupy(new Set(ids).size, 500);
    _bulkDocs.call(db, request, ...rest);
  };
  db._getRevisionTree = async (...args) => {
    calls.lookupCount += 1;
    await occupy(1, 10);
    _getRevisionTree.apply(db, args);
  };
  const assertSynced = async () => {
    const copy = createLocalDb(t, builtin);
    await copy.replicate.from(url);
    assertSameDatabase(await takeSnapshot(db), await takeSnapshot(copy));
  };
  return { couch, url, remote, db, calls, assertSynced };
}

function assertLeavesTogether(writes) {
  const ids = writes.flatMap((write) => [...new Set(write)]);
  assert.deepEqual(ids, [...new Set(ids)]);
}

for (const [name, { PouchDB, filesLast }] of Object.entries({
  'the planned route': { PouchDB: withWasm, filesLast: false },
  filesLast: { PouchDB: withWasm, filesLast: true },
})) {
  const options = { fastSync: { filesLast, maxBufferBytes } };
  const photos = PHOTOS.flatMap((doc) => toLeaves(doc));

  test(`photos that have arrived share a write, and await no checkpoint (${name})`, async (t) => {
    const { couch, url, db, calls, assertSynced } = await setup(t, PouchDB, photos);
    const before = () => waitFor(t, () => calls.writes.flat().length === photos.length);
    const when = { method: 'PUT', path: /_local/ };
    const checkpoint = couch.faults.add({
      when,
      times: Infinity,
      action: { name: 'held', before },
    });
    const replication = db.replicate.from(url, options);
    await sleep(4_000);

    assert.equal(calls.writes.flat().length, photos.length);
    assert.ok(checkpoint.hits > 0);
    assert.equal(Math.max(...calls.writes.map((ids) => ids.length)), 5);
    await replication;
    await assertSynced();
  });

  test(`a photo waits for its other leaf, but not for a later photo (${name})`, async (t) => {
    const [first, second, conflicted, last] = PHOTOS;
    const winner = { ...makeFileDoc('other', PHOTO_BYTES), _id: conflicted._id };
    const leaves = [first, second, conflicted, last].flatMap((doc) => toLeaves(doc));
    leaves.splice(3, 0, ...toLeaves(winner, '2'));
    const { couch, url, db, calls, assertSynced } = await setup(t, PouchDB, leaves);
    couch.faults.add({ when: { path: /photo-1/ }, action: faults.delay(2_000) });
    couch.faults.add({ when: (entry) => /rev=1-2/.test(entry.url), action: faults.delay(4_000) });

    await db.replicate.from(url, options);

    assert.deepEqual(calls.writes.slice(0, 2), [[first._id], [second._id]]);
    assertLeavesTogether(calls.writes);
    await assertSynced();
  });
}

test('with filesLast, a note passes photos that arrive faster than they are written', async (t) => {
  const photos = PHOTOS.flatMap((doc) => toLeaves(doc));
  const { url, remote, db, calls } = await setup(t, withWasm, photos);
  const fastSync = { filesLast: true, maxBufferBytes };
  const replication = db.replicate.from(url, { live: true, fastSync });
  t.after(() => replication.cancel());
  await waitFor(t, () => calls.writes.length > 0);
  await remote.put({ _id: 'note' });
  await waitFor(t, () => calls.writes.flat().length === photos.length + 1);

  assert.deepEqual(calls.writes[1], ['note']);
});

for (const [route, PouchDB, options] of [
  ['planned', withWasm, { batch_size: 150 }],
  ['plain', withoutWasm, {}],
]) {
  test(`an unknown adapter works on 100 whole documents at a time (${route})`, async (t) => {
    const leaves = makeDocs(400).flatMap((doc, index) => toLeaves(doc, index < 50 ? '123' : '1'));
    const { url, db, calls, assertSynced } = await setup(t, PouchDB, leaves, 'third-party');

    await db.replicate.from(url, options);

    assert.equal(calls.peakPendingDocs, 100);
    assertLeavesTogether(calls.writes);
    await assertSynced();
  });
}

const NOTES = makeDocs(400).flatMap((doc) => toLeaves(doc));

test('an adapter on LevelDB gets whole batches', async (t) => {
  const { url, db, calls } = await setup(t, withWasm, NOTES);

  await db.replicate.from(url, { batch_size: 400 });

  assert.equal(calls.writes.length, 1);
});

test('no further slice is compared after `cancel()`', async (t) => {
  const { url, db, calls } = await setup(t, withWasm, NOTES, 'third-party');
  const replication = db.replicate.from(url);
  await waitWhile(() => calls.lookupCount === 0, 1);

  replication.cancel();
  await sleep(1_000);

  assert.equal(calls.lookupCount, 100);
});
