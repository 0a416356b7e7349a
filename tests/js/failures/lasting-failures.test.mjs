// Tests that the app hears of a failure when it happens, and little is sent until then.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 120_000 };
const LIVE = { live: true, retry: true, back_off_function: () => 1_000 };
const PHOTO_BYTES = 270_000;
const DISK_FULL = { error: 'enospc', reason: 'no space left on device' };

/** A write holds only a few photos, as it does if they have several megabytes. */
const SMALL_BUFFER = { maxBufferBytes: 2_000_000 };

function makePhotos(count) {
  return Array.from({ length: count }, (_, index) => {
    const data = Buffer.alloc(PHOTO_BYTES, index).toString('base64');
    return { _id: `photo-${index}`, _attachments: { file: { content_type: 'image/jpeg', data } } };
  });
}

const isPhotoUpload = ({ bytesIn }) => bytesIn > PHOTO_BYTES;

function refuse(couch, when, status = 500) {
  return couch.faults.add({ when, times: Infinity, action: faults.status(status, DISK_FULL) });
}

async function setupPush(t, docs) {
  const db = createLocalDb(t, withWasm);
  for (const doc of docs) await db.put(doc);
  return { db, ...(await setupServer(t)) };
}

function recordActivity(emitter) {
  const events = [];
  emitter.on('active', () => events.push('active'));
  emitter.on('paused', (error) => events.push(error ? 'paused(error)' : 'paused'));
  return events;
}

for (const filesLast of [false, true]) {
  describe(`30 refused photos, with filesLast: ${filesLast}`, TIMEOUT, () => {
    const fastSync = { ...SMALL_BUFFER, filesLast };

    test('a live push reports the first, backs off, and only lets notes pass with filesLast', async (t) => {
      const { couch, database, db, url } = await setupPush(t, [
        ...makePhotos(30),
        { _id: 'behind' },
      ]);
      const refusal = refuse(couch, isPhotoUpload);
      const push = db.replicate.to(url, { ...LIVE, back_off_function: () => 30_000, fastSync });

      const error = await waitForEvent(push, 'paused');
      assert.equal(error?.name, 'enospc');
      assert.equal(push.fastSync.status.error?.name, 'enospc');
      assert.ok(refusal.hits <= 4, `${refusal.hits} uploads until the error`);

      const shownErrors = new Set();
      push.on('status', (status) => shownErrors.add(status.error?.name));
      await sleep(300_000);
      assert.equal(database.docs.has('behind'), filesLast);
      assert.ok(refusal.hits <= 65, `${refusal.hits} uploads in five minutes`);
      await db.put({ _id: 'later' });
      await sleep(10_000);
      assert.equal(database.docs.has('later'), filesLast);
      assert.deepEqual([...shownErrors], ['enospc']);

      refusal.remove();
      await waitForEvent(push, 'paused', (lastError) => !lastError);
      assert.equal(database.docs.size, 32);
      assert.equal(push.fastSync.status.error, null);
      push.cancel();
    });

    test("a one-shot push ends with the server's error", async (t) => {
      const { couch, db, url } = await setupPush(t, [{ _id: 'first' }, ...makePhotos(30)]);
      const refusal = refuse(couch, isPhotoUpload, 413);

      await assert.rejects(db.replicate.to(url, { fastSync }), { status: 413, name: 'enospc' });

      assert.ok(refusal.hits <= 15, `${refusal.hits} uploads`);
    });

    test('error rows end a one-shot push too', async (t) => {
      const { database, db, url } = await setupPush(t, makePhotos(30));
      const sentIds = new Set();
      database.isShardBusy = (id) => Boolean(sentIds.add(id));

      await assert.rejects(db.replicate.to(url, { fastSync }));

      assert.ok(sentIds.size <= 15, `${sentIds.size} photos were sent`);
    });

    test('a live pull reports them, and only lets a note pass with filesLast', async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: makePhotos(30) });
      database.put({ _id: 'behind' });
      const refusal = refuse(couch, { path: /photo-|attachments=true/ }, 403);
      const db = createLocalDb(t, withWasm);
      const pull = db.replicate.from(url, { ...LIVE, fastSync });

      assert.equal((await waitForEvent(pull, 'paused'))?.status, 403);
      await sleep(120_000);
      assert.equal((await db.info()).doc_count, filesLast ? 1 : 0);

      refusal.remove();
      await waitForEvent(pull, 'paused', (error) => !error);
      assert.equal((await db.info()).doc_count, 31);
      pull.cancel();
    });
  });
}

test('a deletion does not pass the files that have ended an attempt', TIMEOUT, async (t) => {
  const deletion = { _id: 'original', _deleted: true };
  const docs = [...makePhotos(10), deletion, ...makePhotos(12).slice(10)];
  const { couch, database, db, url } = await setupPush(t, docs);
  refuse(couch, isPhotoUpload);

  // Without checkpoints, each attempt reads the whole feed.
  const push = db.replicate.to(url, { ...LIVE, checkpoint: false, fastSync: { filesLast: true } });
  await sleep(60_000);
  push.cancel();

  assert.equal(database.docs.size, 0);
});

