// Tests servers, proxies and custom `fetch` functions that reject the plugin's optimized requests
// but accept those of PouchDB's built-in replicator. Also tests the limits on retries.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 45_000 };
/** The default `batch_size` of the built-in replicator. */
const BUILTIN_BATCH_SIZE = 100;
/** Server contents for tests that need `_revs_diff`, which the plugin skips for an empty target. */
const NON_EMPTY_SERVER = { docs: [{ _id: 'existing' }] };
const CANCEL_SCRIPT = fileURLToPath(
  new URL('../../support/subprocess/cancel-during-backoff.mjs', import.meta.url),
);

/** The requests that are rate limited in the backoff tests, and the direction that sends them. */
const THROTTLED_REQUESTS = [
  { requestName: '_bulk_docs', direction: 'to', path: /_bulk_docs/ },
  { requestName: '_bulk_get', direction: 'from', path: /_bulk_get/ },
  { requestName: 'an attachment', direction: 'from', path: /\/file|attachments=true/ },
];

/** CouchDB's response to a `_bulk_get` request that includes a corrupt document. */
const failAllResults = faults.mapJson((_json, { bodyJSON }) => ({
  results: bodyJSON.docs.map((requestedDoc) => ({
    id: requestedDoc.id,
    docs: [{ error: { ...requestedDoc, error: 'internal_fabric_error', reason: 'badarg' } }],
  })),
}));

/**
 * @param {number} sizeBytes
 * @param {number} [fillByte]
 */
function makeAttachment(sizeBytes, fillByte = 1) {
  return { content_type: 'image/png', data: Buffer.alloc(sizeBytes, fillByte).toString('base64') };
}

/**
 * Creates a document with one attachment named `file`.
 *
 * @param {string} id
 * @param {number} [sizeBytes]
 */
function makePhotoDoc(id, sizeBytes = 300_000) {
  return { _id: id, _attachments: { file: makeAttachment(sizeBytes) } };
}

/**
 * Returns whether a request lists more documents than the built-in replicator's would.
 *
 * @param {{ docs?: object[] }} [body] - Has `docs`, or one key per document for `_revs_diff`.
 */
function isLargeBatch(body) {
  return Object.keys(body?.docs ?? body ?? {}).length > BUILTIN_BATCH_SIZE;
}

/**
 * Pushes 220 documents, and checks that they can all be pulled into another database.
 *
 * @param {import('node:test').TestContext} t
 * @param {PouchDB.Static} PouchDB
 * @param {string | PouchDB.Database} remote
 */
