// Compares the errors of the plugin with those of the built-in replicator.

import { test } from 'node:test';
import { assertSameError, FAILURES, NOTES, REQUESTS } from '../../support/failures.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);

async function replicateAndCatch(t, PouchDB, { direction, when }, { action }) {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, PouchDB);
  await (direction === 'pull' ? database : db).bulkDocs(structuredClone(NOTES));
  // PouchDB only reports the errors of `_bulk_get` once it knows that the server supports it.
  await new PouchDB(url).bulkGet({ docs: [{ id: 'note' }] });
  couch.faults.add({ when, action, times: Infinity });
  const replication = direction === 'pull' ? db.replicate.from(url) : db.replicate.to(url);
  return replication.then(
    () => undefined,
    (error) => error,
  );
}

for (const request of REQUESTS) {
  for (const failure of FAILURES) {
    test(`a ${request.direction} reports ${failure.name} for ${request.name} as PouchDB does`, async (t) => {
      const expected = await replicateAndCatch(t, builtin, request, failure);
      assertSameError(await replicateAndCatch(t, withWasm, request, failure), expected, failure);
      // The plain route has PouchDB's own error for a page too.
      assertSameError(await replicateAndCatch(t, withoutWasm, request, failure), expected, {});
    });
  }
}