test('a one-shot push ends at its first failing document', TIMEOUT, async (t) => {
  const { couch, database, db, url } = await setupPush(t, [...makePhotos(1), ...makeDocs(20)]);
  refuse(couch, isPhotoUpload);
  const push = db.replicate.to(url, { batch_size: 10 });
  const events = recordActivity(push);

  await assert.rejects(push, { id: 'photo-0' });

  assert.deepEqual([events, database.docs.size], [['active'], 0]);
});

test(
  'a pull with batch_size reports a failure before the rest of its batch',
  TIMEOUT,
  async (t) => {
    const docs = [{ _id: 'broken' }, ...makeDocs(40)];
    const { couch, url } = await setupServer(t, { docs });
    refuse(couch, ({ path, bodyJSON }) =>
      JSON.stringify([path, bodyJSON?.docs]).includes('broken'),
    );
    const isLast = ({ path, bodyJSON }) =>
      JSON.stringify([path, bodyJSON?.docs]).includes(docs.at(-1)._id);
    couch.faults.add({ when: isLast, times: Infinity, action: faults.delay(15_000) });
    const db = createLocalDb(t, withWasm);
    const pull = db.replicate.from(url, { ...LIVE, batch_size: 100 });

    const error = await waitForEvent(pull, 'paused');

    assert.equal(error?.name, 'enospc');
    await assert.rejects(db.get(docs.at(-1)._id), { status: 404 });
    pull.cancel();
  },
);

test('a quota ends a one-shot push despite an earlier success', TIMEOUT, async (t) => {
  const { couch, database, db, url } = await setupPush(t, []);
  await db.bulkDocs(makeDocs(600));
  const isOverQuota = (request) => request.url.includes('_bulk_docs') && database.docs.size > 0;
  const refusal = refuse(couch, isOverQuota, 403);

  await assert.rejects(db.replicate.to(url), { status: 403, name: 'enospc' });

  assert.ok(refusal.hits <= 25, `${refusal.hits} uploads`);
});

for (const count of [5, 50]) {
  test(`${count} documents keep their order once the server has recovered`, TIMEOUT, async (t) => {
    const docs = makeDocs(count);
    const { couch, database, db, url } = await setupPush(t, docs);
    const outage = refuse(couch, { path: /_bulk_docs/ });
    const push = db.replicate.to(url, LIVE);
    for (let round = 0; round < 3; round += 1) await waitForEvent(push, 'requestError');

    outage.remove();
    await waitForEvent(push, 'paused', (error) => !error);
    push.cancel();

    assert.deepEqual(
      [...database.docs.keys()],
      docs.map(({ _id }) => _id),
    );
  });
}

test('a sync reports a failing upload while its pull is busy', TIMEOUT, async (t) => {
  const { couch, database, db, url } = await setupPush(t, makePhotos(1));
  database.bulkDocs(makeDocs(5));
  refuse(couch, isPhotoUpload);
  couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.delay(10_000) });
  const sync = db.sync(url, LIVE);
  const events = recordActivity(sync);

  await waitForEvent(sync, 'paused');

  assert.equal((await db.info()).doc_count, 1);
  assert.deepEqual(events, ['active', 'paused(error)', 'active']);
  sync.cancel();
});

test('emits "active" when the upload of a skipped file resumes', TIMEOUT, async (t) => {
  const { couch, database, db, url } = await setupPush(t, makePhotos(1));
  const upload = couch.faults.add({ when: isPhotoUpload, times: Infinity, action: faults.hang() });
  const sync = db.sync(url, { ...LIVE, fastSync: { filesLast: true } });
  const events = recordActivity(sync);
  await sleep(5_000);
  couch.goOffline();
  await waitForEvent(sync.push, 'paused');

  couch.goOnline();
  await waitFor(t, () => upload.hits === 2);
  await sleep(1_500);

  assert.equal(database.docs.size, 0);
  assert.equal(events.at(-1), 'active');
  sync.cancel();
});

test('a copy between servers fails soon if only its source is down', TIMEOUT, async (t) => {
  const [source, target] = [await setupServer(t), await setupServer(t)];
  const action = faults.resetBeforeHandling();
  source.couch.faults.add({ when: () => true, times: Infinity, action });
  const remote = new withWasm(source.url, { skip_setup: true });

  const startedAt = performance.now();
  await assert.rejects(remote.replicate.to(target.url, { live: true, since: 0 }), {
    code: 'fast_sync_network',
  });

  const elapsedMs = performance.now() - startedAt;
  assert.ok(elapsedMs <= 5_000, `took ${elapsedMs} ms`);
});
