// Shared tests for pushing attachments that the server already has. They are sent as stubs, and the
// server must still end up with the bytes and the history of each local revision.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { waitUntil } from '../../../tools/servers/cluster/wait-until.mjs';
import { makeReplicatedDoc, makeRev } from '../fixtures.mjs';
import { getPouchVariants } from '../parity.mjs';
import { createLocalDb } from '../pouchdb.mjs';
import { waitForEvent } from '../record-events.mjs';
import { startRecordingProxy } from '../recording-proxy.mjs';
import { createTestDatabase } from '../server-database.mjs';
import { assertSameDatabase, takeSnapshot } from '../snapshot.mjs';
import { makeSizedAttachment } from './push-attachments.mjs';

const UPLOAD = /_bulk_docs/;
const PHOTO_BYTES = 300_000;

/** @param {number} seed Different seeds give different content. */
const makePhoto = (seed) => makeSizedAttachment(PHOTO_BYTES, seed);

/**
 * Builds a document with two photos, which get the same `revpos`.
 * @param {number} [photoBytes]
 */
export function makeNote(photoBytes = PHOTO_BYTES) {
  const front = makeSizedAttachment(photoBytes, 1);
  const back = makeSizedAttachment(photoBytes, 2);
  return { _id: 'note', _attachments: { front, back } };
}

/**
 * Edits the text of the note.
 * @param {any} db
 * @param {(stubs: any) => any} [changeAttachments] Returns the new `_attachments`.
 */
export async function editNote(db, changeAttachments = (stubs) => stubs) {
  const note = await db.get('note');
  const _attachments = changeAttachments(note._attachments);
  await db.put({ ...note, text: `after ${note._rev}`, _attachments });
}

/** Gives each name other data, without changing its `revpos`. */
export const swapPhotos = ({ front, back }) => ({ front: back, back: front });

/** Returns the note as the built-in replicator uploads it. */
const readNote = (db) => db.get('note', { revs: true, attachments: true });

/**
 * Defines the tests.
 * @param {import('../server-database.mjs').TestServer} server
 */
