// Tests how `CouchDatabase` handles rejected writes, rate limits and queued requests.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { openDatabase } from '../../../../js/databases/open.ts';
import { LockoutGuard } from '../../../../js/http/lockout-guard.ts';
import fastSync from '../../../../js/index.ts';
import { Log } from '../../../../js/core/log.ts';
import { StatsCollector } from '../../../../js/core/stats.ts';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { loadFreshPouchDB } from '../../../support/pouchdb.mjs';
import { setupServer } from '../../../support/fixtures.mjs';
import '../../../support/virtual-time.mjs';

/** @import { CouchDatabase } from '../../../../js/databases/couch/couch-database.ts' */
/** @import { JsonRequest } from '../../../../js/databases/couch/server/server.ts' */

const PouchDB = loadFreshPouchDB().plugin(fastSync);

/**
 * Opens a remote database that is closed when the test ends.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} url
 * @param {number} [stallTimeoutMs]
 */
async function openRemote(t, url, stallTimeoutMs) {
  const options = {
    stats: new StatsCollector(),
    log: new Log(),
    pluginOptions: { stallTimeout: stallTimeoutMs },
  };
  const remote = /** @type {CouchDatabase} */ (await openDatabase(new PouchDB(url), options));
  t.after(() => remote.close());
  return remote;
}

test('still sends reads after many writes were rejected with a 401', async (t) => {
  const { couch, url } = await setupServer(t);
  const body = { error: 'unauthorized', reason: 'Only editors may write.' };
  couch.faults.add({
    when: { path: /_bulk_docs/ },
    times: Infinity,
    action: faults.status(401, body),
  });
  const remote = await openRemote(t, url);
  /** @type {JsonRequest} */
  const request = { operation: 'Testing' };

  for (let count = 0; count < 6; count++) {
    await assert.rejects(remote.postJson('_bulk_docs', '{"docs":[]}', request), {
      status: 401,
    });
  }

  assert.deepEqual(await remote.postJson('_revs_diff', '{}', request), {});
});

test('sets status and retryAfterMs on checkpoint errors with an HTML or JSON body', async (t) => {
  const { couch, url } = await setupServer(t);
  const remote = await openRemote(t, url);
  const expectedError = { status: 429, retryAfterMs: 3000 };

  for (const body of ['<html></html>', { error: 'busy' }]) {
    couch.faults.add({
      when: { path: /_local/ },
      times: 2,
      action: faults.status(429, body, { 'Retry-After': '3' }),
    });
    await assert.rejects(remote.getCheckpoint('_local/a'), expectedError);
    await assert.rejects(remote.putCheckpoint({ _id: '_local/a' }), expectedError);
  }
});

test('does not time out a request that is still queued', async (t) => {
  const { url } = await setupServer(t);
  const remote = await openRemote(t, url, 1000);
  // Every request waits in the lockout guard's queue for longer than the stall timeout.
  const { acquire } = LockoutGuard.prototype;
  const slowAcquire = t.mock.method(LockoutGuard.prototype, 'acquire', async function (signal) {
    await sleep(1200);
    return acquire.call(this, signal);
  });

  const info = await remote.info();

  assert.equal(info.db_name, 'db');
  assert.equal(slowAcquire.mock.callCount(), 1, 'the request is not retried');
});

test('concurrent callers share one probe, which tells a refusal from an outage', async (t) => {
  const { couch, url } = await setupServer(t);
  const remote = await openRemote(t, url);
  const resultByStatus = { 200: 'responding', 429: 'responding', 403: 'refusing', 502: 'down' };

  for (const [status, result] of Object.entries(resultByStatus)) {
    couch.faults.add({ when: {}, action: faults.status(Number(status)) });
    assert.deepEqual(await Promise.all([remote.liveness.probe(), remote.liveness.probe()]), [
      result,
      result,
    ]);
  }

  assert.equal(couch.countRequests(), 4);
});

test('takes the round trip from the fastest response', async (t) => {
  const { couch, url } = await setupServer(t);
  const remote = await openRemote(t, url);
  const estimates = [remote.transport.roundTripMs];

  for (const delayMs of [2_000, 100, 2_000]) {
    couch.faults.add({ when: {}, action: faults.delay(delayMs) });
    await remote.liveness.probe();
    estimates.push(remote.transport.roundTripMs);
  }

  const [initial, afterSlow, afterFast, final] = estimates;
  assert.equal(initial, undefined);
  assert.ok(Number(afterFast) < Number(afterSlow));
  assert.equal(final, afterFast);
});
