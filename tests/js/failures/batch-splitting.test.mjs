// Tests that a batch is split if a server or gateway rejects it for its size, and that a gateway's
// own responses are not mistaken for a success, a denied document or a missing document.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import transformPouch from 'transform-pouch';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 60_000 };

/**
 * Creates a fault condition that matches requests whose body exceeds a size.
 *
 * @param {number} maxBytes
 * @returns {import('../../../tools/servers/fake-couchdb/faults.mjs').Condition}
 */
function bodyLargerThan(maxBytes) {
  return ({ bytesIn }) => bytesIn > maxBytes;
}

for (const status of [400, 413]) {
  test(
    `isolates a document that a gateway rejects with a custom ${status} body`,
    TIMEOUT,
    async (t) => {
      const { couch, database, url } = await setupServer(t);
      const db = createLocalDb(t, withWasm);
      await db.bulkDocs([...makeDocs(20), { _id: 'large', text: 'x'.repeat(50_000) }]);
      couch.faults.add({
        when: bodyLargerThan(40_000),
        times: Infinity,
        action: faults.status(status, { message: 'Request size limit exceeded' }),
      });

      await assert.rejects(db.replicate.to(url), { status });
      assert.equal(database.docs.size, 20);

      couch.faults.clear();
      await db.replicate.to(url);
      assert.equal(database.docs.size, 21);
    },
  );
}

test('applies a transform only once to documents that are resent', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(90));
  couch.faults.add({ when: bodyLargerThan(6_000), times: Infinity, action: faults.status(413) });
  const remote = new withWasm(url);
  // The transform modifies its argument, so applying it twice would add the prefix twice.
  const incoming = (doc) => Object.assign(doc, { text: `prefix ${doc.text}` });
  transformPouch.transform.call(remote, { incoming });

  await db.replicate.to(remote);

  const storedTexts = [...database.docs.keys()].map((id) => database.get(id).text);
  const expectedTexts = makeDocs(90).map(({ text }) => `prefix ${text}`);
  assert.deepEqual(storedTexts.sort(), expectedTexts.sort());
});

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(
    `${variant}: does not treat a 404 without a reason as a missing document`,
    TIMEOUT,
    async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 30 });
      const db = createLocalDb(t, PouchDB);
      // Without `_bulk_get`, the plugin fetches documents individually.
      couch.faults.add({
        when: { path: /_bulk_get/ },
        times: Infinity,
        action: faults.status(404, { error: 'not_found', reason: 'missing' }),
      });
      const gatewayFault = couch.faults.add({
        when: { path: /note-0000[3-5]/ },
        times: Infinity,
        action: faults.status(404, { error: 'not_found' }),
      });

      await assert.rejects(db.replicate.from(url));

      gatewayFault.remove();
      await db.replicate.from(url);
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    },
  );
}

test('does not treat a 502 with an "unauthorized" body as a denied write', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(40));
  couch.faults.add({
    when: { path: /_bulk_docs/ },
    times: 4,
    action: faults.status(502, { error: 'unauthorized', reason: 'the login service is down' }),
  });

  // The first push may fail, but its checkpoint must not skip any document.
  await db.replicate.to(url).catch(() => {});
  couch.faults.clear();
  await db.replicate.to(url);

  assert.equal(database.docs.size, 40);
});

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`${variant}: fetches a conflicting leaf that a response omitted`, TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const leaves = ['a', 'b'].map((seed) => makeReplicatedDoc('conflicted', [makeRev(1, seed)]));
    database.bulkDocs(leaves, { new_edits: false });
    const db = createLocalDb(t, PouchDB);
    couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.truncateResults(1) });

    await db.replicate.from(url);

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });
}

test('does not treat unrelated JSON from _revs_diff as an empty diff', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(30));
  couch.faults.add({
    when: { path: /_revs_diff/ },
    action: faults.status(200, { message: 'please wait' }),
  });

  await db.replicate.to(url);

  assert.equal(database.docs.size, 30);
});

test(
  'limits the request size when large attachments follow small documents',
  TIMEOUT,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const photo = { content_type: 'image/png', data: Buffer.alloc(900_000, 1) };
    await db.bulkDocs(makeDocs(700));
    await db.bulkDocs(makeDocs(14, 1_000).map((doc) => ({ ...doc, _attachments: { photo } })));

    await db.replicate.to(url);

    assert.equal(database.docs.size, 714);
    const requestSizes = couch.findRequests(/_bulk_docs/).map(({ bytesIn }) => bytesIn);
    assert.ok(Math.max(...requestSizes) < 10_000_000, `request sizes: ${requestSizes.join(', ')}`);
  },
);

test('stops sending the rest of a split batch after cancel()', TIMEOUT, async (t) => {
  const { couch, url } = await setupServer(t, { roundTripMs: 10 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(100));
  couch.faults.add({ when: bodyLargerThan(1_000), times: Infinity, action: faults.status(413) });
  const countWrites = () =>
    couch.findRequests(/_bulk_docs/).filter(({ status }) => status === 201).length;
  const push = db.replicate.to(url);
  await waitWhile(() => countWrites() < 2, 1);

  push.cancel();
  await push;

  const writesAtCancel = countWrites();
  await sleep(200);
  // One request may already have been in flight.
  const lateWrites = countWrites() - writesAtCancel;
  assert.ok(lateWrites <= 1, `${lateWrites} writes after cancel()`);
});

test('asks a small server for no more documents at once than `batch_size`', async (t) => {
  const largeDocs = makeDocs(100, 600).map((doc) => ({ ...doc, text: 'x'.repeat(20_000) }));
  const { couch, url } = await setupServer(t, { docs: [...makeDocs(600), ...largeDocs] });
  const db = createLocalDb(t, withWasm);

  const result = await db.replicate.from(url, { batch_size: 50, batches_limit: 50 });

  const sizes = couch.findRequests(/_bulk_get/).map(({ bodyJSON }) => bodyJSON.docs.length);
  assert.deepEqual([result.docs_written, Math.max(...sizes)], [700, 50]);
});
