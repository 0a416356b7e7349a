// Starts the live sync of a new device, whose pull is slow enough to act during it.

import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { setupServer } from './fixtures.mjs';
import { getPouchVariants } from './parity.mjs';
import { createLocalDb } from './pouchdb.mjs';
import { waitForEvent } from './record-events.mjs';

export const DOC_COUNT = 600;

const { withWasm } = getPouchVariants(9);

/**
 * Starts a sync whose pull takes several simulated seconds, and waits for its first documents.
 *
 * @param {import('node:test').TestContext} t
 * @param {object} [options] - Of the sync.
 * @param {object[]} [localDocs] - What the app has saved before.
 */
export async function startSlowSync(t, options = {}, localDocs = []) {
  const server = await setupServer(t, { docs: DOC_COUNT });
  server.couch.faults.add({
    when: { path: /_bulk_get/ },
    times: Infinity,
    action: faults.delay(1_000),
  });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(localDocs);
  const sync = db.sync(server.url, {
    live: true,
    retry: true,
    batch_size: 100,
    batches_limit: 1,
    fastSync: { concurrency: 1 },
    ...options,
  });
  t.after(() => sync.cancel());
  await waitForEvent(sync, 'change');
  const waitForPull = () =>
    waitForEvent(sync.pull, 'change', ({ docs_written }) => docs_written === DOC_COUNT);
  return { ...server, db, sync, waitForPull };
}
