// Lets a test of parity or of a restore also check the status and the pending uploads, and still run
// against a build without extensions.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasExtensions, pendingUploads } from './pouchdb.mjs';
import { waitForEvent } from './record-events.mjs';

/** Virtual time in which a live replication can reconnect and catch up. */
const CATCH_UP_MS = 5_000;

/**
 * Asserts which documents are pending, if the build records uploads.
 *
 * @param {any} db
 * @param {string} url
 * @param {string[]} expectedIds In any order.
 * @param {object} [options] Passed to `pendingUploads()`.
 */
export async function assertPending(db, url, expectedIds, options) {
  if (!hasExtensions) return;
  const pendingIds = await pendingUploads(db, url, options);
  assert.deepEqual(pendingIds.toSorted(), expectedIds.toSorted());
}

/**
 * Waits until the status is `up-to-date`, and returns it. If the build has no status, it lets
 * enough virtual time pass instead.
 *
 * @param {any} replication
 * @param {() => boolean} [condition] Has to hold as well.
 */
export async function waitUntilUpToDate(replication, condition = () => true) {
  if (hasExtensions) {
    return waitForEvent(
      replication,
      'status',
      ({ state }) => state === 'up-to-date' && condition(),
    );
  }
  await sleep(CATCH_UP_MS);
  assert.ok(condition(), `${condition} should hold once the replication has caught up`);
  return undefined;
}
