// Tests `verify()` with more missing documents than the upload records can list.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pendingUploads, verify } from '../../../dist/index.js';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);

const TEST_OPTIONS = { timeout: 180_000 };

test('verify() reports progress and keeps 10,500 documents pending', TEST_OPTIONS, async (t) => {
  // This exceeds the 10,000 missing documents that the plugin records individually.
  const docCount = 10_500;
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  for (let start = 0; start < docCount; start += 500) await db.bulkDocs(makeDocs(500, start));
  const reports = [];

  await verify(db, url, { onProgress: (progress) => reports.push(progress) });

  assert.ok(reports.length > 10);
  assert.deepEqual(reports.at(-1), {
    direction: 'push',
    checked: docCount,
    pending: 0,
    missing: docCount,
  });
  assert.equal((await pendingUploads(db, url)).length, docCount);
});
