// Set-ups that reject the plugin's optimised requests but accept PouchDB's, and the limits of retrying.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const limit = { timeout: 45_000 };
const MULTIPART = /new_edits=false/;

/** @param {number} size @param {number} [fill] */
const file = (size, fill = 1) => ({
  content_type: 'image/png',
  data: Buffer.alloc(size, fill).toString('base64'),
});
/** @param {string} id @param {number} [size] */
const photo = (id, size = 300_000) => ({ _id: id, _attachments: { file: file(size) } });
/** Whether a request names more documents than PouchDB's do. @param {any} body */
const isLargeBatch = (body) => Object.keys(body?.docs ?? body ?? {}).length > 100;

/** Pushes 220 notes, and pulls them into another database. @param {import('node:test').TestContext} t @param {any} PouchDB @param {any} remote */
async function roundTrip(t, PouchDB, remote) {
  const [from, to] = [createLocalDb(t, PouchDB), createLocalDb(t, PouchDB)];
  await from.bulkDocs(makeDocs(220));
  await from.replicate.to(remote);
  await to.replicate.from(remote);
  assert.equal((await to.allDocs({ startkey: 'note' })).rows.length, 220);
}

for (const [mode, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  // The target is not empty, so that revisions are compared.
  const nonEmpty = { docs: [{ _id: 'existing' }] };

  for (const action of [
    faults.resetBeforeHandling(),
    faults.html(404),
    faults.status(422),
    faults.html(408),
  ]) {
    test(`${mode}: large batches fail with ${action.name}`, limit, async (t) => {
      const { couch, url } = await setupServer(t, nonEmpty);
      couch.faults.add({ when: ({ bodyJSON }) => isLargeBatch(bodyJSON), times: Infinity, action });
      await roundTrip(t, PouchDB, url);
      assert.equal(couch.countRequests(/open_revs/), 0);
    });
  }

  test(`${mode}: the app's fetch throws for large batches`, limit, async (t) => {
    const { url } = await setupServer(t, nonEmpty);
    const fetch = (/** @type {string} */ to, /** @type {any} */ init) => {
      if (isLargeBatch(JSON.parse(init.body ?? '{}'))) throw new Error('too large');
      return PouchDB.fetch(to, init);
    };
    await roundTrip(t, PouchDB, new PouchDB(url, { fetch }));
  });

  test(`${mode}: the app's fetch takes only text bodies`, limit, async (t) => {
    const { database, url } = await setupServer(t);
    const fetch = (/** @type {string} */ to, /** @type {any} */ init) => {
      if (init.body && typeof init.body !== 'string') throw new TypeError('unsupported body');
      return PouchDB.fetch(to, init);
    };
    const db = createLocalDb(t, PouchDB);
    await db.put(photo('a'));
    await db.replicate.to(new PouchDB(url, { fetch }));
    assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
  });

  test(
    `${mode}: a fetch that ignores the timeout's abort is awaited, not repeated`,
    limit,
    async (t) => {
      const { couch, url } = await setupServer(t, { docs: 10 });
      const fetch = async (/** @type {string} */ to, /** @type {any} */ { signal, ...init }) => {
        if (!to.includes('_bulk_get')) return PouchDB.fetch(to, init);
        await new Promise((resolve) => signal.addEventListener('abort', resolve));
        return PouchDB.fetch(to, init);
      };
      const result = await createLocalDb(t, PouchDB).replicate.from(new PouchDB(url, { fetch }), {
        fastSync: { stallTimeout: 1000 },
      });
      assert.deepEqual([result.docs_written, couch.countRequests(/_bulk_get/)], [10, 1]);
    },
  );

  for (const action of [
    faults.resetBeforeHandling(),
    faults.html(502),
    faults.status(307, {}, { Location: '/db/a?new_edits=false' }),
  ]) {
    test(`${mode}: multipart uploads fail with ${action.name}`, limit, async (t) => {
      const { couch, database, url } = await setupServer(t);
      couch.faults.add({ when: { path: MULTIPART }, times: Infinity, action });
      const db = createLocalDb(t, PouchDB);
      for (const id of ['a', 'b']) {
        couch.clearLog();
        await db.put(photo(id));
        await db.replicate.to(url);
      }
      assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
      assert.equal(couch.countRequests(MULTIPART), 0, 'the second push goes straight to JSON');
    });
  }

  test(`${mode}: CouchDB 3.2 gets no multipart uploads`, limit, async (t) => {
    const { couch, database, url } = await setupServer(t);
    couch.faults.add({
      when: { path: /^\/$/ },
      times: Infinity,
      action: faults.mapJson((greeting) => ({ ...greeting, version: '3.2.2' })),
    });
    const db = createLocalDb(t, PouchDB);
    await db.put(photo('a'));
    await db.replicate.to(url);
    assert.deepEqual([database.docs.size, couch.countRequests(MULTIPART)], [1, 0]);
  });

  test(
    `${mode}: a document whose upload always breaks the connection does not stop the others`,
    limit,
    async (t) => {
      const { couch, database, url } = await setupServer(t);
      couch.faults.add({
        when: ({ bytesIn }) => bytesIn > 200_000,
        times: Infinity,
        action: faults.resetBeforeHandling(),
      });
      const db = createLocalDb(t, PouchDB);
      await db.bulkDocs([photo('a-photo'), ...makeDocs(20)]);
      await assert.rejects(db.replicate.to(url), { message: /^a-photo: / });
      assert.equal(database.docs.size, 20);
    },
  );

  test(
    `${mode}: attachments that are too large for one response come one by one`,
    limit,
    async (t) => {
      const _attachments = { a: file(5_000, 1), b: file(5_000, 2) };
      const { couch, database, url } = await setupServer(t, {
        docs: [{ _id: 'report', _attachments }, ...makeDocs(5)],
      });
      couch.faults.add({
        when: { path: /attachments=true/ },
        times: Infinity,
        action: faults.truncate(8_000, { reset: true }),
      });
      const db = createLocalDb(t, PouchDB);
      await db.replicate.from(url);
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    },
  );

  test(
    `${mode}: the fallback does not download an attachment that the target has`,
    limit,
    async (t) => {
      const { couch, database, url } = await setupServer(t);
      couch.faults.add({
        when: { path: /_bulk_get/ },
        times: Infinity,
        action: faults.status(405),
      });
      const db = createLocalDb(t, PouchDB);
      for (const history of [[makeRev(1, 'a')], [makeRev(2, 'a'), makeRev(1, 'a')]]) {
        database.bulkDocs([makeReplicatedDoc('a', history, photo('a', 10))], { new_edits: false });
        await db.replicate.from(url);
      }
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
      assert.equal(couch.countRequests(/\/file/), 1);
    },
  );

  test(`${mode}: a damaged attachment does not stop other documents`, limit, async (t) => {
    const { couch, url } = await setupServer(t, {
      docs: [photo('damaged', 10), photo('intact', 10)],
    });
    couch.faults.add({
      when: { path: /attachments=true|damaged/ },
      times: Infinity,
      action: faults.status(500, { error: 'error', reason: 'badarg' }),
    });
    const db = createLocalDb(t, PouchDB);
    await assert.rejects(db.replicate.from(url), /damaged at 1-.*badarg/);
    await db.get('intact');
  });

  test(`${mode}: one damaged document causes an error in every row`, limit, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 60 });
    const toErrorRow = (/** @type {any} */ entry) => ({
      id: entry.id,
      docs: [{ error: { ...entry, error: 'internal_fabric_error', reason: 'badarg' } }],
    });
    const action = faults.mapJson((_, { bodyJSON }) => ({
      results: bodyJSON.docs.map(toErrorRow),
    }));
    couch.faults.add({ when: faults.containing('note-00030'), times: Infinity, action });
    const db = createLocalDb(t, PouchDB);
    await assert.rejects(db.replicate.from(url), /note-00030.*internal_fabric_error: badarg/);
    assert.equal((await db.info()).doc_count, 59);
  });

  test(
    `${mode}: a revision that a gateway always omits is reported as missing`,
    limit,
    async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 20 });
      database.bulkDocs(
        [
          makeReplicatedDoc('shared', [makeRev(1, 'a')], { hidden: true }),
          makeReplicatedDoc('shared', [makeRev(1, 'b')]),
        ],
        { new_edits: false },
      );
      // It also limits the number of results, which must not count as missing.
      const action = faults.mapJson(({ results }) => ({
        results: results.filter((/** @type {any} */ { docs }) => !docs[0].ok.hidden).slice(0, 3),
      }));
      couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action });
      const pull = createLocalDb(t, PouchDB).replicate.from(url);
      assert.equal((await pull).docs_written, 21);
      assert.deepEqual(pull.fastSync.stats.goneRevisions, [`shared@${makeRev(1, 'a')}`]);
    },
  );

  test(
    `${mode}: the error of an oversized document gives the reason and the revision`,
    limit,
    async (t) => {
      const { couch, url } = await setupServer(t);
      couch.faults.add({
        when: { path: /_bulk_docs/ },
        times: Infinity,
        action: faults.status(413, { error: 'document_too_large', reason: 'b' }),
      });
      const db = createLocalDb(t, PouchDB);
      const saved = await db.put({ _id: 'b' });
      await assert.rejects(db.replicate.to(url), {
        message: 'b: document_too_large',
        rev: saved.rev,
      });
    },
  );

  test(
    `${mode}: concurrency limits requests for documents and for attachments`,
    limit,
    async (t) => {
      const { url } = await setupServer(t, {
        docs: [...makeDocs(600), photo('a', 10), photo('b', 10)],
      });
      const running = new Set();
      let overlaps = 0;
      const fetch = async (/** @type {string} */ to, /** @type {any} */ init) => {
        const kind = /_bulk_get|\/file/.exec(to)?.[0];
        if (kind && running.has(kind)) overlaps += 1;
        running.add(kind);
        await sleep(5);
        return PouchDB.fetch(to, init).finally(() => running.delete(kind));
      };
      await createLocalDb(t, PouchDB).replicate.from(new PouchDB(url, { fetch }), {
        fastSync: { concurrency: 1 },
      });
      assert.equal(overlaps, 0);
    },
  );

  for (const [direction, path] of /** @type {const} */ ([
    ['to', /_bulk_docs/],
    ['from', /_bulk_get/],
    ['from', /\/file|attachments=true/],
  ])) {
    test(
      `${mode}: a date in Retry-After is honoured and the retry is counted: ${path}`,
      limit,
      async (t) => {
        const { couch, url } = await setupServer(t, { docs: [photo('a', 10)] });
        let retryAt = 0;
        const before = () => {
          retryAt ||= Math.ceil(Date.now() / 1000 + 1) * 1000;
          if (Date.now() >= retryAt) return undefined;
          return {
            status: 429,
            headers: { 'Retry-After': new Date(retryAt).toUTCString() },
            body: '',
          };
        };
        const fault = couch.faults.add({
          when: { path },
          times: 3,
          action: { name: 'throttle', before },
        });
        const db = createLocalDb(t, PouchDB);
        await db.put({ _id: 'mine' });
        const replication = db.replicate[direction](url);
        await replication;
        assert.ok(fault.hits >= 2);
        assert.equal(replication.fastSync.stats.retries, 1);
      },
    );

    test(
      `${mode}: cancelling during a backoff lets the process exit: ${path}`,
      limit,
      async (t) => {
        const { couch, url } = await setupServer(t, { docs: [photo('a', 10)] });
        // Longer than the test may take.
        const fault = couch.faults.add({
          when: { path },
          times: Infinity,
          action: faults.status(429, {}, { 'Retry-After': '59' }),
        });
        const child = fileURLToPath(
          new URL('../../support/subprocess/cancel-during-backoff.mjs', import.meta.url),
        );
        await promisify(execFile)(process.execPath, [child, mode, direction, url], {
          signal: t.signal,
        });
        assert.equal(fault.hits, 1);
      },
    );
  }
}
