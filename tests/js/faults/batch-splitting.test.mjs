// Long lists in parts: what a server or a gateway refuses because of its length arrives in shorter
// ones, and what they say in between is taken neither for success nor for a document's end.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import transformPouch from 'transform-pouch';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const ways = /** @type {[string, any][]} */ ([
  ['engine', withWasm],
  ['without the engine', withoutWasm],
]);
const limit = { timeout: 60_000 };

for (const [what, action] of /** @type {const} */ ([
  ['413', faults.html(413)],
  ['a 502', faults.html(502)],
  ['a reset', faults.resetBeforeHandling()],
])) {
  test(`a proxy that takes 1 MB, and answers more with ${what}`, limit, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(600).map((doc) => ({ ...doc, text: 'x'.repeat(6_000) })));
    couch.faults.add({ when: ({ bytesIn }) => bytesIn > 2 ** 20, times: Infinity, action });
    await db.replicate.to(url);
    assert.equal(database.docs.size, 600);
  });
}

for (const status of [400, 413]) {
  test(`a gateway refuses one document with ${status}, in words of its own`, limit, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs([...makeDocs(20), { _id: 'large', text: 'x'.repeat(50_000) }]);
    const refusal = faults.status(status, { message: 'Request size limit exceeded' });
    couch.faults.add({ when: ({ bytesIn }) => bytesIn > 40_000, times: Infinity, action: refusal });
    await assert.rejects(db.replicate.to(url), { status });
    assert.equal(database.docs.size, 20);
    couch.faults.clear();
    await db.replicate.to(url);
    assert.equal(database.docs.size, 21);
  });
}

test('a document that the server never answers does not stop the others', limit, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs([
    ...makeDocs(20),
    { _id: 'large', text: 'x'.repeat(50_000) },
    ...makeDocs(20, 100),
  ]);
  couch.faults.add({
    when: ({ bytesIn }) => bytesIn > 40_000,
    times: Infinity,
    action: faults.hang(),
  });
  const push = db.replicate.to(url, { live: true, retry: true });
  await waitFor(t, () => database.docs.size === 40);
  push.cancel();
});

test('what is sent again is transformed once', limit, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(90));
  couch.faults.add({
    when: ({ bytesIn }) => bytesIn > 6_000,
    times: Infinity,
    action: faults.status(413),
  });
  const remote = new withWasm(url);
  const incoming = (/** @type {any} */ doc) => Object.assign(doc, { text: `sealed ${doc.text}` });
  transformPouch.transform.call(remote, { incoming });
  await db.replicate.to(remote);
  const texts = [...database.docs.keys()].map((id) => /** @type {any} */ (database.get(id)).text);
  assert.deepEqual(
    texts.sort(),
    makeDocs(90)
      .map(({ text }) => `sealed ${text}`)
      .sort(),
  );
});

for (const [how, PouchDB] of ways) {
  test(
    `a gateway's 404 without a reason is no word that a document is gone, ${how}`,
    limit,
    async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 30 });
      const db = createLocalDb(t, PouchDB);
      couch.faults.add({
        when: { path: /_bulk_get/ },
        times: Infinity,
        action: faults.status(404, { error: 'not_found', reason: 'missing' }),
      });
      const gateway = couch.faults.add({
        when: { path: /note-0000[3-5]/ },
        times: Infinity,
        action: faults.status(404, { error: 'not_found' }),
      });
      await assert.rejects(db.replicate.from(url));
      gateway.remove();
      await db.replicate.from(url);
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    },
  );
}

test("a gateway's 502 in the words of a refusal refuses no document", limit, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(40));
  const away = faults.status(502, { error: 'unauthorized', reason: 'the login service is away' });
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: 4, action: away });
  await db.replicate.to(url).catch(() => {});
  couch.faults.clear();
  await db.replicate.to(url);
  assert.equal(database.docs.size, 40);
});

for (const [how, PouchDB] of ways) {
  test(`an answer that lacks one of two leaves, ${how}`, limit, async (t) => {
    const { couch, database, url } = await setupServer(t);
    database.bulkDocs(
      ['a', 'b'].map((leaf) => makeReplicatedDoc('forked', [makeRev(1, leaf)])),
      { new_edits: false },
    );
    const db = createLocalDb(t, PouchDB);
    couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.truncateResults(1) });
    await db.replicate.from(url);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });
}

test("a diff in other words than CouchDB's", limit, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(30));
  couch.faults.add({
    when: { path: /_revs_diff/ },
    action: faults.status(200, { message: 'one moment' }),
  });
  await db.replicate.to(url);
  assert.equal(database.docs.size, 30);
});

test('many photos after many notes are written a few at a time', limit, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const photo = { content_type: 'image/png', data: Buffer.alloc(900_000, 1) };
  await db.bulkDocs(makeDocs(700));
  await db.bulkDocs(makeDocs(14, 1_000).map((doc) => ({ ...doc, _attachments: { photo } })));
  await db.replicate.to(url);
  assert.equal(database.docs.size, 714);
  const sizes = couch.findRequests(/_bulk_docs/).map(({ bytesIn }) => bytesIn);
  assert.ok(Math.max(...sizes) < 10_000_000, sizes.join(', '));
});

test('a cancelled push writes no further parts', limit, async (t) => {
  const { couch, url } = await setupServer(t, { latency: 10 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(100));
  couch.faults.add({
    when: ({ bytesIn }) => bytesIn > 1_000,
    times: Infinity,
    action: faults.status(413),
  });
  const writes = () =>
    couch.findRequests(/_bulk_docs/).filter(({ status }) => status === 201).length;
  const push = db.replicate.to(url);
  while (writes() < 2) await sleep(1);
  push.cancel();
  await push;
  const before = writes();
  await sleep(200);
  assert.ok(writes() <= before + 1, `${writes() - before} more writes`);
});