export function defineAttachmentStubTests(server) {
  /**
   * Creates a local and a remote database that both have the note.
   * @param {import('node:test').TestContext} t
   * @param {{ note?: any, version?: 7 | 8 | 9, auto_compaction?: boolean }} [options]
   */
  async function setUp(t, { note = makeNote(), version = 9, ...dbOptions } = {}) {
    const database = await createTestDatabase(t, server);
    const actions = [];
    const proxy = await startRecordingProxy(t, database.url, async ({ requestLine }) => {
      if (UPLOAD.test(requestLine)) await actions.shift()?.();
    });
    const db = createLocalDb(t, getPouchVariants(version).withWasm, dbOptions);
    await db.put(note);
    await db.replicate.to(proxy.url);
    proxy.clear();

    /** Checks that the databases are equal, and returns the number of attachments that had data. */
    async function check(source = db) {
      assertSameDatabase(await takeSnapshot(source), await database.snapshot());
      const bodies = proxy.requests(UPLOAD).map(({ body }) => body);
      return bodies.join().match(/"data":/g)?.length ?? 0;
    }
    /** Pushes, and returns the result of `check`. */
    async function push(source = db) {
      proxy.clear();
      await source.replicate.to(proxy.url);
      return check(source);
    }
    const beforeNextUpload = (action) => actions.push(action);
    return { db, database, proxy, check, push, beforeNextUpload };
  }

  for (const version of /** @type {const} */ ([9, 8, 7])) {
    test(`uploads no photo after one or several edits, PouchDB ${version}`, async (t) => {
      const { db, push } = await setUp(t, { version });
      for (const editCount of [1, 3, 1]) {
        for (let count = 0; count < editCount; count += 1) await editNote(db);
        assert.equal(await push(), 0);
      }
    });
  }

  test('uploads no photo in a live push with auto_compaction', async (t) => {
    const { db, proxy, check } = await setUp(t, { auto_compaction: true });
    const replication = db.replicate.to(proxy.url, { live: true });
    await waitForEvent(replication, 'paused');

    for (let count = 0; count < 3; count += 1)
      await Promise.all([waitForEvent(replication, 'change'), editNote(db)]);
    replication.cancel();
    await replication;

    assert.equal(await check(), 0);
  });

  test('uploads no photo that was pulled, although its local revpos differs', async (t) => {
    const { database, push } = await setUp(t);
    await editNote(database);
    const db = createLocalDb(t, getPouchVariants(9).withWasm);
    await getPouchVariants(9).builtin.replicate(database.url, db);
    await editNote(db);

    assert.equal(await push(db), 0);
  });

  /** @type {[description: string, change: (stubs: any) => any, uploadCount: number][]} */
  const changes = [
    ['added', (stubs) => ({ side: makePhoto(3), ...stubs }), 1],
    ['replaced', (stubs) => ({ ...stubs, back: makePhoto(3) }), 1],
    ['saved again with the same data', (stubs) => ({ ...stubs, back: makePhoto(2) }), 0],
    ['removed', ({ front }) => ({ front }), 0],
    ['renamed', ({ front, back }) => ({ front, side: back }), 1],
    ['swapped with another', swapPhotos, 2],
    [
      'given another type',
      (stubs) => ({ ...stubs, back: { ...stubs.back, content_type: 'a/b' } }),
      1,
    ],
  ];
  for (const [description, change, uploadCount] of changes) {
    test(`uploads only what has changed if a photo is ${description}`, async (t) => {
      for (const auto_compaction of [false, true]) {
        const { db, push } = await setUp(t, { auto_compaction });
        await editNote(db, change);
        assert.equal(await push(), uploadCount);
      }
    });
  }

  test('takes the photos of each conflict from its own branch', async (t) => {
    const { db, push } = await setUp(t);
    const { _rev: root } = await db.get('note');
    const branches = [
      [makeRev(1, 'a')],
      [makeRev(2, 'b'), root],
      [makeRev(2, 'c'), root],
      [makeRev(3, 'd'), makeRev(2, 'd'), root],
    ];
    const conflicts = branches.map((revs, index) =>
      makeReplicatedDoc('note', revs, { _attachments: { front: makePhoto(3 + index) } }),
    );
    await db.bulkDocs(conflicts, { new_edits: false });
    assert.equal(await push(), conflicts.length);

    for (const { ok: leaf } of await db.get('note', { open_revs: 'all' })) await db.put(leaf);

    assert.equal(await push(), 0);
  });

  for (const auto_compaction of [false, true]) {
    test(`an ancestor that arrives late does not supply its photos, auto_compaction: ${auto_compaction}`, async (t) => {
      const { db, database, push, beforeNextUpload } = await setUp(t, { auto_compaction });
      await editNote(db, swapPhotos);
      const swapped = await readNote(db);
      await editNote(db, swapPhotos);
      await editNote(db);
      beforeNextUpload(() => database.putRevisions([swapped]));

      assert.equal(await push(), 2);
    });
  }

  test('a server that goes back to an older ancestor does not supply its photos', async (t) => {
    const { db, database, proxy, push, beforeNextUpload } = await setUp(t);
    const first = await readNote(db);
    await editNote(db, swapPhotos);
    await push();
    await editNote(db);
    beforeNextUpload(async () => {
      await database.purge(['note']);
      await database.putRevisions([first]);
    });

    assert.equal(await push(), 2);
    assert.equal(proxy.requests(UPLOAD)[0].status, 412);
  });

  for (const added of [{}, { side: makePhoto(3) }]) {
    test(`uploads the data after a conflict and a compaction, new photos: ${Object.keys(added).length}`, async (t) => {
      const { db, database, proxy, check, beforeNextUpload } = await setUp(t);
      const { _rev } = await db.get('note');
      await editNote(db, (stubs) => ({ ...stubs, ...added }));
      await db.put({ _id: 'other' });
      beforeNextUpload(async () => {
        await editNote(database, () => ({ front: makePhoto(4) }));
        await database.compact();
        await waitUntil('the parent is compacted', () =>
          database.request('GET', `/note?rev=${_rev}`).then(
            () => false,
            () => true,
          ),
        );
      });

      const result = await db.replicate.to(proxy.url);

      assert.equal(proxy.requests(UPLOAD)[0].status, 412);
      assert.deepEqual([result.docs_written, result.doc_write_failures], [2, 0]);
      await db.replicate.from(database.url);
      await check();
    });
  }

  test('uploads the whole history if the server has only a part of it', async (t) => {
    const { db, database, push } = await setUp(t);
    await editNote(db);
    const { _revisions, ...withoutHistory } = await readNote(db);
    await database.purge(['note']);
    await database.putRevisions([withoutHistory]);
    await editNote(db);

    assert.equal(await push(), 2);
  });

  test('does not mistake a gzip file for the text that the server stores compressed', async (t) => {
    const { db, database, push } = await setUp(t);
    const { _rev } = await db.get('note');
    await database.putCompressed('note', _rev, 'log', { type: 'text/plain', bytes: 'text' });
    await db.replicate.from(database.url);
    const log = { content_type: 'text/plain', data: gzipSync('text') };
    await editNote(db, (stubs) => ({ ...stubs, log }));

    assert.equal(await push(), 1);
  });

  test('uploads the data if a validation function only rejects the short history', async (t) => {
    const { db, database, push } = await setUp(t);
    await database.rejectWrites('doc._revisions.ids.length < doc._revisions.start');
    await db.replicate.from(database.url);
    await editNote(db);
    assert.equal(await push(), 0);
    await editNote(db);

    assert.equal(await push(), 2);
  });

  test('sends no lookup for small attachments, or for a new photo', async (t) => {
    const note = { _id: 'note', _attachments: { icon: makeSizedAttachment(60_000) } };
    const { db, proxy, push } = await setUp(t, { note });
    for (const added of [{}, { front: makePhoto(1) }]) {
      await editNote(db, (stubs) => ({ ...stubs, ...added }));
      await push();
      assert.deepEqual(proxy.requests(/_bulk_get/), []);
    }
  });
}
