// Tests gateways that block `_local` documents, for which apps keep the checkpoint on the device.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const DOC_COUNT = 250;
const BLOCKS = {
  'a 403': faults.html(403),
  'a 500': faults.html(500),
  // For a page, so does a response without CORS headers.
  'a network error': faults.resetBeforeHandling(),
};
const { builtin, withWasm, withoutWasm } = getPouchVariants(9);

async function setup(t, PouchDB, action) {
  const server = await setupServer(t, { roundTripMs: 100 });
  server.couch.faults.add({ when: { path: /_local/ }, times: Infinity, action });
  return { ...server, db: createLocalDb(t, PouchDB) };
}

for (const [block, action] of Object.entries(BLOCKS)) {
  describe(`if checkpoints get ${block}`, () => {
    for (const [variant, PouchDB] of Object.entries({ builtin, withWasm, withoutWasm })) {
      test(`a pull with checkpoint: 'target' completes and resumes (${variant})`, async (t) => {
        const { couch, database, url, db } = await setup(t, PouchDB, action);
        database.bulkDocs(makeDocs(DOC_COUNT));

        const first = await db.replicate.from(url, { checkpoint: 'target' });
        const requestCount = couch.log.length;
        await db.replicate.from(url, { checkpoint: 'target' });

        assert.equal(first.docs_written, DOC_COUNT);
        const feed = couch.log.slice(requestCount).find(({ path }) => path.endsWith('_changes'));
        assert.equal(parseInt(feed.query.since, 10), DOC_COUNT);
      });

      test(`a push with checkpoint: 'source' completes (${variant})`, async (t) => {
        const { database, url, db } = await setup(t, PouchDB, action);
        await db.bulkDocs(makeDocs(DOC_COUNT));

        await db.replicate.to(url, { checkpoint: 'source' });

        assert.equal(database.docs.size, DOC_COUNT);
      });
    }
  });
}
