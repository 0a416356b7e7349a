// Tests how long a large push takes if the network or the server is slow.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../../tools/servers/fake-couchdb/faults.mjs').Action} Action */

const { withWasm } = getPouchVariants(9);
const BULK_DOCS = { path: /_bulk_docs/ };

/**
 * Each function returns the delay in milliseconds before the server handles a `_bulk_docs` request.
 *
 * @type {Record<string, (write: { bodyBytes: number, writeNumber: number }) => number>}
 */
const WRITE_DELAYS = {
  'the network needs a minute per megabyte': ({ bodyBytes }) => bodyBytes / 17,
  // Each document has about 5,000 bytes.
  'the server needs 50 ms per document': ({ bodyBytes }) => bodyBytes / 100,
  'three uploads stall': ({ writeNumber }) => ([1, 5, 12].includes(writeNumber) ? 600_000 : 100),
};

for (const [condition, getDelayMs] of Object.entries(WRITE_DELAYS)) {
  test(`pushes 5 MB within 400 seconds if ${condition}`, { timeout: 30_000 }, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const text = 'x'.repeat(5_000);
    await db.bulkDocs(makeDocs(1_000).map((doc) => ({ ...doc, text })));
    let writeNumber = 0;
    /** @type {Action} */
    const delayWrite = {
      name: 'slow write',
      async before({ bytesIn }, signal) {
        writeNumber += 1;
        await new Promise((resolve) => {
          setTimeout(resolve, getDelayMs({ bodyBytes: bytesIn, writeNumber }));
        });
        // The server stores nothing if the client has disconnected in the meantime.
        return signal.aborted ? { status: 0, headers: {}, body: '', reset: true } : undefined;
      },
    };
    couch.faults.add({ when: BULK_DOCS, times: Infinity, action: delayWrite });

    const startedAt = performance.now();
    await db.replicate.to(url);
    const elapsedMs = performance.now() - startedAt;

    assert.equal(database.docs.size, 1_000);
    assert.ok(elapsedMs < 400_000, `took ${elapsedMs} ms`);
  });
}
