// Tests pushes to a server that denies some documents. A denial is final, so neither skipping nor
// restarting may cause one, and it is no progress.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeFileDoc } from '../../support/fixtures.mjs';
import { testParity } from '../../support/parity.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { collectEvents, findIdsMissingOnServer } from '../../support/replication.mjs';
import '../../support/virtual-time.mjs';

const PHOTO_BYTES = 300_000;
const FILES_LAST = { fastSync: { filesLast: true } };
const isPhotoUpload = ({ bytesIn }) => bytesIn > PHOTO_BYTES;

function expecting(expected) {
  return { roundTripMs: 100, check: (result) => assert.deepEqual(result, expected) };
}

/** `isDenied` gets a document, and all those of its request. */
function deny({ couch, database }, isDenied, { photoUploadMs = 0 } = {}) {
  const before = async (entry) => {
    if (isPhotoUpload(entry)) await sleep(photoUploadMs);
    const { docs } = entry.bodyJSON;
    const denied = docs.filter((doc) => isDenied(doc, docs));
    database.bulkDocs(
      docs.filter((doc) => !denied.includes(doc)),
      { new_edits: false },
    );
    const body = denied.map(({ _id, _rev }) => ({ id: _id, rev: _rev, error: 'forbidden' }));
    return { status: 201, headers: {}, body };
  };
  const action = { name: 'gateway', before };
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });
}

function denyOrphans(context, options) {
  const isOrphan = ({ parent }, docs) =>
    parent && !context.database.docs.has(parent) && !docs.some(({ _id }) => _id === parent);
  deny(context, isOrphan, options);
}

testParity(
  'with filesLast, a comment arrives although an edit has moved its photo behind it',
  async (context) => {
    const { db, url, database } = context;
    denyOrphans(context);
    await db.put(makeFileDoc('photo', 10 * PHOTO_BYTES));
    await db.put({ _id: 'comment', parent: 'photo' });
    await db.put({ ...(await db.get('photo')), caption: 'edited' });

    await db.replicate.to(url, FILES_LAST);

    return findIdsMissingOnServer(db, database);
  },
  expecting([]),
);

for (const delayMs of [1_900, 2_000, 2_100]) {
  testParity(
    `with filesLast, a comment arrives that is saved ${delayMs} ms into the upload of its photo`,
    async (context) => {
      const { db, url, database } = context;
      denyOrphans(context, { photoUploadMs: 2_000 });
      const push = db.replicate.to(url, { live: true, retry: true, ...FILES_LAST });
      const denials = collectEvents(push, 'denied');
      await waitForEvent(push, 'paused');

      await db.put(makeFileDoc('photo', PHOTO_BYTES));
      await sleep(delayMs);
      await db.put({ _id: 'comment', parent: 'photo' });
      await sleep(20_000);
      push.cancel();

      return { denials, missing: await findIdsMissingOnServer(db, database) };
    },
    expecting({ denials: [], missing: [] }),
  );
}

for (const [request, when] of Object.entries({
  'the upload of a photo': isPhotoUpload,
  'the checkpoint': { method: 'PUT', path: /_local/ },
})) {
  testParity(
    `a push fails if an index is denied and ${request} is always dropped`,
    async (context) => {
      const { db, url, couch } = context;
      couch.faults.add({ when, times: Infinity, action: faults.resetBeforeHandling() });
      deny(context, ({ _id }) => _id.startsWith('_design/'));
      await db.put({ _id: '_design/index', views: {} });
      await db.bulkDocs([...makeDocs(5), makeFileDoc('photo', PHOTO_BYTES)]);

      const push = db.replicate.to(url, FILES_LAST);
      const end = push.then(
        () => 'complete',
        () => 'failed',
      );
      const outcome = await Promise.race([end, sleep(120_000, 'running')]);
      push.cancel();
      return outcome;
    },
    expecting('failed'),
  );
}
