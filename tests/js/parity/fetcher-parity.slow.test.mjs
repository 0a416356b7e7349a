// The plugin fetches documents with WebAssembly if it can, and with PouchDB's methods otherwise.
// Both ways must write the same documents and report the same outcome, even if requests fail.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults, startFakeCouchDB } from '../../../tools/servers/fake-couchdb/index.mjs';
import { RevisionTreeBuilder, editStepsArbitrary } from '../../support/revision-arbitraries.mjs';
import { summarizeResult, recordEvents } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { propertySettings } from '../../support/property-settings.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../../tools/servers/fake-couchdb/faults.mjs').Fault} Fault */

/**
 * @typedef {object} PullScenario
 * @property {{ _id: string, _rev?: string }[]} sourceDocs
 * @property {object[]} [targetDocs] Revisions that the target has before the pull.
 * @property {Fault[]} serverFaults
 * @property {PouchDB.Replication.ReplicateOptions} [options]
 */

const { withWasm, withoutWasm } = getPouchVariants(9);

const TARGETS_LABEL = 'the targets with and without WebAssembly';

/**
 * Pulls from a new server into a new local database.
 * @param {PouchDB.Static} PouchDB
 * @param {PullScenario} scenario
 * @returns What the replication reported to the app, and snapshots of both databases.
 */
async function runPull(PouchDB, { sourceDocs, targetDocs = [], serverFaults, options }) {
  /** @type {(() => unknown)[]} */
  const cleanups = [];
  const couch = await startFakeCouchDB();
  try {
    const database = couch.db('db');
    for (const doc of sourceDocs) {
      database.bulkDocs([structuredClone(doc)], { new_edits: !doc._rev });
    }
    const db = createLocalDb({ after: (cleanup) => cleanups.push(cleanup) }, PouchDB);
    if (targetDocs.length > 0) await db.bulkDocs(structuredClone(targetDocs), { new_edits: false });
    for (const fault of serverFaults) couch.faults.add(fault);

    const replication = db.replicate.from(couch.dbUrl('db'), {
      back_off_function: () => 1,
      ...options,
    });
    const { events, result, error, docs } = await recordEvents(replication).ended;

    return {
      reported: {
        // The number of batches may differ, so repeated events are dropped.
        events: [...new Set(events)],
        docs: docs.sort(),
        result: result && summarizeResult(result),
        error: error && { code: error.code, status: error.status },
      },
      targetSnapshot: await takeSnapshot(db),
      sourceSnapshot: takeServerSnapshot(database),
    };
  } finally {
    for (const cleanup of cleanups) await cleanup();
    await couch.stop();
  }
}

/**
 * Runs a scenario with and without WebAssembly, and returns the outcomes in that order.
 * @param {PullScenario} scenario
 */
function runBothPulls(scenario) {
  return Promise.all([runPull(withWasm, scenario), runPull(withoutWasm, scenario)]);
}

const BAD_DOC_ID = 'note-00005';
const ANY_DOC_REQUEST = { path: /_bulk_get|note-/ };
const BAD_DOC_REQUEST = faults.requestContains(BAD_DOC_ID);

/** @type {(Pick<Fault, 'when' | 'action'> & { name: string, errorCode: string | undefined })[]} */
const PERMANENT_FAULTS = [
  {
    name: 'every document request gets a 500',
    when: ANY_DOC_REQUEST,
    action: faults.status(500),
    errorCode: 'fast_sync_status',
  },
  {
    name: 'every document request gets a 502 page from a proxy',
    when: ANY_DOC_REQUEST,
    action: faults.html(502),
    errorCode: 'fast_sync_status',
  },
  {
    name: 'every document request gets a connection reset',
    when: ANY_DOC_REQUEST,
    action: faults.resetBeforeHandling(),
    errorCode: 'fast_sync_network',
  },
  {
    name: 'every document request gets a 401',
    when: ANY_DOC_REQUEST,
    action: faults.status(401, { error: 'unauthorized', reason: 'Session expired.' }),
    errorCode: 'fast_sync_status',
  },
  {
    name: 'every document request gets a 403',
    when: ANY_DOC_REQUEST,
    action: faults.status(403, { error: 'forbidden', reason: 'Not allowed.' }),
    errorCode: 'fast_sync_status',
  },
  {
    name: 'requests for one document get a 500',
    when: BAD_DOC_REQUEST,
    action: faults.status(500),
    errorCode: 'fast_sync_status',
  },
  {
    name: 'requests for one document get a 403 page from a firewall',
    when: BAD_DOC_REQUEST,
    action: faults.html(403),
    errorCode: 'fast_sync_status',
  },
  {
    name: 'the server reports one document as missing',
    when: { path: /_bulk_get(?!.*attachments=true)/ },
    action: faults.reportMissing([BAD_DOC_ID]),
    errorCode: 'fast_sync_row',
  },
];

