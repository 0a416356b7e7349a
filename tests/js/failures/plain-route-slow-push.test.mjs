// A push on the plain route reads a large page ahead, and divides it if the uplink is slow.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, createPouchVariants } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withoutWasm } = createPouchVariants();
const UPLOAD = { path: /_bulk_docs/ };

for (const [name, PouchDB] of Object.entries({
  PouchDB: builtin,
  'the plain route': withoutWasm,
})) {
  test(`${name} resumes a slow push behind its last upload of 100 notes`, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, PouchDB);
    await db.bulkDocs(makeDocs(700));
    couch.faults.add({ when: UPLOAD, after: 3, times: Infinity, action: faults.status(500) });
    couch.faults.add({ when: UPLOAD, times: Infinity, action: faults.delay(5_000) });
    await assert.rejects(db.replicate.to(url));
    assert.equal(database.info().doc_count, 300);
    couch.faults.clear();
    couch.clearLog();

    await db.replicate.to(url);

    const diffs = couch.log.filter(({ path }) => path.endsWith('_revs_diff'));
    assert.equal(diffs.flatMap(({ bodyJSON }) => Object.keys(bodyJSON)).length, 400);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });
}
