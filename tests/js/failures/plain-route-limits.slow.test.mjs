// Tests that the plain route completes despite a gateway's limits on size, rate and concurrency.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs } from '../../support/fixtures.mjs';
import { createPouchVariants } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';
import { DOC_COUNT, ENDPOINTS, makeDocsWithFiles, setupTransfer } from './transfer-fixtures.mjs';

const { builtin, withoutWasm } = createPouchVariants();

const REJECTIONS = {
  'an error page': faults.html(413),
  'a denial': faults.status(403, { error: 'forbidden', reason: 'too many documents' }),
  'a reset': faults.resetBeforeHandling(),
};

for (const [endpoint, way] of Object.entries(ENDPOINTS)) {
  for (const [rejection, action] of Object.entries(REJECTIONS)) {
    test(`completes if ${endpoint} gets ${rejection} for more than 100 documents`, async (t) => {
      for (const PouchDB of [builtin, withoutWasm]) {
        const { couch, db, url, assertEqual } = await setupTransfer(t, PouchDB, way);
        const when = (request) =>
          request.path.endsWith(endpoint) && faults.exceedsBuiltinBatch(request);
        const limit = couch.faults.add({ when, times: Infinity, action });

        const result = await db.replicate[way](url);

        await assertEqual();
        assert.equal(limit.hits > 0, PouchDB === withoutWasm);
        assert.deepEqual(
          [result.docs_read, result.docs_written, result.doc_write_failures],
          [DOC_COUNT, DOC_COUNT, 0],
        );
      }
    });
  }
}

/** To a browser, a 429 without CORS headers looks like a reset. */
const RATE_LIMITS = {
  'a status': faults.status(429),
  'an error page': faults.html(429),
  'a reset': faults.resetBeforeHandling(),
};

for (const [endpoint, way] of Object.entries({ ...ENDPOINTS, file: 'from' })) {
  for (const [response, action] of Object.entries(RATE_LIMITS)) {
    test(`slows down and completes if a rate limit answers ${endpoint} with ${response}`, async (t) => {
      const docs = makeDocsWithFiles(3);
      const { couch, db, url, assertEqual } = await setupTransfer(t, withoutWasm, way, docs);
      let throttledUntil;
      const when = ({ path }) => {
        if (!path.endsWith(`/${endpoint}`)) return false;
        throttledUntil ??= Date.now() + 500;
        return Date.now() < throttledUntil;
      };
      const limit = couch.faults.add({ when, times: Infinity, action });

      await db.replicate[way](url);

      assert.ok(limit.hits > 0);
      await assertEqual();
    });
  }
}

test('pushes through a proxy that accepts one request at a time', async (t) => {
  for (const PouchDB of [builtin, withoutWasm]) {
    const { db, url, assertEqual } = await setupTransfer(t, PouchDB, 'to', makeDocs(1_200));
    let isBusy = false;
    async function fetch(requestUrl, init) {
      if (isBusy) return Response.json({ error: 'too_many_requests' }, { status: 429 });
      isBusy = true;
      try {
        return await builtin.fetch(requestUrl, init);
      } finally {
        isBusy = false;
      }
    }

    await db.replicate.to(new PouchDB(url, { fetch }));

    await assertEqual();
  }
});
