// One thing that is wrong, with one document or with the device, does not keep the rest from
// arriving, and nothing is taken for done that is not.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { getPouchVariants } from '../../support/parity.mjs';
import { badRequest } from '../../support/fake-couchdb/errors.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { waitForEvent, waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const live = { live: true, retry: true, back_off_function: () => 50 };
const limit = { timeout: 30_000 };

test('a document that the server cannot read: those behind it arrive', limit, async (t) => {
  const { database, url } = await setupServer(t, { docs: 30 });
  database.isShardBusy = (id) => id === 'note-00010';
  const db = createLocalDb(t, withWasm);
  const replication = db.replicate.from(url, live);
  await waitFor(t, async () => (await db.info()).doc_count === 29);
  database.bulkDocs(makeDocs(5, 100));
  await waitFor(t, async () => (await db.info()).doc_count === 34);
  database.isShardBusy = null;
  await waitFor(t, async () => (await db.info()).doc_count === 35);
  replication.cancel();
  await replication;
});

test(
  'a document that the server cannot read, where they come one by one: the others arrive',
  limit,
  async (t) => {
    const { couch, url } = await setupServer(t, { docs: 30 });
    couch.faults.add({
      when: { path: /_bulk_get/ },
      times: Infinity,
      action: faults.status(404, { error: 'not_found', reason: 'missing' }),
    });
    couch.faults.add({ when: { path: /note-00010/ }, times: Infinity, action: faults.status(500) });
    const db = createLocalDb(t, withWasm);
    await assert.rejects(db.replicate.from(url), /note-00010/);
    assert.equal((await db.info()).doc_count, 29);
  },
);

test(
  'a document that the local database fails to read is not taken for missing',
  limit,
  async (t) => {
    const { database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(20));
    const { _get: get } = db;
    let failing = 2;
    db._get = function (
      /** @type {string} */ id,
      /** @type {any} */ options,
      /** @type {any} */ done,
    ) {
      if (id !== 'note-00007' || failing-- <= 0) return get.call(this, id, options, done);
      done(Object.assign(new Error('failed to read'), { status: 500 }));
    };
    await db.replicate.to(url).catch(() => {});
    await db.replicate.to(url);
    assert.equal(database.docs.size, 20);
  },
);

test('an attachment that cannot be read: the other documents arrive', limit, async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs([
    ...makeDocs(5),
    { _id: 'broken', _attachments: { a: { content_type: 'text/plain', data: 'aGk=' } } },
    ...makeDocs(5, 100),
  ]);
  const { _getAttachment: read } = db;
  db._getAttachment = function (/** @type {any[]} */ ...args) {
    if (args[0] !== 'broken') return read.apply(this, args);
    args.at(-1)(Object.assign(new Error('gone'), { status: 404 }));
  };
  await assert.rejects(db.replicate.to(url));
  assert.equal(database.docs.size, 10);
  db._getAttachment = read;
  await db.replicate.to(url);
  assert.equal(database.docs.size, 11);
});

test('a document that the server refuses with a 400 for all of its request', limit, async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs([{ _id: 'half', text: 'an emoji cut in two' }, ...makeDocs(140)]);
  database.isShardBusy = (id) => {
    if (id === 'half') throw badRequest('invalid UTF-8 JSON');
    return false;
  };
  await assert.rejects(db.replicate.to(url), { name: 'bad_request' });
  assert.equal(database.docs.size, 140);
});

test(
  'many documents that the server refuses so, and one of them with a photo',
  limit,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const photo = { content_type: 'image/jpeg', data: Buffer.alloc(300_000, 1) };
    await db.bulkDocs([...makeDocs(30), { _id: 'half', _attachments: { photo } }]);
    await db.bulkDocs(makeDocs(70, 100));
    const refusal = badRequest('invalid UTF-8 JSON');
    database.isShardBusy = (id) => {
      if (id === 'half' || /^note-001[1-2]/.test(id)) throw refusal;
      return false;
    };
    couch.faults.add({
      when: { method: 'PUT', path: /half/ },
      times: Infinity,
      action: faults.status(400, { error: 'bad_request', reason: refusal.reason }),
    });
    await assert.rejects(db.replicate.to(url, { batch_size: 50 }), { name: 'bad_request' });
    assert.equal(database.docs.size, 80);
  },
);