for (const { name, when, action, errorCode } of PERMANENT_FAULTS) {
  test(`same outcome with and without WebAssembly if ${name}`, { timeout: 60_000 }, async () => {
    const _attachments = { photo: { content_type: 'image/png', data: 'AAAA' } };
    const sourceDocs = makeDocs(40).map((doc, index) =>
      index % 9 === 0 ? { ...doc, _attachments } : doc,
    );
    const serverFaults = [{ when, times: Infinity, action }];

    const [wasmPull, fallbackPull] = await runBothPulls({ sourceDocs, serverFaults });

    assertSameDatabase(wasmPull.targetSnapshot, fallbackPull.targetSnapshot, TARGETS_LABEL);
    // The plain route passes on PouchDB's errors, which errors.slow.test.mjs compares.
    const { error: plannedError, ...planned } = wasmPull.reported;
    const { error: plainError, ...plain } = fallbackPull.reported;
    assert.deepEqual(plain, planned);
    assert.ok(plainError);
    assert.equal(plannedError?.code, errorCode);
  });
}

const transientFaultArbitrary = fc
  .record({
    // `_bulk_get` is listed twice to make it more likely.
    path: fc.constantFrom(/_changes/, /_bulk_get/, /_bulk_get/, /_local/, /./),
    after: fc.nat(4),
    times: fc.integer({ min: 1, max: 4 }),
    action: fc.constantFrom(
      faults.resetBeforeHandling(),
      faults.resetAfterHandling(),
      faults.truncate(300),
      faults.truncate(900, { reset: true }),
      faults.html(502),
      faults.html(200),
      faults.html(403),
      faults.status(400),
      faults.status(413),
      faults.status(500),
      faults.status(503, {}, { 'Retry-After': '0.01' }),
    ),
  })
  .map(({ path, ...fault }) => ({ when: { path }, ...fault }));

const transientScenarioArbitrary = fc.record({
  steps: editStepsArbitrary({ minLength: 1, maxLength: 30 }),
  // The target starts with some of the source's revisions: it has one, lacks the next `gapSize`,
  // and so on. If `gapSize` is 0, the target starts empty.
  gapSize: fc.nat(3),
  serverFaults: fc.array(transientFaultArbitrary, { maxLength: 4 }),
  batchSize: fc.constantFrom(undefined, 1, 7),
});

test(
  'recovers from transient faults with and without WebAssembly',
  { timeout: 110_000 },
  async () => {
    const property = fc.property(transientScenarioArbitrary, async (scenario) => {
      const { steps, gapSize, serverFaults, batchSize } = scenario;
      const sourceDocs = new RevisionTreeBuilder().applySteps(steps);
      const targetDocs = sourceDocs.filter(
        (_doc, index) => gapSize > 0 && index % (gapSize + 1) === 0,
      );

      const [wasmPull, fallbackPull] = await runBothPulls({
        sourceDocs,
        targetDocs,
        serverFaults,
        options: { retry: true, batch_size: batchSize },
      });

      for (const { reported, sourceSnapshot, targetSnapshot } of [wasmPull, fallbackPull]) {
        assert.equal(reported.error, undefined);
        if (targetDocs.length === 0) {
          assertSameDatabase(sourceSnapshot, targetSnapshot, 'the source and the target');
        }
        assert.equal(
          new Set(reported.docs).size,
          reported.docs.length,
          'a revision appeared in more than one change event',
        );
      }
      assertSameDatabase(wasmPull.targetSnapshot, fallbackPull.targetSnapshot, TARGETS_LABEL);
      assert.deepEqual(fallbackPull.reported.docs, wasmPull.reported.docs);
    });
    await fc.assert(property, propertySettings(8));
  },
);
