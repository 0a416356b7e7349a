// Servers that count: five requests a second, or a password that stops being one.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);

for (const headers of [{}, { 'Retry-After': '1' }]) {
  const how = 'Retry-After' in headers ? 'and says when to come again' : 'and says no more';
  test(`a server that takes five requests a second ${how}`, { timeout: 30_000 }, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 5_000 });
    const db = createLocalDb(t, withWasm);
    /** @type {number[]} */
    let taken = [];
    const refused = couch.faults.add({
      when: () => {
        taken = taken.filter((at) => performance.now() - at < 1_000);
        return taken.length >= 5 || taken.push(performance.now()) < 0;
      },
      times: Infinity,
      action: faults.status(429, { error: 'too_many_requests', reason: 'later' }, headers),
    });
    await db.replicate.from(url, { retry: true });
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    // PouchDB makes hundreds of such requests, and does not get far.
    assert.ok(refused.hits <= 30, `${refused.hits} of ${couch.countRequests()} refused`);
  });
}

test(
  'credentials that expire in the middle: only what was under way is refused',
  { timeout: 30_000 },
  async (t) => {
    const { couch, url } = await setupServer(t, { docs: 5_000, latency: 60 });
    const db = createLocalDb(t, withWasm);
    const expired = faults.status(401, {
      error: 'unauthorized',
      reason: 'Name or password is incorrect.',
    });
    const refused = couch.faults.add({
      when: () => true,
      after: 9,
      times: Infinity,
      action: expired,
    });
    const replication = db.replicate.from(url, { retry: true });
    const error = await waitForEvent(replication, 'error');
    assert.equal(error.name, 'unauthorized');
    // Three for documents, and the checkpoint. CouchDB locks an account after five.
    assert.ok(refused.hits <= 4, `${refused.hits} requests refused`);
    refused.remove();
    await db.replicate.from(url);
    assert.equal((await db.info()).doc_count, makeDocs(5_000).length);
  },
);