test('a refusal that names no document of the batch is one all the same', limit, async (t) => {
  const { url } = await setupServer(t, { docs: 10 });
  const db = createLocalDb(t, withWasm);
  const { bulkDocs } = db;
  db.bulkDocs = async (/** @type {{ docs: any[] }} */ { docs }) => {
    await bulkDocs.call(db, { docs: docs.slice(1), new_edits: false });
    return [{ id: 'renamed', error: true, name: 'unknown', status: 500 }];
  };
  await assert.rejects(db.replicate.from(url));
  db.bulkDocs = bulkDocs;
  await db.replicate.from(url);
  assert.equal((await db.info()).doc_count, 10);
});

test('a row that a lagging replica repeats with fewer leaves', limit, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 5 });
  database.bulkDocs(
    ['a', 'b'].map((leaf) => makeReplicatedDoc('forked', [makeRev(2, leaf), makeRev(1, 'root')])),
    { new_edits: false },
  );
  const repeat = faults.mapJson(({ results, ...rest }) => ({
    ...rest,
    results: results.flatMap((/** @type {any} */ row) => [
      row,
      ...(row.id === 'forked' ? [{ ...row, changes: row.changes.slice(0, 1) }] : []),
    ]),
  }));
  couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action: repeat });
  const db = createLocalDb(t, withWasm);
  await db.replicate.from(url);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test(
  "a gateway's 404 for an attachment and its document is no word that they are gone",
  limit,
  async (t) => {
    const _attachments = { a: { content_type: 'text/plain', data: 'aGk=' } };
    const { couch, url } = await setupServer(t, {
      docs: makeDocs(10).map((note) => ({ ...note, _attachments })),
    });
    const away = couch.faults.add({
      when: { path: /note-00003/ },
      times: Infinity,
      action: faults.status(404, { message: 'no route' }),
    });
    const db = createLocalDb(t, withoutWasm);
    await assert.rejects(db.replicate.from(url));
    away.remove();
    await db.replicate.from(url);
    assert.equal((await db.info()).doc_count, 10);
  },
);

test('a full disk does not keep from the server what the device holds', limit, async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(300));
  db._putLocal = (/** @type {any[]} */ ...args) =>
    args.at(-1)(Object.assign(new Error('the quota is exceeded'), { status: 500 }));
  await assert.rejects(db.replicate.to(url, { batch_size: 50 }), /quota/);
  assert.equal(database.docs.size, 300);
});

test(
  'a database deleted and made anew right after a checkpoint gets everything',
  limit,
  async (t) => {
    const { couch, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(10));
    const replication = db.replicate.to(url, live);
    await waitFor(t, () => couch.db('db').localDocs.size > 0);
    await sleep(50);
    couch.db('db').destroy();
    couch.databases.delete('db');
    couch.db('db').created += 100;
    await db.put({ _id: 'after' });
    await waitFor(t, () => couch.db('db').docs.size === 11);
    replication.cancel();
    await replication;
  },
);

test('a database deleted and made anew right after a cancel gets everything', limit, async (t) => {
  const { couch, url } = await setupServer(t, { latency: 30 });
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'first' });
  await db.sync(url);
  const sync = db.sync(url, { live: true, retry: true });
  await waitForEvent(sync, 'paused');
  await db.put({ _id: 'second' });
  await waitForEvent(sync, 'change');
  sync.cancel();
  await sync;
  couch.databases.delete('db');
  const anew = couch.db('db');
  // What was under way could still arrive.
  await sleep(300);
  await db.sync(url);
  assert.equal(anew.docs.size, 2);
});

