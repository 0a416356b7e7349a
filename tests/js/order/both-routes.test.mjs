// The plain loop is the reference for the engine: both write the same revisions in the same order.
// Only where the engine divides a group does it keep the deletions for the last part.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeSizedAttachment } from '../../support/suites/push-attachments.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const NOTE_COUNT = 1_300;

/** Returns the leaves of notes with edits, conflicts, deletions, and small and large files. */
function makeLeaves() {
  return makeDocs(NOTE_COUNT).flatMap(({ _id }, index) => {
    const leaf = (branch, fields) =>
      makeReplicatedDoc(_id, [makeRev(2, branch), makeRev(1, 'root')], fields);
    if (index % 37 === 0) return [leaf('a'), leaf('b', { _deleted: index % 2 === 0 })];
    if (index % 11 === 0) return [leaf('a', { _deleted: true })];
    if (index % 53 > 0) return [leaf('a', { index })];
    const file = makeSizedAttachment(index % 3 === 0 ? 400_000 : 2_000, index);
    return [leaf('a', { _attachments: { file } })];
  });
}

/** Returns the revisions that were written, in their order, but with each group's deletions last. */
async function replicate(t, PouchDB, { from, to, options }) {
  const open = async (kind) => {
    if (kind === 'local') return createLocalDb(t, PouchDB);
    const { couch, url } = await setupServer(t, { roundTripMs: 50 });
    // Responses to later requests overtake this one.
    couch.faults.add({
      when: { path: /_bulk_get|_revs_diff/ },
      after: 1,
      action: faults.delay(900),
    });
    return new PouchDB(url);
  };
  const [source, target] = [await open(from), await open(to)];
  const leaves = makeLeaves();
  await source.bulkDocs(leaves, { new_edits: false });
  // The target already has some of them.
  await target.bulkDocs(
    makeLeaves().filter((_, index) => index % 7 === 0),
    { new_edits: false },
  );

  const { results: feed } = await source.changes({ batch_size: 5_000 });
  const groups = new Map(
    feed.map(({ id }, index) => [id, Math.floor(index / (options.batch_size ?? 100))]),
  );
  const deletedIds = new Set(feed.filter(({ deleted }) => deleted).map(({ id }) => id));
  const written = [];

  await PouchDB.replicate(source, target, options).on('change', ({ docs }) =>
    written.push(...docs),
  );

  assert.equal(written.length, leaves.length - Math.ceil(leaves.length / 7));
  const groupNumbers = written.map(({ _id }) => groups.get(_id));
  assert.deepEqual(
    groupNumbers,
    groupNumbers.toSorted((a, b) => a - b),
  );
  const rankOf = ({ _id }) => 2 * groups.get(_id) + Number(deletedIds.has(_id));
  return written.toSorted((a, b) => rankOf(a) - rankOf(b)).map(({ _id, _rev }) => `${_id} ${_rev}`);
}

for (const [from, to] of [
  ['remote', 'local'],
  ['local', 'remote'],
  ['remote', 'remote'],
]) {
  for (const options of [{}, { batch_size: 40 }]) {
    test(`both routes write the same from ${from} to ${to} with ${JSON.stringify(options)}`, async (t) => {
      const setup = { from, to, options };
      assert.deepEqual(await replicate(t, withWasm, setup), await replicate(t, withoutWasm, setup));
    });
  }
}
