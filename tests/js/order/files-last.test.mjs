// Tests the `filesLast` option, with which other documents pass revisions that have large files.
// With or without it, a delay may only make a document old or absent.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import { assertSameDatabase, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';
import { collectEvents, startReplication, VALIDATION_DOC } from '../../support/replication.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);

const FILE_BYTES = 300_000;
const LIVE = { live: true, retry: true };
const FILES = ['file-a', 'file-b'].map((id) => makeFileDoc(id, FILE_BYTES));
const NOTEBOOK = [...FILES, ...makeDocs(30)];

/** Matches the downloads and uploads of the documents whose IDs start with `file`. */
function isFileRequest({ path, bytesIn, bodyJSON }) {
  return /\/file-/.test(path) || (bytesIn > FILE_BYTES && /^file/.test(bodyJSON?.docs?.[0]?._id));
}

function sleep(delayMs) {
  return new Promise((resolve) => {
    setTimeout(resolve, delayMs);
  });
}

function has(db, id) {
  return db.get(id).then(Boolean, () => false);
}

/** Returns a list to which the ID of each document is added when the feed shows it as deleted. */
function watchDeletions(t, db) {
  const ids = [];
  const feed = db.changes({ live: true }).on('change', ({ id, deleted }) => {
    if (deleted) ids.push(id);
  });
  t.after(() => feed.cancel());
  return ids;
}

/** Returns a leaf of `file-a`. Each digit of `branch` stands for a revision, oldest first. */
function makeLeaf(branch, fields = {}) {
  const ids = [...branch].reverse().map((digit) => digit.repeat(32));
  const _revisions = { start: ids.length, ids };
  return { ...fields, _id: 'file-a', _rev: `${ids.length}-${ids[0]}`, _revisions, branch };
}

function addLeaves(db, ...leaves) {
  return db.bulkDocs(leaves, { new_edits: false });
}

/** Returns a set to which the branch of each winner of `file-a` is added. */
function watchWinners(t, db) {
  const branches = new Set();
  const feed = db.changes({ live: true, include_docs: true }).on('change', ({ id, doc }) => {
    if (id === 'file-a') branches.add(doc.branch);
  });
  t.after(() => feed.cancel());
  return branches;
}

async function rename(db, id, newId) {
  await db.put(makeFileDoc(newId, FILE_BYTES));
  await db.remove(await db.get(id));
}

async function edit(db, id, fields) {
  await db.put({ ...(await db.get(id)), ...fields });
}

/**
 * @param {import('node:test').TestContext} t
 * @param {any} direction `push` or `pull`.
 * @param {object[]} docs The documents of the source.
 * @param {{ PouchDB?: any, auto_compaction?: boolean }} [options]
 */
async function setup(t, direction, docs, { PouchDB = withWasm, ...dbOptions } = {}) {
  const { couch, database, url } = await setupServer(t, { roundTripMs: 20 });
  const db = createLocalDb(t, PouchDB, dbOptions);
  const remote = new builtin(url);
  const [source, target] = direction === 'push' ? [db, remote] : [remote, db];
  for (const doc of docs) await source.put(doc);
  couch.clearLog();
  const isTransfer = (entry) => isFileRequest(entry) && entry.headers['x-replication'];
  const observed = new PouchDB(url, { headers: { 'x-replication': '1' } });
  return {
    couch,
    database,
    source,
    target,
    isTransfer,
    /** @returns {any} */
    start(options = {}) {
      const fastSync = { filesLast: true };
      const replication = startReplication(direction, db, observed, { fastSync, ...options });
      t.after(() => replication.cancel());
      return replication;
    },
    /** Delays the requests for files until `release` is called. */
    holdFiles() {
      let release = () => {};
      const released = new Promise((resolve) => {
        release = () => resolve(undefined);
      });
      const action = { name: 'held', before: () => released };
      const fault = couch.faults.add({ when: isTransfer, times: Infinity, action });
      return { release, started: () => waitFor(t, () => fault.hits > 0) };
    },
    countFileTransfers: () =>
      couch.log.filter((entry) => entry.bytesIn + entry.bytesOut >= FILE_BYTES).length,
    async assertSynced() {
      const copy = createLocalDb(t, builtin);
      await copy.replicate.from(url);
      assertSameDatabase(await takeSnapshot(copy), await takeSnapshot(db));
    },
  };
}

