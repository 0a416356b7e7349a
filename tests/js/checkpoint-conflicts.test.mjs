// A target that keeps rejecting its checkpoint with 409 must not leave the two checkpoints inconsistent.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { pouchesOnce } from './support/alike.mjs';
import { faults } from './support/couch/index.mjs';
import { local } from './support/pouches.mjs';
import { notes, scene } from './support/scene.mjs';

const { fast, plain } = pouchesOnce(9);
const conflict = { error: 'conflict', reason: 'Document update conflict.' };

for (const [mode, PouchDB] of Object.entries({ fast, plain })) describe(mode, { timeout: 60_000 }, () => {
  test('the source checkpoint advances only if the target checkpoint was written', async (t) => {
    const { database, url } = await scene(t, { docs: notes(3) });
    const sourceSeqs = () => [...database.locals.values()].map(({ body }) => /** @type {any} */ (body).last_seq);
    const db = local(t, PouchDB);
    const first = await db.replicate.from(url);
    database.put({ _id: 'later' });

    const put = t.mock.method(db, 'put', () => Promise.reject({ ...conflict, status: 409 }));
    const second = await db.replicate.from(url);
    assert.equal(second.docs_written, 1);
    assert.deepEqual(sourceSeqs(), [first.last_seq]);

    put.mock.restore();
    await db.replicate.from(url);
    assert.deepEqual(sourceSeqs(), [second.last_seq]);
  });

  test('`since` overrides the stored checkpoint despite repeated conflicts', async (t) => {
    const { couch, database, url } = await scene(t);
    const db = local(t, PouchDB);
    await db.bulkDocs(notes(3));
    await db.replicate.to(url, { since: 2 });
    assert.equal(database.docs.size, 1);

    couch.faults.add({ when: { method: 'PUT', path: /_local/ }, times: 7, action: faults.status(409, conflict) });
    await db.replicate.to(url, { since: 1 });
    assert.equal(database.docs.size, 2);
  });
});
