// Tests the limit on consecutive restarts. The plugin is loaded from its source files, because the
// package does not export the error that causes a restart.

import { RestartRequiredError } from '../../../../js/core/restarts.ts';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fastSync from '../../../../js/index.ts';
import { createLocalDb, loadFreshPouchDB } from '../../../support/pouchdb.mjs';
import { setupServer } from '../../../support/fixtures.mjs';
import '../../../support/virtual-time.mjs';

const PouchDB = loadFreshPouchDB().plugin(fastSync);

test('fails instead of restarting indefinitely', { timeout: 30_000 }, async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, PouchDB);
  await db.put({ _id: 'note' });
  const remote = new PouchDB(url);
  let attemptCount = 0;
  remote.revsDiff = async () => {
    attemptCount += 1;
    throw new RestartRequiredError('routeUnusable', 'simulated reason');
  };

  await assert.rejects(db.replicate.to(remote).then(), {
    code: 'fast_sync_restarts',
    message: /^Too many restarts .*: simulated reason$/,
  });

  assert.ok(attemptCount > 1, 'the replication restarts before it fails');
});
