// Tests gateways, rate limits and custom `fetch` functions that work with PouchDB's built-in
// replicator, and must therefore also work with the plugin.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { recordEvents, waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb, createPouchVariants } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = createPouchVariants();
const users = { anna: { password: 'secret', roles: ['_admin'] } };
const unauthorized = faults.status(401, {
  error: 'unauthorized',
  reason: 'Name or password is incorrect.',
});
const SERVER_INFO_PATH = /^\/$/;
const DATABASE_INFO_PATH = /^\/db\/$/;

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  const isPlanned = PouchDB === withWasm;
  describe(variant, { concurrency: 4, timeout: 120_000 }, () => {
    for (const { fastSync, expectedPeak } of [
      { fastSync: {}, expectedPeak: 16 },
      { fastSync: { concurrency: 2 }, expectedPeak: 2 },
    ]) {
      test(`downloads ${expectedPeak} small attachments in parallel through a custom fetch with options ${JSON.stringify(fastSync)}`, async (t) => {
        const { url } = await setupServer(t);
        const attachments = Array.from({ length: 16 }, (_, index) => [
          index,
          { content_type: 'image/png', data: Buffer.alloc(20_000, index) },
        ]);
        await new PouchDB(url).put({ _id: 'album', _attachments: Object.fromEntries(attachments) });
        let inFlight = 0;
        let peakInFlight = 0;
        // In Node, PouchDB cannot store the attachments that the global `fetch` returns.
        const { fetch } = isPlanned ? globalThis : PouchDB;
        const countingFetch = (requestUrl, init) => {
          if (!requestUrl.includes('/album/')) return fetch(requestUrl, init);
          inFlight += 1;
          peakInFlight = Math.max(peakInFlight, inFlight);
          return fetch(requestUrl, init).finally(() => {
            inFlight -= 1;
          });
        };
        const db = createLocalDb(t, PouchDB);

        await db.replicate.from(new PouchDB(url, { fetch: countingFetch }), { fastSync });

        assert.equal(peakInFlight, expectedPeak);
      });
    }

    for (const [failure, action] of Object.entries({
      'returns a 401': unauthorized,
      'returns a 503 page': faults.html(503),
      ...(isPlanned && { 'never responds': faults.hang() }),
    })) {
      test(`completes a sync if GET / ${failure}`, async (t) => {
        const { couch } = await setupServer(t, { docs: 5, users });
        couch.faults.add({ when: { path: SERVER_INFO_PATH }, times: Infinity, action });
        const db = createLocalDb(t, PouchDB);
        await db.put({ _id: 'local-doc' });

        const { pull, push } = await db.sync(couch.dbUrl('db', { user: 'anna' }), {
          fastSync: { stallTimeout: 2000 },
        });

        assert.deepEqual([pull.docs_written, push.docs_written], [5, 1]);
      });
    }

    test('keeps replicating if another database on the server returns a 401', async (t) => {
      const { couch } = await setupServer(t, { users });
      couch.faults.add({ when: { path: /^\/shared/ }, times: Infinity, action: unauthorized });
      const db = createLocalDb(t, PouchDB);
      const push = db.replicate.to(couch.dbUrl('db', { user: 'anna' }), { live: true });
      await waitForEvent(push, 'paused');

      const otherDb = createLocalDb(t, PouchDB);
      const unauthorizedUrl = couch.dbUrl('shared', { user: 'anna' });
      await assert.rejects(otherDb.replicate.from(unauthorizedUrl), { status: 401 });

      // Including `push` in the race fails the test immediately if the replication fails.
      const pushedChange = Promise.race([waitForEvent(push, 'change'), push]);
      await Promise.all([pushedChange, db.put({ _id: 'note' })]);
      push.cancel();
    });

    test('replicates while another database on the server does not respond', async (t) => {
      const { couch, url } = await setupServer(t, { docs: 3 });
      const fault = couch.faults.add({
        when: { path: /^\/slow/ },
        times: Infinity,
        action: faults.hang(),
      });
      const stalledPull = createLocalDb(t, PouchDB).replicate.from(couch.dbUrl('slow'), {
        fastSync: { stallTimeout: 600_000 },
      });
      await waitWhile(() => fault.hits < (isPlanned ? 2 : 1), 10);

      const result = await createLocalDb(t, PouchDB).replicate.from(url);

      assert.equal(result.docs_written, 3);
      stalledPull.cancel();
    });

    for (const status of [400, 422, 504]) {
      test(`falls back to the built-in _changes parameters after a ${status}, also when live`, async (t) => {
        const { couch, database, url } = await setupServer(t, { docs: 250 });
        // Rejects the parameters that the built-in replicator does not send by default.
        couch.faults.add({
          when: ({ query }) => Number(query.limit) > 100 || 'seq_interval' in query,
          times: Infinity,
          action: faults.status(status),
        });

        // Including `pull` in each race fails the test immediately if the replication fails.
        const pull = createLocalDb(t, PouchDB).replicate.from(url, { live: true });
        await Promise.race([waitForEvent(pull, 'paused'), pull]);

        database.bulkDocs(makeDocs(250, 1000));
        const allWritten = waitForEvent(pull, 'change', (change) => change.docs_written === 500);
        await Promise.race([allWritten, pull]);
        pull.cancel();
      });
    }

    test('reports an outage without first retrying every queued attachment', async (t) => {
      const docs = makeDocs(40).map((doc) => ({
        ...doc,
        _attachments: { file: { content_type: 'image/png', data: btoa(doc._id) } },
      }));
      const { url } = await setupServer(t, { docs });
      let failedRequests = 0;
      // The outage starts with the first request for an attachment.
      const fetch = async (requestUrl, init) => {
        const isOffline = failedRequests > 0 || requestUrl.includes('/file');
        if (!isOffline) return PouchDB.fetch(requestUrl, init);
        failedRequests += 1;
        throw new TypeError('Failed to fetch');
      };
      const db = createLocalDb(t, PouchDB);
      const remote = new PouchDB(url, { fetch });

      await assert.rejects(db.replicate.from(remote).then(), /Failed to fetch/);

      assert.ok(failedRequests < 2 * docs.length, `${failedRequests} failed requests`);
    });

    test('waits for _changes from a slow fetch that cannot be aborted', async (t) => {
      const { url } = await setupServer(t, { docs: 20 });
      // Like a `fetch` that buffers the response, it shows no progress within `stallTimeout`.
      const fetch = async (requestUrl, init) => {
        if (requestUrl.includes('_changes')) await sleep(1100);
        return PouchDB.fetch(requestUrl, { ...init, signal: undefined });
      };
      const db = createLocalDb(t, PouchDB);
      const remote = new PouchDB(url, { fetch });

      const result = await db.replicate.from(remote, { fastSync: { stallTimeout: 1000 } });

      assert.equal(result.docs_written, 20);
    });

    test('accepts a custom fetch whose response has only ok, status and json()', async (t) => {
      const { url } = await setupServer(t, { docs: 20 });
      const fetch = async (requestUrl, init) => {
        const response = await PouchDB.fetch(requestUrl, init);
        return {
          ok: response.ok,
          status: response.status,
          body: null,
          json: () => response.json(),
        };
      };
      const db = createLocalDb(t, PouchDB);

      const { pull } = await db.sync(new PouchDB(url, { fetch }));

      assert.equal(pull.docs_written, 20);
    });

    test('continues with the token that a custom fetch renews after a 401', async (t) => {
      const { couch, url } = await setupServer(t, { docs: 5 });
      const db = createLocalDb(t, PouchDB);
      let token = 'valid';
      const fetch = async (requestUrl, init) => {
        init.headers.set('x-token', token);
        const response = await PouchDB.fetch(requestUrl, init);
        if (response.status === 401) token = 'valid';
        return response;
      };
      couch.faults.add({
        when: ({ headers }) => headers['x-token'] === 'expired',
        times: Infinity,
        action: faults.status(401, { error: 'unauthorized', reason: 'expired' }),
      });
      const remote = new PouchDB(url, { fetch, skip_setup: true });

      for (const id of ['first sync', 'second sync']) {
        await db.put({ _id: id });
        token = 'expired';
        const { push } = await db.sync(remote);
        assert.equal(push.docs_written, 1);
      }
    });

    for (const [requestName, path] of Object.entries({
      'GET /': SERVER_INFO_PATH,
      'GET /db/': DATABASE_INFO_PATH,
      _changes: /_changes/,
      _local: /_local/,
      _revs_diff: /_revs_diff/,
      _bulk_get: /_bulk_get/,
      _bulk_docs: /_bulk_docs/,
    })) {
      test(`recovers without an unhandled rejection if ${requestName} returns null`, async (t) => {
        const { couch, database, url } = await setupServer(t, { docs: 3 });
        couch.faults.add({ when: { path }, times: 2, action: faults.mapJson(() => null) });
        const db = createLocalDb(t, PouchDB);
        await db.put({ _id: 'local-doc' });

        await db.sync(url, { retry: true, back_off_function: () => 10 });

        assert.deepEqual([(await db.info()).doc_count, database.docs.size], [4, 4]);
      });
    }

    test('pushes with skip_setup if `GET /db/` gets no response', async (t) => {
      const { couch, database, url } = await setupServer(t);
      const when = { path: DATABASE_INFO_PATH };
      couch.faults.add({ when, times: Infinity, action: faults.hang() });
      const db = createLocalDb(t, PouchDB);

      // The second push knows the server, and starts with other requests.
      for (const firstNumber of [0, 100]) {
        await db.bulkDocs(makeDocs(30, firstNumber));
        couch.clearLog();
        const remote = new PouchDB(url, { skip_setup: true });

        // A push that waited for this timeout would send the request again.
        await db.replicate.to(remote, { batch_size: 10, fastSync: { stallTimeout: 60_000 } });

        assert.equal(database.docs.size, (await db.info()).doc_count);
        assert.ok(couch.countRequests(/^GET \/db\/$/) <= 1);
      }
    });

    test("exposes the server's error name as `error.error`", async (t) => {
      const { couch } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      const remote = new PouchDB(couch.dbUrl('absent'), { skip_setup: true });

      const { error } = await recordEvents(db.replicate.from(remote)).ended;

      /** @type {Partial<import('../../../dist/index.js').FastSyncError>} */
      const expected = { error: 'not_found', code: isPlanned ? 'fast_sync_status' : undefined };
      assert.deepEqual({ error: error.error, code: error.code }, expected);
    });
  });
}