for (const direction of ['pull', 'push']) {
  test(`notes pass files, but no event claims the end before them (${direction})`, async (t) => {
    const { target, start, holdFiles, assertSynced } = await setup(t, direction, NOTEBOOK);
    const files = holdFiles();
    const replication = start().on('status', () => {});
    const changes = collectEvents(replication, 'change');
    const pauses = collectEvents(replication, 'paused');
    await files.started();
    await sleep(3000);

    assert.equal((await target.info()).doc_count, 30);
    assert.deepEqual(pauses, []);
    assert.ok(changes.every(({ last_seq, pending }) => last_seq === 0 && pending !== 0));
    const { state, done, filesLeft, pendingChanges } = replication.fastSync.status;
    assert.deepEqual([state, pendingChanges], ['syncing', 2]);
    assert.deepEqual(filesLeft, { count: 2, bytes: 2 * FILE_BYTES });
    assert.ok(done < 0.1, `${done}`);
    assert.equal(replication.fastSync.status.pendingUploads, direction === 'push' ? 2 : null);
    const pendingUploads = await replication.fastSync.pendingUploads();
    assert.deepEqual(pendingUploads.sort(), direction === 'push' ? ['file-a', 'file-b'] : []);

    files.release();
    const { docs_read, docs_written, last_seq } = await replication;
    assert.deepEqual([docs_read, docs_written, parseInt(last_seq)], [32, 32, 32]);
    assert.equal(changes.flatMap(({ docs }) => docs).length, 32);
    assert.equal(replication.fastSync.status.filesLeft, null);
    assert.deepEqual(await replication.fastSync.pendingUploads(), []);
    await assertSynced();
  });

  test(`the built-in replicator finishes an interrupted ${direction}`, async (t) => {
    const { couch, isTransfer, start, assertSynced } = await setup(t, direction, NOTEBOOK);
    const fault = couch.faults.add({ when: isTransfer, times: Infinity, action: faults.hang() });
    const replication = start(LIVE);
    await sleep(5000);
    replication.cancel();
    await replication;
    fault.remove();

    assert.equal((await start({ fastSync: false })).docs_written, 2);
    await assertSynced();
  });

  test(`an edit passes a file in flight, even of a note with a photo (${direction})`, async (t) => {
    const photoNote = makeFileDoc('note', FILE_BYTES);
    const { source, target, start, holdFiles, assertSynced } = await setup(t, direction, [
      photoNote,
    ]);
    const replication = start(LIVE);
    await waitForEvent(replication, 'paused');
    const pauses = collectEvents(replication, 'paused');
    const files = holdFiles();
    await source.bulkDocs(FILES);
    await files.started();

    await edit(source, 'note', { title: 'new' });
    await source.put(makeFileDoc('_design/app', FILE_BYTES));
    await sleep(5000);
    assert.equal((await target.get('note')).title, 'new');
    assert.ok(await has(target, '_design/app'));
    assert.deepEqual(pauses, []);

    files.release();
    await waitForEvent(replication, 'paused');
    await assertSynced();
  });

  test(`steady edits starve neither other files nor their own (${direction})`, async (t) => {
    const { couch, source, target, start, isTransfer, assertSynced } = await setup(t, direction, [
      ...FILES,
      { _id: 'note' },
    ]);
    couch.faults.add({ when: isTransfer, times: Infinity, action: faults.delay(500) });
    const replication = start(LIVE);
    for (let count = 0; count < 100; count++) {
      await edit(source, count % 2 ? 'note' : 'file-a', { count });
      await sleep(30);
    }
    assert.ok((await has(target, 'file-a')) && (await has(target, 'file-b')));
    await sleep(5000);
    replication.cancel();
    await assertSynced();
  });

  test(`a waiting revision may be edited, replaced, deleted or conflicted (${direction})`, async (t) => {
    const names = ['first', 'edited', 'replaced', 'deleted', 'conflicted'];
    const docs = names.map((name) => makeFileDoc(`file-${name}`, FILE_BYTES));
    const { source, start, holdFiles, countFileTransfers, couch, assertSynced } = await setup(
      t,
      direction,
      docs,
    );
    const files = holdFiles();
    const replication = start({
      ...LIVE,
      fastSync: { filesLast: true, maxBufferBytes: FILE_BYTES },
    });
    await files.started();

    await edit(source, 'file-edited', { title: 'new' });
    await edit(source, 'file-replaced', { _attachments: FILES[0]._attachments });
    await edit(source, 'file-deleted', { _deleted: true, _attachments: undefined });
    await source.bulkDocs([{ _id: 'file-conflicted', _rev: `1-${'f'.repeat(32)}` }], {
      new_edits: false,
    });
    await sleep(3000);
    couch.clearLog();
    files.release();
    await waitForEvent(replication, 'paused');

    assert.ok(countFileTransfers() <= 5, 'apart from the one in flight, each file travels once');
    assert.equal(replication.fastSync.status.filesLeft, null);
    await assertSynced();
  });

  test(`a note never seems deleted if one of two waiting leaves is (${direction})`, async (t) => {
    const { source, target, start, holdFiles, assertSynced } = await setup(t, direction, FILES);
    const first = await source.get('file-b');
    const conflict = { ...makeFileDoc('file-b', FILE_BYTES + 1), _rev: `1-${'f'.repeat(32)}` };
    await source.bulkDocs([conflict], { new_edits: false });
    const files = holdFiles();
    const deletions = watchDeletions(t, target);
    const replication = start({ batch_size: 1 });
    await files.started();
    await source.remove(first);
    files.release();
    await replication;
    await start();

    assert.deepEqual(deletions, []);
    await assertSynced();
  });

  for (const { name, PouchDB, fastSync } of [
    { name: 'filesLast', PouchDB: withWasm, fastSync: { filesLast: true } },
    { name: 'first', PouchDB: withWasm, fastSync: { filesLast: true, first: { limit: 1 } } },
    { name: 'in order', PouchDB: withWasm, fastSync: {} },
    { name: 'plain route', PouchDB: withoutWasm, fastSync: {} },
  ]) {
    test(`no loser is shown while the winner is slow or fails (${direction}, ${name})`, async (t) => {
      const { couch, source, target, start, isTransfer, holdFiles, assertSynced } = await setup(
        t,
        direction,
        [],
        { PouchDB },
      );
      await addLeaves(source, makeLeaf('12'), makeLeaf('1345', FILES[0]), makeLeaf('1f'));
      const winners = watchWinners(t, target);
      const action = faults.status(direction === 'push' ? 413 : 500);
      const fault = couch.faults.add({ when: isTransfer, times: Infinity, action });
      await assert.rejects(start({ fastSync, batch_size: 1 }));
      const replication = start({ ...LIVE, fastSync });
      await sleep(20_000);
      await addLeaves(source, makeLeaf('126', { _deleted: true }), makeLeaf('17'));
      await sleep(20_000);
      fault.remove();
      const files = holdFiles();
      await files.started();
      await sleep(3000);
      assert.equal(await has(target, 'file-a'), false);
      files.release();
      await waitForEvent(replication, 'paused', (error) => !error);

      await assertSynced();
      assert.deepEqual([...winners], ['1345']);
    });

    for (const digit of ['0', 'f']) {
      const variant = `${direction}, ${name}, survivor ${digit}`;
      test(`a note never seems deleted while its conflict is resolved (${variant})`, async (t) => {
        const { couch, source, target, start, isTransfer, assertSynced } = await setup(
          t,
          direction,
          [{ _id: 'file-a' }],
          { PouchDB },
        );
        await source.remove(await source.get('file-a'));
        const survivor = { ...FILES[0], _rev: `2-${digit.repeat(32)}` };
        await source.bulkDocs([survivor], { new_edits: false });
        const deletions = watchDeletions(t, target);
        const action = faults.status(direction === 'push' ? 413 : 500);
        const fault = couch.faults.add({ when: isTransfer, times: Infinity, action });
        await assert.rejects(start({ fastSync }));
        const replication = start({ ...LIVE, fastSync });
        await sleep(120_000);
        fault.remove();
        await waitForEvent(replication, 'paused', (error) => !error);

        assert.deepEqual(deletions, []);
        await assertSynced();
      });
    }
  }

  for (const { name, leaf, winner, earlierWinner = winner } of [
    { name: 'another loser', leaf: makeLeaf('16'), winner: '134' },
    { name: "the loser's tombstone", leaf: makeLeaf('12ef', { _deleted: true }), winner: '134' },
    { name: "the winner's tombstone", leaf: makeLeaf('1346', { _deleted: true }), winner: '12' },
    { name: 'a new photo', leaf: makeLeaf('1346', FILES[1]), winner: '1346' },
    {
      name: 'a new winner',
      leaf: makeLeaf('1678', FILES[1]),
      winner: '1678',
      earlierWinner: '134',
    },
  ]) {
    test(`only the winner is shown if a waiting conflict gets ${name} (${direction})`, async (t) => {
      const { source, target, start, holdFiles, assertSynced } = await setup(t, direction, [
        makeFileDoc('file-first', FILE_BYTES),
      ]);
      await addLeaves(source, makeLeaf('12'), makeLeaf('134', FILES[0]));
      const winners = watchWinners(t, target);
      const files = holdFiles();
      const replication = start({ ...LIVE, batch_size: 1 });
      await files.started();
      await addLeaves(source, leaf);
      await sleep(3000);
      assert.equal(await has(target, 'file-a'), winner === '12');
      files.release();
      await waitForEvent(replication, 'paused');

      await assertSynced();
      // A pass that is under way may still deliver the previous winner.
      assert.deepEqual(
        [...winners].filter((branch) => !winner.startsWith(branch) && branch !== earlierWinner),
        [],
      );
      assert.deepEqual(await replication.fastSync.pendingUploads(), []);
    });
  }

  test(`a winner waits for its loser's file, even if that keeps failing (${direction})`, async (t) => {
    const { couch, source, target, start, isTransfer } = await setup(t, direction, []);
    await addLeaves(source, makeLeaf('12', FILES[0]), makeLeaf('134'));
    couch.faults.add({ when: isTransfer, times: Infinity, action: faults.status(500) });
    await source.put({ _id: 'note' });
    const replication = start();
    const changes = collectEvents(replication, 'change');
    await assert.rejects(replication);

    assert.deepEqual(
      changes[0].docs.map(({ _id }) => _id),
      ['note'],
    );
    assert.equal(await has(target, 'file-a'), false);
  });

  test(`a failing file only stops later files, and is reported (${direction})`, async (t) => {
    const { couch, target, start, isTransfer, assertSynced } = await setup(t, direction, NOTEBOOK);
    const when = (entry) => isTransfer(entry) && faults.requestContains('file-a')(entry);
    const fault = couch.faults.add({ when, times: Infinity, action: faults.status(500) });
    await assert.rejects(start(), { id: 'file-a' });
    assert.equal((await target.info()).doc_count, 30);

    const replication = start(LIVE);
    assert.ok(await waitForEvent(replication, 'paused'));
    const { done, pendingChanges, filesLeft } = replication.fastSync.status;
    assert.deepEqual([done < 0.9, pendingChanges, filesLeft], [true, 2, null]);
    fault.remove();
    await waitForEvent(replication, 'paused', (error) => !error);
    await assertSynced();
  });

  test(`does not transfer the notes again after an outage (${direction})`, async (t) => {
    const { couch, start, isTransfer, assertSynced } = await setup(t, direction, NOTEBOOK);
    couch.faults.add({ when: isTransfer, times: Infinity, action: faults.hang() });
    const replication = start({ retry: true });
    await sleep(5000);
    couch.clearLog();
    couch.faults.clear();
    couch.faults.add({ when: {}, times: Infinity, action: faults.resetBeforeHandling() });
    await waitForEvent(replication, 'paused');
    couch.faults.clear();
    await replication;

    const transfers = couch.findRequests(/_bulk_get|_bulk_docs/);
    assert.deepEqual(transfers.filter(faults.requestContains('note-')), []);
    await assertSynced();
  });

  test(`notes keep flowing while a file is failing (${direction})`, async (t) => {
    const { couch, source, target, start, isTransfer, assertSynced } = await setup(
      t,
      direction,
      NOTEBOOK,
    );
    const action = faults.status(direction === 'push' ? 413 : 500);
    const fault = couch.faults.add({ when: isTransfer, times: Infinity, action });
    const replication = start({ ...LIVE, back_off_function: () => 60_000 });
    assert.ok(await waitForEvent(replication, 'paused'));

    for (const note of makeDocs(15, 30)) {
      await sleep(9000);
      await source.put(note);
      await sleep(1000);
      assert.ok(await has(target, note._id), note._id);
    }

    assert.equal(await has(target, 'file-a'), false);
    fault.remove();
    await waitFor(t, () => has(target, 'file-b'));
    await assertSynced();
  });

  for (const [removal, fields] of Object.entries({
    'a deletion': { _deleted: true },
    'an edit that drops an attachment': { _attachments: {} },
  })) {
    for (const [trouble, action] of Object.entries({
      slow: faults.delay(20_000),
      failing: faults.status(500),
    })) {
      test(`${removal} waits for an earlier file that is ${trouble} (${direction})`, async (t) => {
        const { couch, source, target, start, isTransfer, assertSynced } = await setup(
          t,
          direction,
          [makeFileDoc('inbox', FILE_BYTES), { _id: 'note' }],
        );
        const replication = start(LIVE);
        await waitForEvent(replication, 'paused');
        const fault = couch.faults.add({ when: isTransfer, times: Infinity, action });

        await source.put(FILES[0]);
        await sleep(1000);
        await edit(source, 'inbox', fields);
        await edit(source, 'note', { title: 'new' });
        await sleep(15_000);

        assert.equal((await target.get('note')).title, 'new');
        assert.equal(await has(target, 'file-a'), false);
        assert.ok((await target.get('inbox'))._attachments.photo);
        fault.remove();
        await waitForEvent(replication, 'paused', (error) => !error);
        await assertSynced();
      });
    }
  }

  test(`the plain route keeps the order of the feed (${direction})`, async (t) => {
    const { start } = await setup(t, direction, NOTEBOOK, { PouchDB: withoutWasm });
    const { docs } = await waitForEvent(start(), 'change');
    assert.equal(docs[0]._id, 'file-a');
  });
}