test('a live sync that is cancelled at once', limit, async (t) => {
  const { url } = await setupServer(t, { docs: 3 });
  const sync = createLocalDb(t, withWasm).sync(url, { live: true });
  sync.cancel();
  const { pull, push } = await sync;
  assert.deepEqual([pull.status, push.status], ['cancelled', 'cancelled']);
});

for (const [how, PouchDB] of /** @type {[string, any][]} */ ([
  ['engine', withWasm],
  ['without the engine', withoutWasm],
])) {
  for (const cuts of [0, 1]) {
    test(
      `an attachment that a client had compressed arrives, ${how}${cuts ? ', though a proxy cuts it' : ''}`,
      limit,
      async (t) => {
        const { couch, database, url } = await setupServer(t);
        const [{ rev: first }] = database.bulkDocs([{ _id: 'letter' }]);
        const text = Array.from({ length: 5_000 }, (_, at) => `${Math.sin(at)}`).join();
        await fetch(`${url}/letter/file?rev=${first}`, {
          method: 'PUT',
          body: new Uint8Array(gzipSync(text)),
          headers: { 'content-encoding': 'gzip', 'content-type': 'text/plain' },
        });
        // With the engine, attachments are only asked for alone where there is no stream of them.
        couch.faults.add({
          when: { path: /attachments=true/, method: 'POST' },
          times: Infinity,
          action: faults.status(406),
        });
        const cut = couch.faults.add({
          when: { path: /letter\/file/ },
          times: cuts,
          action: faults.truncate(10_000),
        });
        const db = createLocalDb(t, PouchDB);
        await db.replicate.from(url, { retry: true, back_off_function: () => 10 });
        assert.equal(cut.hits, cuts);
        assert.equal(String(await db.getAttachment('letter', 'file')), text);
      },
    );
  }
}

test('an answer with fewer documents than were asked for, without the engine', limit, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 40 });
  couch.faults.add({ when: { path: /_bulk_get/ }, times: 1, action: faults.truncateResults(5) });
  const db = createLocalDb(t, withoutWasm);
  await db.replicate.from(url, { retry: true, back_off_function: () => 10 });
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test(
  'an attachment that a proxy cut short is read another way, without the engine',
  limit,
  async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 20 });
    const data = Buffer.from('a photo '.repeat(1_000)).toString('base64');
    database.bulkDocs([
      { _id: 'photo', _attachments: { file: { content_type: 'image/png', data } } },
      ...makeDocs(5, 100),
    ]);
    const cut = couch.faults.add({
      when: { path: /photo\/file/ },
      times: 1,
      action: faults.truncate(1_000),
    });
    const db = createLocalDb(t, withoutWasm);
    await db.replicate.from(url);
    assert.equal(cut.hits, 1);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  },
);

test(
  'an attachment that a proxy always cuts, without the engine: the other documents arrive',
  limit,
  async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 20 });
    const data = Buffer.from('a photo '.repeat(1_000)).toString('base64');
    database.bulkDocs([
      { _id: 'photo', _attachments: { file: { content_type: 'image/png', data } } },
      ...makeDocs(5, 100),
    ]);
    couch.faults.add({
      when: { method: 'GET', path: /photo/ },
      times: Infinity,
      action: faults.truncate(1_000),
    });
    const db = createLocalDb(t, withoutWasm);
    await assert.rejects(db.replicate.from(url), /photo at 1-.*cut short/);
    assert.equal((await db.info()).doc_count, 25);
  },
);

test('attachments that no path can name, without the engine', limit, async (t) => {
  const { database, url } = await setupServer(t);
  const names = ['/photo.png', 'photos/', 'a//b.png', 'a/./b.png', '.', '..', 'a/b.png'];
  const attachments = Object.fromEntries(
    names.map((name) => [name, { content_type: 'image/png', data: btoa(name) }]),
  );
  database.bulkDocs([{ _id: 'photos', _attachments: attachments }]);
  const db = createLocalDb(t, withoutWasm);
  await db.replicate.from(url);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});
