// Tests that a 401 response counts toward the lockout limit while its body is still being read. In
// a page that is busy with local writes, that can take seconds.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

/** CouchDB 3.5 locks an account after five. */
const MAX_FAILED_LOGINS = 4;

/** Longer than the lockout guard counts a request that has no response. */
const BODY_DELAY_MS = 3_000;

const SLOW_REJECTION = {
  status: 401,
  headers: {},
  async stream(write) {
    write('{"error":"unauthorized",');
    await sleep(BODY_DELAY_MS);
    write('"reason":"Name or password is incorrect."}');
  },
};

for (const variant of ['withWasm', 'withoutWasm']) {
  test(`401 responses with slow bodies do not lock the account (${variant})`, async (t) => {
    const users = { anna: { password: 'secret', roles: ['_admin'] } };
    const { couch } = await setupServer(t, { docs: 3000, users, roundTripMs: 20 });
    const rejections = couch.faults.add({
      when: { path: /_bulk_get/ },
      // The engine only reaches its full concurrency after some successful requests.
      after: 3,
      times: Infinity,
      action: { name: 'slow 401', before: () => SLOW_REJECTION },
    });
    const db = createLocalDb(t, getPouchVariants(9)[variant]);
    const url = couch.dbUrl('db', { user: 'anna' });

    await assert.rejects(db.replicate.from(url, { fastSync: { concurrency: 6 } }), { status: 401 });

    assert.ok(rejections.hits <= MAX_FAILED_LOGINS, `${rejections.hits} failed logins`);
  });
}