test('a file that is deleted during its download ends up deleted', async (t) => {
  const dbOptions = /** @type {object} */ ({ revs_limit: 1 });
  const { source, target, start, holdFiles } = await setup(t, 'pull', FILES, dbOptions);
  const files = holdFiles();
  const replication = start(LIVE);
  await files.started();
  await source.remove(await source.get('file-a'));
  await sleep(3000);
  files.release();
  await waitForEvent(replication, 'paused');

  assert.equal(await has(target, 'file-a'), false);
});

test('repeats a deletion that was denied because it passed the upload of its file', async (t) => {
  const { source, target, start, holdFiles } = await setup(t, 'push', [FILES[0]]);
  const validation = 'function (doc, old) { if (doc._deleted && !old) throw { forbidden: "no" }; }';
  await target.put({ _id: '_design/owner', validate_doc_update: validation });
  const files = holdFiles();
  const replication = start(LIVE);
  const denied = collectEvents(replication, 'denied');
  await files.started();
  await source.remove(await source.get('file-a'));
  await sleep(3000);
  files.release();
  await sleep(3000);

  assert.deepEqual(denied, []);
  await assert.rejects(target.get('file-a'), { reason: 'deleted' });
});

for (const [name, change] of Object.entries({
  unchanged: async () => {},
  edited: (db) => edit(db, 'file-copy', { title: 'new' }),
  'renamed again': (db) => rename(db, 'file-copy', 'file-final'),
})) {
  test(`a deletion waits for a slow or failing copy, which is ${name}`, async (t) => {
    const { couch, source, target, start, isTransfer, holdFiles, assertSynced } = await setup(
      t,
      'push',
      [FILES[0]],
    );
    await start();
    await rename(source, 'file-a', 'file-copy');
    const fault = couch.faults.add({
      when: isTransfer,
      times: Infinity,
      action: faults.status(413),
    });
    await assert.rejects(start(), { status: 413 });
    const replication = start(LIVE);
    assert.ok(await waitForEvent(replication, 'paused'));
    await change(source);
    await sleep(20_000);
    fault.remove();
    const files = holdFiles();
    await files.started();
    await source.put({ _id: 'note' });
    await sleep(3000);

    assert.deepEqual(
      (await target.allDocs()).rows.map(({ id }) => id),
      ['file-a', 'note'],
    );
    assert.ok((await replication.fastSync.pendingUploads()).includes('file-a'));
    files.release();
    await waitForEvent(replication, 'paused', (error) => !error);
    await assertSynced();
    assert.deepEqual(await replication.fastSync.pendingUploads(), []);
  });
}

