// Tests that `verify()` compares the attachments of the revisions that both sides have.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { makeRev, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);

function withFile(_id, seed, text, content_type = 'image/jpeg') {
  const _attachments = { file: { content_type, data: btoa(text.repeat(20_000)) } };
  return { _id, _rev: makeRev(1, seed), _attachments };
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  /** Stores the revisions on both sides, and syncs. */
  async function setup(t, serverDocs, localDocs) {
    const server = await setupServer(t);
    const db = createLocalDb(t, PouchDB);
    server.database.bulkDocs(serverDocs, { new_edits: false });
    await db.bulkDocs(localDocs, { new_edits: false });
    const sync = db.sync(server.url);
    await sync;
    server.couch.clearLog();
    return { ...server, db, verify: sync.fastSync.verify };
  }

  test(`verify() reports a revision with another attachment (${variant})`, async (t) => {
    const docsWith = (text) => [
      withFile('photo', 'a', text),
      withFile('text', 'a', text, 'text/plain'),
      withFile('loser', 'a', text),
      { _id: 'loser', _rev: makeRev(1, 'b') },
      withFile('same-photo', 'a', 'same'),
      withFile('same-text', 'a', 'same', 'text/plain'),
    ];
    const { verify } = await setup(
      t,
      [...docsWith('first'), { _id: 'without', _rev: makeRev(1, 'a') }],
      [...docsWith('other'), withFile('without', 'a', 'other')],
    );

    for (const repair of [false, true]) {
      const { missingOnRemote, differentAttachments } = await verify({ repair });
      assert.deepEqual(differentAttachments, ['loser', 'photo', 'text', 'without']);
      assert.deepEqual(missingOnRemote, differentAttachments);
    }
  });

  test(`verify() downloads no attachment whose digest is equal (${variant})`, async (t) => {
    const { verify, couch } = await setup(t, [withFile('photo', 'a', 'first')], []);

    assert.deepEqual((await verify()).missingOnRemote, []);
    assert.equal(couch.countRequests(/\/file|attachments=true/), 0);
  });

  test(`verify() compares with a later revision after a compaction (${variant})`, async (t) => {
    const { verify, database } = await setup(
      t,
      ['photo', 'same', 'dropped'].map((id) => withFile(id, 'a', 'first')),
      [withFile('photo', 'a', 'other')],
    );
    for (const id of ['photo', 'same']) database.put({ ...database.get(id), caption: 'Roof' });
    database.put({ ...database.get('dropped'), _attachments: {} });
    database.compact();

    assert.deepEqual((await verify()).missingOnRemote, ['photo']);
  });

  test(`a new edit uploads the device's own attachment (${variant})`, async (t) => {
    const { verify, db, url } = await setup(
      t,
      [withFile('photo', 'a', 'first')],
      [withFile('photo', 'a', 'other')],
    );
    await db.put(await db.get('photo'));

    assert.deepEqual((await verify({ repair: true })).missingOnRemote, []);
    assert.match(String(await new PouchDB(url).getAttachment('photo', 'file')), /^other/);
  });
}