async function assertRoundTrip(t, PouchDB, remote) {
  const source = createLocalDb(t, PouchDB);
  const target = createLocalDb(t, PouchDB);
  await source.bulkDocs(makeDocs(220));

  await source.replicate.to(remote);
  await target.replicate.from(remote);

  const { rows } = await target.allDocs({ startkey: 'note' });
  assert.equal(rows.length, 220);
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  for (const [failure, action] of Object.entries({
    'a connection reset': faults.resetBeforeHandling(),
    'a 404 page': faults.html(404),
    'a 422': faults.status(422),
    'a 408 page': faults.html(408),
  })) {
    test(
      `${variant}: uses smaller batches if large ones fail with ${failure}`,
      TIMEOUT,
      async (t) => {
        const { couch, url } = await setupServer(t, NON_EMPTY_SERVER);
        couch.faults.add({
          when: ({ bodyJSON }) => isLargeBatch(bodyJSON),
          times: Infinity,
          action,
        });

        await assertRoundTrip(t, PouchDB, url);

        assert.equal(couch.countRequests(/open_revs/), 0, 'no document is fetched individually');
      },
    );
  }

  test(
    `${variant}: uses smaller batches if a custom fetch throws for large ones`,
    TIMEOUT,
    async (t) => {
      const { url } = await setupServer(t, NON_EMPTY_SERVER);
      const fetch = (requestUrl, init) => {
        if (isLargeBatch(JSON.parse(init.body ?? '{}'))) throw new Error('too large');
        return PouchDB.fetch(requestUrl, init);
      };

      await assertRoundTrip(t, PouchDB, new PouchDB(url, { fetch }));
    },
  );

  test(
    `${variant}: pushes attachments if a custom fetch accepts only strings`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t);
      const fetch = (requestUrl, init) => {
        if (init.body && typeof init.body !== 'string') throw new TypeError('unsupported body');
        return PouchDB.fetch(requestUrl, init);
      };
      const db = createLocalDb(t, PouchDB);
      await db.put(makePhotoDoc('a'));

      await db.replicate.to(new PouchDB(url, { fetch }));

      assertSameDatabase(await takeSnapshot(db), takeServerSnapshot(database));
    },
  );

  test(
    `${variant}: fetches attachments individually if they do not fit in one response`,
    TIMEOUT,
    async (t) => {
      const _attachments = { a: makeAttachment(5_000, 1), b: makeAttachment(5_000, 2) };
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
    `${variant}: downloads an unchanged attachment only once without _bulk_get`,
    TIMEOUT,
    async (t) => {
      const { couch, database, url } = await setupServer(t);
      couch.faults.add({
        when: { path: /_bulk_get/ },
        times: Infinity,
        action: faults.status(405),
      });
      const db = createLocalDb(t, PouchDB);
      const rev1 = makeRev(1, 'a');
      const rev2 = makeRev(2, 'a');

      for (const history of [[rev1], [rev2, rev1]]) {
        const doc = makeReplicatedDoc('a', history, makePhotoDoc('a', 10));
        database.bulkDocs([doc], { new_edits: false });
        await db.replicate.from(url);
      }

      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
      assert.equal(couch.countRequests(/\/file/), 1);
    },
  );

  test(
    `${variant}: reports a revision that a gateway always omits as missing`,
    TIMEOUT,
    async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 20 });
      const hiddenRev = makeRev(1, 'a');
      database.bulkDocs(
        [
          makeReplicatedDoc('shared', [hiddenRev], { hidden: true }),
          makeReplicatedDoc('shared', [makeRev(1, 'b')]),
        ],
        { new_edits: false },
      );
      // The gateway also keeps only the first three results. The rest must not count as missing.
      const action = faults.mapJson(({ results }) => ({
        results: results.filter(({ docs }) => !docs[0].ok.hidden).slice(0, 3),
      }));
      couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action });

      const pull = createLocalDb(t, PouchDB).replicate.from(url);
      const result = await pull;

      assert.equal(result.docs_written, 21);
      assert.deepEqual(pull.fastSync.stats.goneRevisions, [`shared@${hiddenRev}`]);
    },
  );

  test(
    `${variant}: applies \`concurrency\` to document and attachment requests`,
    TIMEOUT,
    async (t) => {
      const { url } = await setupServer(t, {
        docs: [...makeDocs(600), makePhotoDoc('a', 10), makePhotoDoc('b', 10)],
      });
      const kindsInFlight = new Set();
      let overlaps = 0;
      const fetch = async (requestUrl, init) => {
        const kind = /_bulk_get|\/file/.exec(requestUrl)?.[0];
        if (kind && kindsInFlight.has(kind)) overlaps += 1;
        kindsInFlight.add(kind);
        await sleep(5);
        return PouchDB.fetch(requestUrl, init).finally(() => kindsInFlight.delete(kind));
      };
      const db = createLocalDb(t, PouchDB);

      await db.replicate.from(new PouchDB(url, { fetch }), { fastSync: { concurrency: 1 } });

      assert.equal(overlaps, 0);
    },
  );
}

test('uses the late response of a fetch that ignores the abort signal', TIMEOUT, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 10 });
  // Sends `_bulk_get` only after the plugin's timeout has fired.
  const fetch = async (requestUrl, { signal, ...init }) => {
    if (requestUrl.includes('_bulk_get')) {
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
    }
    return withWasm.fetch(requestUrl, init);
  };
  const db = createLocalDb(t, withWasm);
  const remote = new withWasm(url, { fetch });

  const result = await db.replicate.from(remote, { fastSync: { stallTimeout: 1000 } });

  assert.deepEqual([result.docs_written, couch.countRequests(/_bulk_get/)], [10, 1]);
});

