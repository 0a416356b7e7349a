// Tests a link that drops one request in ten, against the built-in replicator. Times are virtual.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm } = getPouchVariants(9);

const SEEDS = [1, 2, 3, 4, 5];

/** PouchDB's own first delay is random, and a second on average. Later ones are longer. */
const BUILTIN_OPTIONS = { retry: true, back_off_function: () => 1_000 };

const makeFiles = (byteLength) => makeDocs(12).map(({ _id }) => makeFileDoc(_id, byteLength));

const WORKLOADS = {
  notes: () => makeDocs(1_000),
  'notes and files': () => [...makeDocs(300, 100), ...makeFiles(300_000)],
};

/** Returns a fault condition that selects one request in ten, depending only on `seed`. */
function oneInTen(seed) {
  let count = 0;
  return () => {
    count += 1;
    return createHash('md5').update(`${seed} ${count}`).digest().readUInt32BE() % 10 === 0;
  };
}

/** Returns the duration of a transfer, and whether it is complete. */
async function measure(t, PouchDB, { way, docs, seed, options }) {
  const { couch, database, url } = await setupServer(t, { docs: 1, roundTripMs: 100 });
  const db = createLocalDb(t, PouchDB);
  const renamedDocs = docs.map((doc) => ({ ...doc, _id: `new-${doc._id}` }));
  await (way === 'to' ? db : database).bulkDocs(renamedDocs);
  const action = faults.resetBeforeHandling();
  const isDropped = oneInTen(seed);
  // The built-in replicator leaves a rejection unhandled if its request for the progress fails.
  const when = (request) => isDropped() && (PouchDB !== builtin || request.url !== '/db/');
  couch.faults.add({ when, times: Infinity, action });
  const startedAt = performance.now();

  await db.replicate[way](url, options);

  const elapsedMs = performance.now() - startedAt;
  const storedCount = way === 'to' ? database.docs.size : (await db.info()).doc_count;
  return { elapsedMs, isComplete: storedCount === docs.length + 1 };
}

for (const [direction, way] of Object.entries({ pull: 'from', push: 'to' })) {
  for (const [name, makeWorkload] of Object.entries(WORKLOADS)) {
    for (const seed of SEEDS) {
      test(`a ${direction} of ${name} needs no \`retry\` to be faster, seed ${seed}`, async (t) => {
        const scenario = { way, docs: makeWorkload(), seed };

        const { elapsedMs, isComplete } = await measure(t, withWasm, { ...scenario, options: {} });

        assert.ok(isComplete);
        // The built-in replicator may lose documents here, which only shortens its time.
        const expected = await measure(t, builtin, { ...scenario, options: BUILTIN_OPTIONS });
        assert.ok(elapsedMs < expected.elapsedMs, `${elapsedMs}, not ${expected.elapsedMs} ms`);
      });
    }
  }
}
