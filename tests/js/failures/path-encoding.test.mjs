// Tests document IDs and attachment names that a proxy corrupts by decoding URL paths, and write
// responses that name a different document or revision than the one that was sent.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 60_000 };
/** If their paths are decoded, most of these IDs refer to another document in this list. */
const AMBIGUOUS_IDS = [
  'visit',
  'visit/17',
  'a b',
  'a+b',
  'a%20b',
  'visit?17',
  'visit#17',
  '_design/a/b',
];

/**
 * @param {string} pattern - Repeated to fill the attachment.
 * @param {number} sizeBytes
 */
function makeAttachment(pattern, sizeBytes) {
  return { content_type: 'image/png', data: Buffer.alloc(sizeBytes, pattern).toString('base64') };
}

/**
 * Creates a document for each ambiguous ID. All have the same revision and attachment size, so the
 * plugin cannot rely on either to detect a mix-up.
 *
 * @param {number} attachmentBytes
 */
function makeAmbiguousDocs(attachmentBytes) {
  return AMBIGUOUS_IDS.map((id) =>
    makeReplicatedDoc(id, [makeRev(1, 'same')], {
      _attachments: {
        'x y': makeAttachment(`${id} space`, attachmentBytes),
        'x+y': makeAttachment(`${id} plus`, attachmentBytes),
      },
    }),
  );
}

/**
 * Opens a remote database as if through a proxy that decodes each path once. CouchDB then reads a
 * `+` in the decoded path as a space.
 *
 * @param {PouchDB.Static} PouchDB
 * @param {string} url
 */
function openThroughDecodingProxy(PouchDB, url) {
  const decodePath = (path) => decodeURIComponent(path).replace(/[+ ]/g, '%20');
  return new PouchDB(url, {
    fetch: (requestUrl, init) =>
      PouchDB.fetch(String(requestUrl).replace(/^[^?]*/, decodePath), init),
  });
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`${variant}: pushes large attachments to the right documents`, TIMEOUT, async (t) => {
    const { database, url } = await setupServer(t);
    const db = createLocalDb(t, PouchDB);
    await db.bulkDocs(makeAmbiguousDocs(140_000), { new_edits: false });

    await db.replicate.to(openThroughDecodingProxy(PouchDB, url));

    assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
  });

  for (const [field, wrongValue] of Object.entries({ id: 'other', rev: '1-other' })) {
    test(
      `${variant}: does not accept a write response with the wrong \`${field}\``,
      TIMEOUT,
      async (t) => {
        const { couch, database, url } = await setupServer(t);
        const db = createLocalDb(t, PouchDB);
        const rev = makeRev(1, 'a');
        const _attachments = { photo: makeAttachment('a', 300_000) };
        await db.bulkDocs([makeReplicatedDoc('photo', [rev], { _attachments })], {
          new_edits: false,
        });
        const wrongResult = { ok: true, id: 'photo', rev, [field]: wrongValue };
        const bulkDocsFault = couch.faults.add({
          when: { path: /_bulk_docs/ },
          times: Infinity,
          action: faults.status(201, [wrongResult]),
        });

        await assert.rejects(db.replicate.to(url), { code: 'fast_sync_bad_shape' });

        bulkDocsFault.remove();
        await db.replicate.to(url);
        assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
      },
    );
  }

  test(
    `${variant}: reports the revision of a denied write if the server omits it`,
    TIMEOUT,
    async (t) => {
      const { couch, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      const [{ id, rev }] = await db.bulkDocs(makeDocs(1));
      couch.faults.add({
        when: { path: /_bulk_docs/ },
        action: faults.status(201, [{ id, error: 'forbidden', reason: 'access denied' }]),
      });

      const { errors } = await db.replicate.to(url);

      assert.equal(errors[0].rev, rev);
    },
  );
}

test('pulls attachments from the right documents', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  database.bulkDocs(makeAmbiguousDocs(100), { new_edits: false });
  // Rejecting multipart makes the plugin download attachments individually.
  couch.faults.add({
    when: { path: /revs=true.*attachments=true/ },
    times: Infinity,
    action: faults.status(406),
  });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(openThroughDecodingProxy(withWasm, url));

  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

// Without these bulk requests, the only way to fetch a document is to put its ID in the path.
for (const [resources, bulkPath] of Object.entries({
  documents: /_bulk_get/,
  attachments: /attachments=true/,
})) {
  test(`reports an error for ${resources} that the proxy makes unreachable`, TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const docs = ['a b', 'a+b', 'visit/17'].map((id) =>
      makeReplicatedDoc(id, [makeRev(1, 'same')], {
        _attachments: { photo: makeAttachment(id, 100) },
      }),
    );
    database.bulkDocs(docs, { new_edits: false });
    couch.faults.add({ when: { path: bulkPath }, times: Infinity, action: faults.status(405) });
    const db = createLocalDb(t, withWasm);

    const pull = db.replicate.from(openThroughDecodingProxy(withWasm, url));

    await assert.rejects(pull, /a\+b|visit\/17/);
    assert.deepEqual(pull.fastSync.stats.goneRevisions, []);
    assert.equal((await db.info()).doc_count, 1);

    // The documents were neither skipped nor mixed up, so a direct pull completes the database.
    await db.replicate.from(url);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });
}
