// Tests in which order documents arrive, and what the app is told on the way.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import transformPouch from 'transform-pouch';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeLongDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants, testParity } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor } from '../../support/record-events.mjs';
import { collectEvents } from '../../support/replication.mjs';
import { makeSizedAttachment } from '../../support/suites/push-attachments.mjs';
import { nextEvent } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const UPLOAD = /_bulk_docs/;
const LIVE = { live: true, retry: true };

const hasStubs = ({ bodyJSON }) => JSON.stringify(bodyJSON ?? {}).includes('"stub":true');

function makePhoto(id, byteCount = 300_000) {
  const photo = { ...makeSizedAttachment(byteCount, 1), content_type: 'image/jpeg' };
  return { _id: id, _attachments: { photo } };
}

function idsOfUpload({ bodyJSON }) {
  return bodyJSON.docs.map(({ _id }) => _id);
}

async function readFeedIds(db) {
  const { results } = await db.changes({ batch_size: 5_000 });
  return results.map(({ id }) => id);
}

for (const [description, fault] of Object.entries({
  'a healthy server': undefined,
  'a server that lacks the data of a stub': { when: hasStubs, action: faults.status(412) },
  'a gateway that rejects stubs': { when: hasStubs, times: Infinity, action: faults.html(400) },
  'a server that fails twice': { when: { path: UPLOAD }, times: 2, action: faults.status(502) },
})) {
  test(`notes, photos and stubs reach ${description} in feed order`, async (t) => {
    const { couch, url } = await setupServer(t, { roundTripMs: 50 });
    const db = createLocalDb(t, withWasm);
    await db.put(makePhoto('edited'));
    await db.replicate.to(url);
    await db.bulkDocs(makeLongDocs(700));
    await db.put({ _id: '_design/index' });
    await db.put({ _id: 'album' });
    await db.put(makePhoto('new'));
    await db.put({ _id: 'folder' });
    await db.put({ ...(await db.get('edited')), folder: 'folder' });
    await db.bulkDocs(makeDocs(5, 700));
    couch.clearLog();
    if (fault) couch.faults.add(fault);

    await db.replicate.to(url);

    const accepted = couch.log.filter((entry) => UPLOAD.test(entry.url) && entry.status === 201);
    assert.deepEqual(accepted.flatMap(idsOfUpload), await readFeedIds(db));
    assert.equal(couch.peakConcurrency(UPLOAD), 1);
    assert.ok(couch.log.some(hasStubs));
  });
}

for (const isWrapped of [false, true]) {
  const target = isWrapped ? 'a transformed database' : 'a server';
  test(`a push to ${target} emits \`change\` for each confirmed request`, async (t) => {
    const { couch, database, url } = await setupServer(t, { roundTripMs: 50 });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeLongDocs(1_000));
    const remote = new withWasm(url);
    if (isWrapped) transformPouch.transform.call(remote, { incoming: (doc) => ({ ...doc }) });
    const events = [];

    const push = db.replicate.to(remote);
    await push.on('change', (info) => events.push({ ...info, storedCount: database.docs.size }));

    const reportedIds = events.flatMap(({ docs }) => docs.map(({ _id }) => _id));
    assert.deepEqual(reportedIds, await readFeedIds(db));
    assert.ok(events.length > 1);
    assert.equal(events.length, couch.countRequests(UPLOAD));
    for (const { docs_written, last_seq, storedCount } of events) {
      assert.equal(docs_written, storedCount);
      assert.ok(last_seq <= storedCount, '`last_seq` only covers confirmed changes');
    }
    assert.equal(events.at(-1).last_seq, 1_000);
  });
}

testParity(
  'the `change` events of a push have binary attachments of any size',
  async ({ db, url }) => {
    await db.bulkDocs([makePhoto('small', 1_000), makePhoto('large')]);
    const docs = [];
    await db.replicate.to(url).on('change', (info) => docs.push(...info.docs));
    const photos = docs.map(({ _id, _attachments: { photo } }) => [
      _id,
      { ...photo, data: photo.data.constructor.name },
    ]);
    return Object.fromEntries(photos);
  },
  { check: ({ small }) => assert.equal(small.data, 'Buffer') },
);

for (const way of ['to', 'from']) {
  test(`notes do not wait for later photos ${way} a server`, async (t) => {
    const { couch, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const remote = new withWasm(url);
    const source = way === 'to' ? db : remote;
    await source.bulkDocs([...makeDocs(29), makePhoto('thumbnail', 1_000)]);
    await source.bulkDocs(makeDocs(6).map(({ _id }) => makePhoto(`scan-${_id}`)));
    couch.faults.add({ when: { path: /scan-/ }, times: Infinity, action: faults.hang() });

    const replication = db.replicate[way](url);
    const [{ docs }] = await nextEvent(replication, 'change');
    const hasWaited = couch.log.some(({ fault, end }) => fault && end !== null);
    replication.cancel();
    await replication;

    assert.equal(docs.length, 30);
    assert.ok(!hasWaited, 'no request for a photo has ended');
  });
}

test('a document is not passed after a single error row', async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'parent' });
  await db.put({ _id: 'child' });
  const action = faults.status(201, [{ id: 'parent', error: 'timeout' }]);
  couch.faults.add({ when: { path: UPLOAD }, action });

  await assert.rejects(db.replicate.to(url, { batch_size: 1 }), { id: 'parent' });
  assert.equal(database.docs.size, 0);
  await db.replicate.to(url, { batch_size: 1 });

  assert.deepEqual(await readFeedIds(new withWasm(url)), ['parent', 'child']);
});