test('a deletion waits for a copy that was edited before the push', async (t) => {
  const { couch, source, target, start, isTransfer } = await setup(t, 'push', [FILES[0]]);
  await start();
  await rename(source, 'file-a', 'file-copy');
  await edit(source, 'file-copy', { title: 'new' });
  couch.faults.add({ when: isTransfer, times: Infinity, action: faults.status(413) });
  await assert.rejects(start(), { status: 413 });

  await assert.doesNotReject(target.get('file-a'));
});

test('a deletion does not wait for the file of a later batch', async (t) => {
  const { couch, source, target, start, isTransfer } = await setup(t, 'push', [FILES[0]]);
  await start();
  await rename(source, 'file-a', 'file-copy');
  await source.put(FILES[1]);
  const when = (entry) => isTransfer(entry) && faults.requestContains('file-b')(entry);
  couch.faults.add({ when, times: Infinity, action: faults.status(413) });
  await assert.rejects(start({ batch_size: 2 }), { status: 413 });

  assert.deepEqual(
    (await target.allDocs()).rows.map(({ id }) => id),
    ['file-copy'],
  );
});

test('a deletion only waits for the earlier edits of a file that keeps changing', async (t) => {
  const docs = [FILES[0], { _id: 'note' }];
  // Without its ancestors, each edit has to be uploaded with the file.
  const { couch, source, target, start, isTransfer } = await setup(t, 'push', docs, {
    auto_compaction: true,
  });
  couch.faults.add({ when: isTransfer, times: Infinity, action: faults.delay(500) });
  await waitForEvent(start(LIVE), 'paused');

  for (let count = 0; count < 300 && (await has(target, 'note')); count++) {
    await edit(source, 'file-a', { count });
    if (count === 3) await source.remove(await source.get('note'));
    await sleep(20);
  }

  assert.equal(await has(target, 'note'), false);
  assert.ok((await target.get('file-a')).count >= 3);
});

