// Tests that an attempt does not repeat the downloads that an earlier one has finished.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);

for (const filesLast of [false, true]) {
  test(`downloads the photos behind a failing one once, with filesLast: ${filesLast}`, async (t) => {
    const docs = makeDocs(5).map(({ _id }) => makeFileDoc(_id, 600_000));
    const { couch, database, url } = await setupServer(t, { docs, roundTripMs: 50 });
    const fault = couch.faults.add({
      when: { path: /note-00000/ },
      times: Infinity,
      action: faults.status(500),
    });
    const db = createLocalDb(t, withWasm);
    const pull = db.replicate.from(url, { retry: true, fastSync: { filesLast } });
    for (let attempt = 0; attempt < 3; attempt += 1) await waitForEvent(pull, 'requestError');
    const countLaterDownloads = () => couch.countRequests(/note-0000[1-4]\/photo/);
    assert.deepEqual([countLaterDownloads(), (await db.info()).doc_count], [4, 0]);

    fault.remove();
    await pull;

    assert.equal(countLaterDownloads(), 4);
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });
}
