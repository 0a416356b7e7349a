// Tests that the plugin sends few requests that will be rejected, if a server enforces a rate limit
// or stops accepting the password.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 30_000 };
const DOC_COUNT = 5_000;

/**
 * Creates a fault condition that matches the requests that exceed a rate limit.
 *
 * @param {number} requestsPerSecond
 */
function exceedsRateLimit(requestsPerSecond) {
  /** @type {number[]} */
  let acceptedTimes = [];
  return () => {
    const now = performance.now();
    acceptedTimes = acceptedTimes.filter((time) => now - time < 1_000);
    if (acceptedTimes.length >= requestsPerSecond) return true;
    acceptedTimes.push(now);
    return false;
  };
}

for (const [description, headers] of Object.entries({
  'without Retry-After': {},
  'with Retry-After': { 'Retry-After': '1' },
})) {
  test(`adapts to a limit of five requests per second, ${description}`, TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: DOC_COUNT });
    const db = createLocalDb(t, withWasm);
    const fault = couch.faults.add({
      when: exceedsRateLimit(5),
      times: Infinity,
      action: faults.status(429, { error: 'too_many_requests', reason: 'slow down' }, headers),
    });

    await db.replicate.from(url, { retry: true });

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    // The built-in replicator has hundreds of requests rejected here, and makes little progress.
    assert.ok(fault.hits <= 30, `${fault.hits} of ${couch.countRequests()} requests were rejected`);
  });
}

describe('a rate limit whose responses have no CORS headers', () => {
  /**
   * Opens a database whose `fetch` rejects, as a browser's does, if `isLimited` matches.
   *
   * @param {string} url
   * @param {(url: string, init: any) => boolean} isLimited
   */
  function openBehindLimit(url, isLimited) {
    const fetch = async (requestUrl, init) => {
      if (isLimited(requestUrl, init)) throw new TypeError('Failed to fetch');
      return withWasm.fetch(requestUrl, init);
    };
    return new withWasm(url, { fetch });
  }

  /**
   * Matches the requests to an endpoint that come too soon, including the first one.
   *
   * @param {string} endpoint
   * @param {number} intervalMs
   */
  function exceedsOnePerInterval(endpoint, intervalMs) {
    let allowedAt;
    return (requestUrl) => {
      if (!requestUrl.includes(endpoint)) return false;
      allowedAt ??= performance.now() + intervalMs;
      if (performance.now() < allowedAt) return true;
      allowedAt = performance.now() + intervalMs;
      return false;
    };
  }

  test('does not make a push split its uploads into single documents', TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(500));
    const remote = openBehindLimit(url, exceedsOnePerInterval('_bulk_docs', 200));

    await db.replicate.to(remote);

    assert.equal(database.docs.size, 500);
    assert.ok(couch.countRequests() <= 30, `${couch.countRequests()} requests`);
  });

  test('does not make the pages of the feed shrink to single rows', TIMEOUT, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 2_000 });
    const db = createLocalDb(t, withWasm);
    const remote = openBehindLimit(url, exceedsOnePerInterval('_changes', 200));

    const result = await db.replicate.from(remote);

    assert.equal(result.docs_written, 2_000);
    // Each failure may hide a restore, so pages are read more than once.
    const limits = couch.findRequests(/_changes/).map(({ query }) => Number(query.limit));
    assert.ok(Math.min(...limits) >= 100, `pages of ${limits} rows`);
  });
});

test('a quota for uploads does not delay the notes of another device', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(url, { live: true, retry: true });
  await waitForEvent(sync, 'paused');
  const quota = couch.faults.add({
    when: { path: /_bulk_docs/ },
    times: Infinity,
    action: faults.status(429, { error: 'too_many_requests' }, { 'Retry-After': '1800' }),
  });
  await db.put({ _id: 'mine' });

  for (const _id of ['a', 'b', 'c']) {
    await sleep(3_000);
    database.put({ _id });
    await sleep(1_000);
    await db.get(_id);
  }

  assert.equal(quota.hits, 1);
  sync.cancel();
});

test('sends no new requests once the credentials have expired', TIMEOUT, async (t) => {
  const { couch, url } = await setupServer(t, { docs: DOC_COUNT, roundTripMs: 60 });
  const db = createLocalDb(t, withWasm);
  const fault = couch.faults.add({
    when: () => true,
    after: 9,
    times: Infinity,
    action: faults.status(401, { error: 'unauthorized', reason: 'Name or password is incorrect.' }),
  });

  const replication = db.replicate.from(url, { retry: true });
  const error = await waitForEvent(replication, 'error');

  assert.equal(error.name, 'unauthorized');
  // Three document requests and one checkpoint request may be in flight. CouchDB locks an account
  // after five failed logins.
  assert.ok(fault.hits <= 4, `${fault.hits} requests were rejected`);

  fault.remove();
  await db.replicate.from(url);
  assert.equal((await db.info()).doc_count, DOC_COUNT);
});
