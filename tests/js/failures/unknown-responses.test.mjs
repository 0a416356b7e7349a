// Tests that a response which is not understood counts neither as a success nor as an omission.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, createPouchVariants } from '../../support/pouchdb.mjs';
import { assertCheckpointNotAhead, pullWithFaults } from '../../support/pull-with-faults.mjs';
import { recordEvents } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = createPouchVariants();
const id = 'note-00003';
const failure = { error: 'internal_server_error', reason: 'timeout' };
const otherRevision = { _id: id, _rev: '1-f', _revisions: { start: 1, ids: ['f'] } };

const BULK_GET_RESULTS = {
  'an error for another revision': { id, docs: [{ error: { ...failure, id, rev: 'undefined' } }] },
  'an error for another ID': { id: 'undefined', docs: [{ error: failure }] },
  'an error without an ID': { docs: [{ error: failure }] },
  'an empty error': { id, docs: [{ error: {} }] },
  'an error instead of rows': { id, ...failure },
  'an error next to no rows': { id, docs: [], ...failure },
  'another missing revision': { id, docs: [{ missing: 'undefined' }] },
  'an unknown row': { id, docs: [{ reason: 'timeout' }] },
  'another revision': { id, docs: [{ ok: otherRevision }] },
};

function alterResponses(couch, path, transform) {
  couch.faults.add({ when: { path }, times: Infinity, action: faults.mapJson(transform) });
}

/** Returns a transform that replaces the result or change of one document. */
function replaceResult(replacement) {
  return (body) => ({
    ...body,
    results: body.results.map((row) => (row.id === id ? replacement : row)),
  });
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  const assertPullFails = async (t, prepare) => {
    const outcome = await pullWithFaults(t, PouchDB, { docs: 10, prepare });
    assert.ok(outcome.error, 'the pull should fail');
    assertCheckpointNotAhead(outcome);
  };

  describe(variant, { timeout: 120_000 }, () => {
    for (const [name, result] of Object.entries(BULK_GET_RESULTS)) {
      test(`fails if a revision is answered with ${name}`, (t) =>
        assertPullFails(t, ({ couch }) => {
          alterResponses(couch, /_bulk_get/, replaceResult(result));
          alterResponses(couch, /note-00003.*open_revs/, () =>
            'docs' in result ? result.docs : result,
          );
        }));
    }

    test('fails if `latest` returns a revision that is no descendant', (t) =>
      assertPullFails(t, ({ couch }) => {
        const docs = [{ ok: otherRevision }];
        alterResponses(couch, /_bulk_get.*latest/, replaceResult({ id, docs }));
        alterResponses(couch, /open_revs/, () => docs);
        couch.faults.add({
          when: { path: /_bulk_get/ },
          times: Infinity,
          action: faults.reportMissing([id]),
        });
      }));

    for (const path of [/_changes/, /_bulk_get|open_revs/]) {
      test(`fails if ${path.source} returns an error next to empty results`, (t) =>
        assertPullFails(t, ({ couch }) =>
          alterResponses(couch, path, () => ({ results: [], ...failure })),
        ));
    }

    for (const change of [
      { id, changes: [{}] },
      { id, changes: [], ...failure },
    ]) {
      test(`fails for the change ${JSON.stringify(change)}`, (t) =>
        assertPullFails(t, ({ couch }) =>
          alterResponses(couch, /_changes/, replaceResult(change)),
        ));
    }
  });
}

for (const { endpoint, name, respond } of [
  { endpoint: '_revs_diff', name: 'another ID', respond: (rev) => ({ other: { missing: [rev] } }) },
  {
    endpoint: '_revs_diff',
    name: 'an error',
    respond: () => ({ [id]: { missing: [], ...failure } }),
  },
  { endpoint: '_revs_diff', name: 'a list', respond: () => [] },
  { endpoint: '_bulk_docs', name: 'an object', respond: () => ({}) },
  { endpoint: '_bulk_docs', name: 'only an ID', respond: () => [{ id }] },
  { endpoint: '_bulk_docs', name: 'a reason', respond: (rev) => [{ id, rev, reason: 'timeout' }] },
  { endpoint: '_bulk_docs', name: 'an error status', respond: (rev) => [{ id, rev, status: 500 }] },
  { endpoint: '_bulk_docs', name: '`ok: false`', respond: (rev) => [{ id, rev, ok: false }] },
]) {
  test(`loses no upload if ${endpoint} responds with ${name}`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 1 });
    const db = createLocalDb(t, withWasm);
    const [{ rev }] = await db.bulkDocs(makeDocs(1, 3));
    couch.faults.add({
      when: { path: new RegExp(endpoint) },
      times: Infinity,
      action: faults.status(200, respond(rev)),
    });

    const { error } = await recordEvents(db.replicate.to(url)).ended;

    assert.ok(error || database.docs.has(id), 'the push should not complete without the document');
    couch.faults.clear();
    await db.replicate.to(url);
    assert.ok(database.docs.has(id));
  });
}

test("fails if the app's revsDiff returns an error as its result", async (t) => {
  const { url } = await setupServer(t, { docs: 1 });
  const db = createLocalDb(t, withWasm);
  db.revsDiff = async () => failure;

  await assert.rejects(db.replicate.from(url), { message: /has no `missing`/ });
});

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`${variant}: pulls everything if each page claims that nothing is pending`, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 3_000 });
    alterResponses(couch, /_changes/, (body) => ({ ...body, pending: 0 }));

    const result = await createLocalDb(t, PouchDB).replicate.from(url);

    assert.equal(result.docs_written, 3_000);
  });

  test(`${variant}: a push soon fails if a firewall answers uploads with a web page`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 1 });
    const db = createLocalDb(t, PouchDB);
    await db.bulkDocs(makeDocs(150, 100));
    const firewall = couch.faults.add({
      when: { path: /_bulk_docs/ },
      times: Infinity,
      action: faults.html(200),
    });
    const startedAt = performance.now();

    await assert.rejects(db.replicate.to(url));

    const elapsedMs = performance.now() - startedAt;
    assert.ok(elapsedMs <= 5_000 && firewall.hits <= 10, `${firewall.hits} in ${elapsedMs} ms`);
    firewall.remove();
    await db.replicate.to(url);
    assert.equal(database.docs.size, 151);
  });
}
