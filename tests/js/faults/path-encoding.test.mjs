// Ids and attachment names behind a proxy that decodes paths, and write responses that name something else.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const limit = { timeout: 60_000 };
/** Decoded, most of these name another document of the list. */
const IDS = ['visit', 'visit/17', 'a b', 'a+b', 'a%20b', 'visit?17', 'visit#17', '_design/a/b'];

/** @param {string} content @param {number} size */
const file = (content, size) => ({
  content_type: 'image/png',
  data: Buffer.alloc(size, content).toString('base64'),
});

/** Revisions and lengths are all equal, so that neither reveals a mix-up. @param {number} size of each attachment */
const documents = (size) =>
  IDS.map((id) =>
    makeReplicatedDoc(id, [makeRev(1, 'same')], {
      _attachments: { 'x y': file(`${id} space`, size), 'x+y': file(`${id} plus`, size) },
    }),
  );

/** The proxy decodes the path once, and CouchDB reads `+` as a space. @param {any} PouchDB @param {string} url */
function behindDecodingProxy(PouchDB, url) {
  const decode = (/** @type {string} */ path) => decodeURIComponent(path).replace(/[+ ]/g, '%20');
  return new PouchDB(url, {
    fetch: (/** @type {string} */ to, /** @type {any} */ init) =>
      PouchDB.fetch(to.replace(/^[^?]*/, decode), init),
  });
}

for (const [mode, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`${mode}: large attachments are pushed to the right documents`, limit, async (t) => {
    const { database, url } = await setupServer(t);
    const db = createLocalDb(t, PouchDB);
    await db.bulkDocs(documents(140_000), { new_edits: false });
    await db.replicate.to(behindDecodingProxy(PouchDB, url));
    assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
  });

  test(`${mode}: attachments are pulled from the right documents`, limit, async (t) => {
    const { couch, database, url } = await setupServer(t);
    database.bulkDocs(documents(100), { new_edits: false });
    couch.faults.add({
      when: { path: /revs=true.*attachments=true/ },
      times: Infinity,
      action: faults.status(406),
    });
    const db = createLocalDb(t, PouchDB);
    await db.replicate.from(behindDecodingProxy(PouchDB, url));
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });

  for (const [what, path] of Object.entries({
    documents: /_bulk_get/,
    attachments: /attachments=true/,
  })) {
    test(
      `${mode}: ${what} that only a decoded path could fetch are reported, not skipped or mixed up`,
      limit,
      async (t) => {
        const { couch, database, url } = await setupServer(t);
        const docs = ['a b', 'a+b', 'visit/17'].map((id) =>
          makeReplicatedDoc(id, [makeRev(1, 'same')], { _attachments: { photo: file(id, 100) } }),
        );
        database.bulkDocs(docs, { new_edits: false });
        couch.faults.add({ when: { path }, times: Infinity, action: faults.status(405) });
        const db = createLocalDb(t, PouchDB);
        const pull = db.replicate.from(behindDecodingProxy(PouchDB, url));
        await assert.rejects(pull, /a\+b|visit\/17/);
        assert.deepEqual(pull.fastSync.stats.goneRevisions, []);
        assert.equal((await db.info()).doc_count, 1);

        await db.replicate.from(url);
        assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
      },
    );
  }

  for (const wrong of [{ id: 'other' }, { rev: '1-other' }]) {
    const doc = () =>
      makeReplicatedDoc('photo', [makeRev(1, 'a')], {
        _attachments: { photo: file('a', 300_000) },
      });
    const row = { ok: true, id: 'photo', rev: makeRev(1, 'a'), ...wrong };

    test(
      `${mode}: a response with ${JSON.stringify(wrong)} confirms no write`,
      limit,
      async (t) => {
        const { couch, database, url } = await setupServer(t);
        const db = createLocalDb(t, PouchDB);
        await db.bulkDocs([doc()], { new_edits: false });
        couch.faults.add({
          when: { path: /new_edits=false/ },
          times: Infinity,
          action: faults.status(201, row),
        });
        const bulkDocs = couch.faults.add({
          when: { path: /_bulk_docs/ },
          times: Infinity,
          action: faults.status(201, [row]),
        });
        await assert.rejects(db.replicate.to(url), { code: 'fast_sync_bad_shape' });

        bulkDocs.remove();
        await db.replicate.to(url);
        assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
      },
    );
  }

  test(`${mode}: a denial names its revision even if the server does not`, limit, async (t) => {
    const { couch, url } = await setupServer(t);
    const db = createLocalDb(t, PouchDB);
    const [note] = await db.bulkDocs(makeDocs(1));
    couch.faults.add({
      when: { path: /_bulk_docs/ },
      action: faults.status(201, [{ id: note.id, error: 'forbidden', reason: 'no' }]),
    });
    const { errors } = await db.replicate.to(url);
    assert.equal(errors[0].rev, note.rev);
  });
}