for (const { requestName, path, times } of [
  { requestName: 'GET /db/', path: DATABASE_INFO_PATH, times: 2 },
  { requestName: '_changes', path: /_changes/, times: 5 },
]) {
  test(`retries ${requestName} after a 429`, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 5 });
    couch.faults.add({
      when: { path },
      times,
      action: faults.status(429, undefined, { 'Retry-After': '0.01' }),
    });
    const db = createLocalDb(t, withWasm);
    await db.put({ _id: 'local-doc' });

    const result = await db.replicate.from(url);

    assert.equal(result.docs_written, 5);
  });
}

test('falls back if a gateway throttles every poll for many rows', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 5 });
  // This is no failure, but a normal request has to follow.
  const endLongPoll = faults.status(200, {});
  couch.faults.add({ when: { path: /longpoll/ }, times: Infinity, action: endLongPoll });
  const pull = createLocalDb(t, withWasm).replicate.from(url, { live: true });
  t.after(() => pull.cancel());
  await waitForEvent(pull, 'paused');
  const throttling = couch.faults.add({
    when: ({ query }) => Number(query.limit) > 100,
    times: Infinity,
    action: faults.status(503),
  });
  await Promise.race([sleep(30_000), pull]);

  database.bulkDocs(makeDocs(1, 1000));
  await waitForEvent(pull, 'change', (change) => change.docs_written === 6);

  assert.equal(throttling.hits, 5);
});