test('pulls a file whose edit is listed in the same batch', async (t) => {
  const { couch, database, source, target, start, assertSynced } = await setup(t, 'pull', []);
  database.bulkDocs(makeDocs(950));
  await source.put(FILES[0]);
  database.bulkDocs(makeDocs(100, 950));
  // The rest of the first page shares its batch with the second.
  const action = { name: 'edit', before: () => edit(source, 'file-a', { title: 'edited' }) };
  couch.faults.add({ when: { path: /_changes/ }, after: 1, action });

  await start({ batch_size: 300 });

  assert.equal((await target.get('file-a')).title, 'edited');
  await assertSynced();
});

for (const direction of ['pull', 'push']) {
  test(`a live ${direction} transfers a file that was saved during a failing checkpoint`, async (t) => {
    const { couch, source, target, start } = await setup(t, direction, [{ _id: 'note' }]);
    await waitForEvent(start(LIVE), 'paused');
    const before = async () => {
      await source.put(FILES[1]);
      await sleep(2_000);
      return { status: 503, headers: {}, body: '' };
    };
    const when = { method: 'PUT', path: /_local/ };
    const fault = couch.faults.add({ when, action: { name: 'slow failure', before } });

    await source.put(FILES[0]);
    await sleep(30_000);

    assert.equal(fault.hits, 1);
    assert.ok(await has(target, 'file-b'));
  });
}

