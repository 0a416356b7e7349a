// Tests that a push sends the current revision of a document that the app keeps editing.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import transformPouch from 'transform-pouch';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { makeSizedAttachment } from '../../support/suites/push-attachments.mjs';
import { nextEvent } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const EDITED_ID = 'note-00007';

async function edit(db, fields) {
  return db.put({ ...(await db.get(EDITED_ID)), ...fields });
}

/** Both databases have the first document, so that the push needs a diff. */
async function setupPush(t, dbOptions, fields = {}) {
  const server = await setupServer(t, { docs: 1, roundTripMs: 400 });
  const db = createLocalDb(t, withWasm, dbOptions);
  const shared = await new withWasm(server.url).get('note-00000');
  await db.bulkDocs([shared], { new_edits: false });
  for (const doc of makeDocs(9, 1)) await db.put({ ...doc, ...fields });
  return { ...server, db };
}

/** Runs `task` while the first request to `path` is in flight. */
function during(couch, path, task) {
  const before = async () => void (await task());
  couch.faults.add({ when: { path }, action: { name: 'edit', before } });
}

for (const [storage, dbOptions] of Object.entries({
  kept: {},
  compacted: { auto_compaction: true },
  stemmed: { revs_limit: 1 },
})) {
  for (const [change, fields] of Object.entries({ edit: {}, deletion: { _deleted: true } })) {
    test(`sends the ${change} of a ${storage} revision in its place`, async (t) => {
      const { couch, database, url, db } = await setupPush(t, dbOptions);
      during(couch, /_revs_diff/, async () => {
        await edit(db, { text: 'edited' });
        await edit(db, fields);
      });

      const sentIds = [];
      await db.replicate
        .to(url)
        .on('change', ({ docs }) => sentIds.push(...docs.map(({ _id }) => _id)));

      assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
      assert.equal(sentIds.indexOf(EDITED_ID), 6);
    });
  }
}

test('sends the edit of a revision whose attachments were not read yet', async (t) => {
  const _attachments = { photo: makeSizedAttachment(100_000, 1) };
  const { couch, database, url, db } = await setupPush(
    t,
    { auto_compaction: true },
    { _attachments },
  );
  during(couch, /_bulk_docs/, () => edit(db, { text: 'edited' }));

  await db.replicate.to(url, { fastSync: { maxBufferBytes: 400_000 } });

  assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
});

test('sends the edit of a revision that a transform is decrypting', async (t) => {
  const { database, url, db } = await setupPush(t, { auto_compaction: true });
  /** @type {Promise<{ rev: string }>} */
  let editing;
  // Like crypto-pouch, this drops the history.
  async function outgoing({ _revisions, ...doc }) {
    if (_revisions && doc._id === EDITED_ID) await (editing ??= db.put(doc));
    return doc;
  }
  transformPouch.transform.call(db, { outgoing });

  await db.replicate.to(url);

  assert.equal(database.leaves(EDITED_ID)[0].rev, (await editing).rev);
});

test('does not complete without a document that is edited while its upload fails', async (t) => {
  const { couch, url, db } = await setupPush(t);
  during(couch, /_bulk_docs/, () => edit(db, { text: 'edited' }));
  couch.faults.add({
    when: (entry) => /_bulk_docs/.test(entry.url) && faults.requestContains(EDITED_ID)(entry),
    times: Infinity,
    action: faults.status(413),
  });

  await assert.rejects(db.replicate.to(url, { batch_size: 5 }), { status: 413 });
});

for (const [kind, options] of Object.entries({
  function: { filter: (doc) => doc.isShared },
  selector: { selector: { isShared: true } },
})) {
  for (const isShared of [true, false]) {
    test(`${isShared ? 'sends' : 'omits'} an edit according to the ${kind}`, async (t) => {
      const { couch, database, url, db } = await setupPush(
        t,
        { auto_compaction: true },
        { isShared: true },
      );
      during(couch, /_revs_diff/, () => edit(db, { isShared }));

      const push = db.replicate.to(url, options);
      await push;

      assert.equal(database.docs.has(EDITED_ID), isShared);
      assert.equal(push.fastSync.stats.goneRevisions.length, isShared ? 0 : 1);
    });
  }
}

test('keeps up with autosave, and sends no revision twice', async (t) => {
  const { url, db } = await setupPush(t, { auto_compaction: true });
  const push = db.replicate.to(url, { live: true, retry: true });
  await nextEvent(push, 'paused');
  const pushedSaves = [];
  push.on('change', ({ docs }) => pushedSaves.push(...docs.flatMap(({ saves }) => saves ?? [])));

  for (let saves = 1; saves <= 50; saves++) {
    await edit(db, { saves });
    await db.put({ _id: `history-${saves}` });
    await sleep(200);
  }
  push.cancel();
  await push;

  assert.ok(pushedSaves.at(-1) >= 40, `pushed ${pushedSaves}`);
  assert.equal(new Set(pushedSaves).size, pushedSaves.length);
});