test('isolates a document whose upload always resets the connection', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  couch.faults.add({
    when: ({ bytesIn }) => bytesIn > 200_000,
    times: Infinity,
    action: faults.resetBeforeHandling(),
  });
  const db = createLocalDb(t, withWasm);
  for (const docs of [makeDocs(20), [makePhotoDoc('a-photo')], makeDocs(5, 100)])
    await db.bulkDocs(docs);

  await assert.rejects(db.replicate.to(url), { id: 'a-photo' });

  assert.equal(database.docs.size, 20);
});

test('isolates an attachment that the server cannot read', TIMEOUT, async (t) => {
  const { couch, url } = await setupServer(t, {
    docs: ['before', 'corrupt', 'later'].map((id) => makePhotoDoc(id, 10)),
  });
  couch.faults.add({
    when: { path: /attachments=true|corrupt/ },
    times: Infinity,
    action: faults.status(500, { error: 'error', reason: 'badarg' }),
  });
  const db = createLocalDb(t, withWasm);

  await assert.rejects(db.replicate.from(url), /corrupt at 1-.*badarg/);

  const { rows } = await db.allDocs();
  assert.deepEqual(
    rows.map(({ id }) => id),
    ['before'],
  );
});

test('isolates a document that makes every result of its batch fail', TIMEOUT, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 60 });
  couch.faults.add({
    when: faults.requestContains('note-00030'),
    times: Infinity,
    action: failAllResults,
  });
  const db = createLocalDb(t, withWasm);

  await assert.rejects(db.replicate.from(url), /note-00030.*internal_fabric_error: badarg/);

  assert.equal((await db.info()).doc_count, 30);
});

test("many corrupt documents cost at most twice PouchDB's requests", TIMEOUT, async (t) => {
  async function countRequests(PouchDB) {
    const { couch, url } = await setupServer(t, { docs: 40 });
    couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action: failAllResults });
    const options = { live: true, retry: true, back_off_function: () => 5_000 };
    const pull = createLocalDb(t, PouchDB).replicate.from(url, options);
    await sleep(60_000);
    pull.cancel();
    return couch.countRequests(/./);
  }

  const [builtinCount, count] = [await countRequests(builtin), await countRequests(withWasm)];

  assert.ok(count <= 2 * builtinCount, `${count} requests, PouchDB ${builtinCount}`);
});

for (const { requestName, direction, path } of THROTTLED_REQUESTS) {
  test(`retries ${requestName} once, at the date in Retry-After`, TIMEOUT, async (t) => {
    const { couch, url } = await setupServer(t, { docs: [makePhotoDoc('a', 10)] });
    let retryAt = 0;
    const throttle = () => {
      // At least one second after the first request. HTTP dates have whole seconds.
      retryAt ||= Math.ceil(Date.now() / 1000 + 1) * 1000;
      if (Date.now() >= retryAt) return undefined;
      const headers = { 'Retry-After': new Date(retryAt).toUTCString() };
      return { status: 429, headers, body: '' };
    };
    const fault = couch.faults.add({
      when: { path },
      times: 3,
      action: { name: 'throttle', before: throttle },
    });
    const db = createLocalDb(t, withWasm);
    await db.put({ _id: 'local-doc' });

    const replication = db.replicate[direction](url);
    await replication;

    assert.ok(fault.hits >= 2);
    assert.equal(replication.fastSync.stats.retries, 1);
  });

  test(
    `lets the process exit after cancel() while waiting to retry ${requestName}`,
    TIMEOUT,
    async (t) => {
      const { couch, url } = await setupServer(t, { docs: [makePhotoDoc('a', 10)] });
      // The backoff is longer than the test's timeout, so a leftover timer fails the test.
      const fault = couch.faults.add({
        when: { path },
        times: Infinity,
        action: faults.status(429, {}, { 'Retry-After': '59' }),
      });

      const args = [CANCEL_SCRIPT, 'withWasm', direction, url];
      await promisify(execFile)(process.execPath, args, { signal: t.signal });

      assert.equal(fault.hits, 1);
    },
  );
}