test('does not upload a file that was made private while it waited', async (t) => {
  const { source, target, start, holdFiles } = await setup(t, 'push', FILES);
  const files = holdFiles();
  const replication = start({ ...LIVE, batch_size: 1, filter: (doc) => !doc.isPrivate });
  await files.started();
  await edit(source, 'file-b', { isPrivate: true });
  files.release();
  await waitForEvent(replication, 'paused');

  assert.equal(await has(target, 'file-b'), false);
});

test('only reports a denial that remains after the files have arrived', async (t) => {
  const docs = [...FILES, { _id: 'child' }, { _id: 'bad', bad: true }];
  const { couch, database, target, start } = await setup(t, 'push', docs);
  await target.put(VALIDATION_DOC);
  const denials = ['child', 'bad'].map((id) => ({ id, error: 'forbidden', reason: 'no parent' }));
  const when = ({ path }) => path.endsWith('_bulk_docs') && !database.docs.has('file-a');
  const fault = couch.faults.add({ when, action: faults.status(201, denials) });
  const replication = start();
  const denied = collectEvents(replication, 'denied');
  await replication;

  assert.equal(fault.hits, 1);
  assert.ok(await has(target, 'child'));
  assert.deepEqual(
    denied.map(({ id }) => id),
    ['bad'],
  );
  assert.deepEqual(await replication.fastSync.pendingUploads(), ['bad']);
});