test('a failed revision is retried although the push is never idle', async (t) => {
  const { couch, database, url } = await setupServer(t, { roundTripMs: 300 });
  const db = createLocalDb(t, withWasm);
  const when = faults.requestContains('unlucky');
  const fault = couch.faults.add({ when, times: Infinity, action: faults.status(500) });
  const push = db.replicate.to(url, LIVE);
  await nextEvent(push, 'paused');
  await db.put({ _id: 'unlucky' });

  for (const entry of makeDocs(300)) {
    await db.put(entry);
    await sleep(100);
    if (fault.hits >= 10) fault.remove();
    if (database.docs.has('unlucky')) break;
  }
  push.cancel();
  await push;

  assert.ok(database.docs.has('unlucky'));
});

testParity(
  'a child is not denied while its parent keeps failing',
  async ({ t, couch, database, url, db }) => {
    await db.put({ _id: 'parent' });
    await db.put({ _id: 'child' });
    const uploads = (entry, id) => UPLOAD.test(entry.url) && faults.requestContains(id)(entry);
    const failure = couch.faults.add({
      when: (entry) => uploads(entry, 'parent'),
      times: Infinity,
      action: faults.status(500),
    });
    couch.faults.add({
      when: (entry) => uploads(entry, 'child') && !uploads(entry, 'parent'),
      times: Infinity,
      action: faults.status(201, [{ id: 'child', error: 'forbidden', reason: 'no parent' }]),
    });
    const push = db.replicate.to(url, LIVE);
    t.after(() => push.cancel());
    const denials = collectEvents(push, 'denied');

    await sleep(30_000);
    couch.faults.clear();
    await waitFor(t, () => database.docs.has('child'));

    return { hasFailed: failure.hits > 0, denials };
  },
  { check: (result) => assert.deepEqual(result, { hasFailed: true, denials: [] }) },
);

for (const [description, isDenied] of Object.entries({
  'arrive although a rename has moved their album behind them': (hasAlbum) => !hasAlbum,
  'that are denied with or without their album are reported once': () => true,
})) {
  testParity(`photos ${description}`, async ({ couch, database, url, db }) => {
    const { rev } = await db.put({ _id: 'album' });
    for (const id of ['photo-1', 'photo-2', 'photo-3']) await db.put(makePhoto(id, 200_000));
    await db.put({ _id: 'album', _rev: rev, title: 'renamed' });
    const before = (entry) => {
      const ids = idsOfUpload(entry);
      if (!isDenied(database.docs.has('album') || ids.includes('album'))) return undefined;
      const body = ids.filter((id) => id !== 'album').map((id) => ({ id, error: 'forbidden' }));
      return { status: 201, headers: {}, body };
    };
    couch.faults.add({
      when: { path: UPLOAD },
      times: Infinity,
      action: { name: 'gateway', before },
    });

    const { errors } = await db.replicate.to(url, { fastSync: { maxBufferBytes: 1_000_000 } });

    return { storedCount: database.docs.size, deniedIds: errors.map(({ id }) => id).sort() };
  });
}

testParity('a comment arrives although its photo has to be sent again', async (context) => {
  const { couch, database, url, db } = context;
  const { rev } = await db.put({ _id: 'album' });
  for (const id of ['photo-1', 'photo-2', 'photo-3'])
    await db.put({ ...makePhoto(id, 200_000), parent: 'album' });
  await db.put({ _id: 'album', _rev: rev, title: 'renamed' });
  await db.bulkDocs(makeDocs(120));
  await db.put({ _id: 'comment', parent: 'photo-1' });
  const before = (entry) => {
    const ids = idsOfUpload(entry);
    const isOrphan = ({ parent }) => parent && !ids.includes(parent) && !database.docs.has(parent);
    const { docs } = entry.bodyJSON;
    database.bulkDocs(
      docs.filter((doc) => !isOrphan(doc)),
      { new_edits: false },
    );
    const body = docs.filter(isOrphan).map(({ _id }) => ({ id: _id, error: 'forbidden' }));
    return { status: 201, headers: {}, body };
  };
  couch.faults.add({
    when: { path: UPLOAD },
    times: Infinity,
    action: { name: 'gateway', before },
  });

  await db.replicate.to(url);

  return { hasComment: database.docs.has('comment') };
});
