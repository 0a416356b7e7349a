// Uploads must be short on a slow link. But smaller ones do not help against latency, so it must
// not be mistaken for a low bandwidth.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeLongDocs, setupServer } from '../../support/fixtures.mjs';
import { setupLink } from '../../support/link.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { nextEvent } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const DOC_COUNT = 3_000;
const BUILTIN_UPLOAD_COUNT = DOC_COUNT / 100;
/** A failed upload is split into four. */
const UPLOADS_PER_FAILURE = 4;

for (const [link, { roundTripMs, stallTimeout, failingUploads = [] }] of Object.entries({
  'a round trip of 1.8 s': { roundTripMs: 1_800 },
  'a round trip of 3 s': { roundTripMs: 3_000 },
  'a round trip of 12 s': { roundTripMs: 12_000 },
  'a round trip of more than half the timeout': { roundTripMs: 3_000, stallTimeout: 5_000 },
  'a round trip of 3 s and a failed upload': { roundTripMs: 3_000, failingUploads: [1] },
})) {
  test(`uploads stay large with ${link}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { roundTripMs });
    const db = createLocalDb(t, getPouchVariants(9).withWasm);
    await db.bulkDocs(makeDocs(DOC_COUNT));
    for (const after of failingUploads) {
      couch.faults.add({ when: { path: /_bulk_docs/ }, after, action: faults.status(502) });
    }

    await db.replicate.to(url, { fastSync: { stallTimeout } });

    const uploadCount = couch.countRequests(/_bulk_docs/);
    const maxCount = BUILTIN_UPLOAD_COUNT + failingUploads.length * UPLOADS_PER_FAILURE;
    assert.equal(database.docs.size, DOC_COUNT);
    assert.ok(uploadCount <= maxCount, `${uploadCount} uploads`);
  });
}

for (const writeMs of [1_200, 8_000]) {
  test(`uploads stay large if each takes ${writeMs} ms and every fourth fails`, async (t) => {
    const { database, url } = await setupServer(t);
    const PouchDB = getPouchVariants(9).withWasm;
    const db = createLocalDb(t, PouchDB);
    await db.bulkDocs(makeLongDocs(DOC_COUNT));
    let uploadCount = 0;
    async function fetch(requestUrl, init) {
      if (!requestUrl.endsWith('_bulk_docs')) return PouchDB.fetch(requestUrl, init);
      uploadCount += 1;
      const shouldFail = uploadCount % 4 === 0;
      await sleep(writeMs);
      if (shouldFail) return Response.json({ error: 'unavailable' }, { status: 503 });
      return PouchDB.fetch(requestUrl, init);
    }

    await db.replicate.to(new PouchDB(url, { fetch }));

    assert.equal(database.docs.size, DOC_COUNT);
    assert.ok(uploadCount <= BUILTIN_UPLOAD_COUNT, `${uploadCount} uploads`);
  });
}

test('an upload whose connection breaks late is retried in smaller parts', async (t) => {
  const { database, url } = await setupServer(t);
  const PouchDB = getPouchVariants(9).withWasm;
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs(makeLongDocs(100));
  const uploadLengths = [];
  async function fetch(requestUrl, init) {
    if (!requestUrl.endsWith('_bulk_docs')) return PouchDB.fetch(requestUrl, init);
    uploadLengths.push(init.body.length);
    if (uploadLengths.length > 1) return PouchDB.fetch(requestUrl, init);
    await sleep(10_000);
    throw new TypeError('Failed to fetch');
  }

  await db.replicate.to(new PouchDB(url, { fetch }));

  const [failedLength, retryLength] = uploadLengths;
  assert.equal(database.docs.size, 100);
  assert.ok(retryLength < failedLength / 2, `${retryLength} of ${failedLength} characters`);
});

test('uploads stay large behind a rate limit that delays requests', async (t) => {
  const { couch, database, url } = await setupServer(t);
  const PouchDB = getPouchVariants(9).withWasm;
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs(makeLongDocs(DOC_COUNT));
  let lastTurn = Promise.resolve();
  async function fetch(requestUrl, init) {
    lastTurn = lastTurn.then(() => sleep(1_000));
    await lastTurn;
    return PouchDB.fetch(requestUrl, init);
  }

  await db.replicate.to(new PouchDB(url, { fetch }));

  const uploadCount = couch.countRequests(/_bulk_docs/);
  assert.equal(database.docs.size, DOC_COUNT);
  assert.ok(uploadCount <= BUILTIN_UPLOAD_COUNT, `${uploadCount} uploads`);
});

/** Sets up a push through an uplink whose gateway ends requests after ten seconds. */
async function setupSlowPush(t, { docs = makeLongDocs(DOC_COUNT), bytesPerSecond }) {
  const { couch, database } = await setupServer(t);
  const db = createLocalDb(t, getPouchVariants(9).withWasm);
  await db.bulkDocs(docs);
  const uplink = { bytesPerSecond, roundTripMs: 100, timeoutCount: 0 };
  async function serveWithTimeout(request, response) {
    const timer = setTimeout(() => {
      uplink.timeoutCount += 1;
      request.socket.end('HTTP/1.1 504 Gateway Timeout\r\nConnection: close\r\n\r\n');
      request.socket.destroy();
    }, 10_000);
    await couch.serve(request, response);
    clearTimeout(timer);
  }
  const { origin } = await setupLink(t, serveWithTimeout, uplink);
  const remote = `${origin}/${database.name}`;
  return { database, db, remote, uplink };
}

test("no upload reaches a gateway's timeout when the bandwidth drops", async (t) => {
  const { database, db, remote, uplink } = await setupSlowPush(t, { bytesPerSecond: 150_000 });

  const push = db.replicate.to(remote);
  await nextEvent(push, 'change');
  await sleep(3_000);
  uplink.bytesPerSecond = 20_000;
  await push;

  assert.equal(database.docs.size, DOC_COUNT);
  assert.equal(uplink.timeoutCount, 0, "no upload should reach the gateway's timeout");
});

test("uploads do not grow back into a gateway's timeout", async (t) => {
  const { database, db, remote, uplink } = await setupSlowPush(t, { bytesPerSecond: 8_000 });

  const push = db.replicate.to(remote, { fastSync: { stallTimeout: 60_000 } });
  await nextEvent(push, 'change');
  const firstTimeoutCount = uplink.timeoutCount;
  await push;

  assert.equal(database.docs.size, DOC_COUNT);
  assert.ok(firstTimeoutCount > 0, 'the first uploads should be too large for this link');
  assert.equal(uplink.timeoutCount, firstTimeoutCount);
});

/** Returns documents of the given size. Their IDs differ from those of `makeLongDocs`. */
function makeLargeDocs(count, byteCount) {
  return makeDocs(count).map(({ _id }) => ({ _id: `large-${_id}`, text: 'x'.repeat(byteCount) }));
}

test('the time for a large document is not taken for the latency of small ones', async (t) => {
  const docs = [...makeLargeDocs(9, 400_000), ...makeLongDocs(DOC_COUNT)];
  const { database, db, remote, uplink } = await setupSlowPush(t, {
    docs,
    bytesPerSecond: 150_000,
  });

  await db.replicate.to(remote);

  assert.equal(database.docs.size, docs.length);
  assert.equal(uplink.timeoutCount, 0, "no upload should reach the gateway's timeout");
});