test('the `first` documents do not wait for files', async (t) => {
  const { start, assertSynced } = await setup(t, 'pull', [...FILES, { _id: 'note' }]);
  const replication = start({ fastSync: { filesLast: true, first: { limit: 3 } } });
  assert.deepEqual(await waitForEvent(replication, 'first'), { ids: ['note'] });
  await replication;
  await assertSynced();
});

test('a file arrives if it precedes a bad document, but no removal or later file', async (t) => {
  const { couch, source, target, start } = await setup(t, 'push', [{ _id: 'original' }]);
  await start();
  await source.put(FILES[0]);
  await source.remove(await source.get('original'));
  await source.put({ _id: 'copy' });
  await source.put(FILES[1]);
  const when = (entry) =>
    entry.path.endsWith('_bulk_docs') && faults.requestContains('copy')(entry);
  couch.faults.add({ when, times: Infinity, action: faults.status(413) });

  await assert.rejects(start(), { id: 'copy' });

  const { rows } = await target.allDocs();
  assert.deepEqual(
    rows.map(({ id }) => id),
    ['file-a', 'original'],
  );
});

test('writes no checkpoint after a file has filled the disk', async (t) => {
  const { url } = await setupServer(t, { docs: [...makeDocs(300), makeFileDoc('z', FILE_BYTES)] });
  const db = createLocalDb(t, withWasm);
  await db.info();
  const { _bulkDocs: bulkDocs, _putLocal: putLocal } = db;
  let isDiskFull = false;
  db._bulkDocs = function ({ docs }, options, callback) {
    isDiskFull ||= docs.some(({ _id }) => _id === 'z');
    const name = 'QuotaExceededError';
    if (isDiskFull) callback(Object.assign(new Error(name), { name, status: 500 }));
    else bulkDocs.call(this, { docs }, options, callback);
  };
  const lateCheckpoints = [];
  db._putLocal = function (doc, ...args) {
    if (isDiskFull && 'last_seq' in doc) lateCheckpoints.push(doc);
    putLocal.call(this, doc, ...args);
  };

  const pull = db.replicate.from(url, { batch_size: 100, fastSync: { filesLast: true } });

  await assert.rejects(pull, { code: 'fast_sync_storage_full' });
  assert.equal((await db.info()).doc_count, 300);
  assert.deepEqual(lateCheckpoints, [], 'with `idb`, the next pull would wait for them');
});