for (const endpoint of ['_local', '_revs_diff', '_bulk_docs', '_bulk_get']) {
  test(`retries ${endpoint} if a rate limit makes fetch reject`, async (t) => {
    const { database, url } = await setupServer(t, { docs: 5 });
    let rateLimitEnd;
    // A browser's `fetch` rejects like this if the 429 response has no CORS headers.
    const fetch = async (requestUrl, init) => {
      if (requestUrl.includes(endpoint)) rateLimitEnd ??= Date.now() + 500;
      if (Date.now() < rateLimitEnd) throw new TypeError('Failed to fetch');
      return withWasm.fetch(requestUrl, init);
    };
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(60, 100));

    await db.sync(new withWasm(url, { fetch }));

    assert.ok(rateLimitEnd, 'the rate limit was triggered');
    assert.deepEqual([database.docs.size, (await db.info()).doc_count], [65, 65]);
  });
}

test('fails after four upload attempts if a custom fetch keeps throwing', async (t) => {
  const { url } = await setupServer(t);
  let uploadAttempts = 0;
  const fetch = (requestUrl, init) => {
    if (requestUrl.includes('_bulk_docs')) uploadAttempts += 1;
    if (uploadAttempts > 0) throw new Error('logged out');
    return withWasm.fetch(requestUrl, init);
  };
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'note' });

  await assert.rejects(db.replicate.to(new withWasm(url, { fetch })).then(), /logged out/);

  assert.equal(uploadAttempts, 4);
});

for (const timeout of [600_000, Number.MAX_SAFE_INTEGER]) {
  test(`waits for a slow page of changes with \`timeout: ${timeout}\``, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 5 });
    const pages = couch.faults.add({
      when: { path: /_changes/ },
      times: Infinity,
      action: faults.delay(60_000),
    });

    const result = await createLocalDb(t, withWasm).replicate.from(url, { timeout });

    assert.equal(result.docs_written, 5);
    assert.equal(pages.hits, 1);
  });
}
