// Property test for the option `first`. It runs random scenarios with edits on
// both sides, conflicts, failures, cancellations and restarts. After a final sync, the client and
// the server must have exactly the revisions that were written and have no child.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { pendingUploads } from '../../../../dist/index.js';
import { getPouchVariants } from '../../../support/parity.mjs';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import {
  RevisionTreeBuilder,
  DOC_IDS,
  editStepsArbitrary,
} from '../../../support/revision-arbitraries.mjs';
import { withServers } from '../../../support/database-pairs.mjs';
import { propertySettings } from '../../../support/property-settings.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { makeDocs } from '../../../support/fixtures.mjs';
import { takeServerSnapshot, takeSnapshot } from '../../../support/snapshot.mjs';
import '../../../support/virtual-time.mjs';
import {
  findIdsMissingOnServer,
  reopenLocalDb,
  startReplication,
} from '../../../support/replication.mjs';

/**
 * @template Arbitrary
 * @typedef {Arbitrary extends fc.Arbitrary<infer Value> ? Value : never} Generated
 */
/** @typedef {Generated<typeof localEditArbitrary>} LocalEdit */
/** @typedef {Generated<typeof replicationPlanArbitrary>} ReplicationPlan */
/** @typedef {Generated<typeof scenarioArbitrary>} Scenario */

const { withWasm, withoutWasm } = getPouchVariants(9);

/** A replication that runs longer than this, in virtual time, fails the test. */
const REPLICATION_TIMEOUT_MS = 25_000;

/** Functions that create the injected fault, by the name of the disruption. */
const FAULT_FACTORIES = {
  delay: () => faults.delay(100),
  'status 500': () => faults.status(500),
  'reset before handling': faults.resetBeforeHandling,
  'reset after handling': faults.resetAfterHandling,
  truncate: () => faults.truncate(40),
};

const pluginOptionsArbitrary = fc.record({
  first: fc.constantFrom(
    undefined,
    { limit: 1 },
    { limit: 8 },
    { limit: 1000 },
    { doc_ids: DOC_IDS.slice(0, 8) },
    { selector: { n: { $exists: true } } },
    { selector: { _id: { $gt: 'a' } }, limit: 5 },
  ),
});

const localEditArbitrary = fc.record({
  id: fc.constantFrom(...DOC_IDS.slice(0, 12), 'note-00001', 'note-00002', 'note-00003'),
  kind: fc.constantFrom('put', 'put', 'attach', 'delete'),
  value: fc.nat(5),
});

/** Edits that start just before the server handles the request with index `requestIndex`. */
const concurrentEditsArbitrary = fc.record({
  requestIndex: fc.nat(12),
  serverEdits: editStepsArbitrary({ maxLength: 4 }),
  localEdits: fc.array(localEditArbitrary, { maxLength: 2 }),
  /** The server deletes this many of its newest plain documents and creates as many new ones. */
  replacedDocCount: fc.constantFrom(0, 0, 3, 40),
});

const replicationPlanArbitrary = fc.record({
  direction: fc.constantFrom('sync', 'sync', 'pull', 'pull', 'push'),
  live: fc.boolean(),
  batchSize: fc.constantFrom(undefined, undefined, 1, 3, 10),
  pluginOptions: pluginOptionsArbitrary,
  disruption: fc.constantFrom(
    'none',
    'delay',
    'delay',
    'cancel',
    'status 500',
    'reset before handling',
    'reset after handling',
    'truncate',
  ),
  requestsBeforeDisruption: fc.nat(14),
  reopenAfterwards: fc.boolean(),
  concurrentEdits: fc.array(concurrentEditsArbitrary, { maxLength: 3 }),
  localEditsAfterwards: fc.array(localEditArbitrary, { maxLength: 3 }),
});

const scenarioArbitrary = fc.record({
  initialServerEdits: editStepsArbitrary({ minLength: 1, maxLength: 30 }),
  /** The server starts with this many documents from `makeDocs()`. */
  plainDocCount: fc.nat(40),
  /** Up to this many of the plain documents are deleted before the first replication. */
  deletedDocCount: fc.nat(40),
  feedOrder: /** @type {fc.Arbitrary<'update' | number[]>} */ (
    fc.constantFrom('update', [0, 1], [1, 1, 0])
  ),
  initialLocalEdits: fc.array(localEditArbitrary, { maxLength: 1 }),
  replications: fc.array(replicationPlanArbitrary, { minLength: 1, maxLength: 4 }),
});

/** Records every revision that either side writes, in order to compute the expected leaves. */
class RevisionModel {
  /** @type {Map<string, { revs: Set<string>, parentRevs: Set<string> }>} */
  #trees = new Map();

  /** @param {{ _id?: string, _revisions?: { start: number, ids: string[] } }} doc */
  add({ _id, _revisions }) {
    const tree = this.#trees.get(_id) ?? { revs: new Set(), parentRevs: new Set() };
    this.#trees.set(_id, tree);
    const history = _revisions.ids.map((hash, index) => `${_revisions.start - index}-${hash}`);
    for (const rev of history) tree.revs.add(rev);
    for (const rev of history.slice(1)) tree.parentRevs.add(rev);
  }

  listDocIds() {
    return [...this.#trees.keys()];
  }

  /** @param {string} id */
  listLeaves(id) {
    const { revs, parentRevs } = this.#trees.get(id);
    return [...revs].filter((rev) => !parentRevs.has(rev)).sort();
  }
}

/** Runs one scenario between a local database and a fake server, and checks the results. */
class ScenarioRunner {
  #PouchDB;
  #db;
  #couch;
  #database;
  #url;
  #model = new RevisionModel();
  #treeBuilder = new RevisionTreeBuilder();
  /** @type {Set<string>} */
  #locallyEditedIds = new Set();
  #createdPlainDocCount = 0;

  /**
   * @param {typeof withWasm} PouchDB
   * @param {ReturnType<typeof createLocalDb>} db
   * @param {import('../../../support/replication.mjs').FakeCouchDB} couch
   */
  constructor(PouchDB, db, couch) {
    this.#PouchDB = PouchDB;
    this.#db = db;
    this.#couch = couch;
    this.#database = couch.db('db');
    this.#url = couch.dbUrl('db');
  }

  /** @param {Scenario} scenario */
  async run(scenario) {
    this.#database.feedOrder = scenario.feedOrder;
    this.#createPlainDocs(scenario.plainDocCount);
    this.#applyServerEdits(scenario.initialServerEdits);
    this.#deleteServerDocs(makeDocs(Math.min(scenario.deletedDocCount, scenario.plainDocCount)));
    await this.#applyLocalEdits(scenario.initialLocalEdits);

    for (const plan of scenario.replications) {
      await this.#replicate(plan);
      await this.#assertPendingUploads();
      if (plan.reopenAfterwards) this.#db = reopenLocalDb(this.#PouchDB, this.#db);
      await this.#applyLocalEdits(plan.localEditsAfterwards);
      await this.#assertPendingUploads();
    }

    // Sync twice, because a document that is pushed late in the first sync may come back with
    // another leaf.
    const fastSync = scenario.replications[0].pluginOptions;
    await this.#db.sync(this.#url, { fastSync });
    await this.#db.sync(this.#url, { fastSync });
    assert.deepEqual(await pendingUploads(this.#db, this.#url), []);
    await this.#assertConverged();
  }

  /**
   * Runs one replication with its disruption and its concurrent edits.
   *
   * @param {ReplicationPlan} plan
   */
  async #replicate(plan) {
    let requestCount = 0;
    // Local edits and checks run in sequence, so that no local edit happens during a check.
    let localWork = Promise.resolve();
    let replication;

    this.#database.onRequest = () => {
      const dueEdits = plan.concurrentEdits.filter((edits) => edits.requestIndex === requestCount);
      for (const { serverEdits, localEdits, replacedDocCount } of dueEdits) {
        this.#applyServerEdits(serverEdits);
        this.#replaceNewestPlainDocs(replacedDocCount);
        localWork = localWork.then(async () => {
          await this.#applyLocalEdits(localEdits);
          await this.#assertPendingUploads();
        });
        // Avoid an unhandled rejection. Awaiting `localWork` below throws the error.
        localWork.catch(() => {});
      }
      if (plan.disruption === 'cancel' && requestCount === plan.requestsBeforeDisruption) {
        replication?.cancel();
      }
      requestCount += 1;
    };

    const createFault = FAULT_FACTORIES[plan.disruption];
    if (createFault) {
      this.#couch.faults.add({
        // `GET /` must not fail. Without the server's UUID, the plugin and the built-in replicator
        // both use a different database ID, so the recorded state would apply to this run only.
        when: ({ path }) => path !== '/',
        after: plan.requestsBeforeDisruption,
        action: createFault(),
      });
    }

    try {
      replication = startReplication(plan.direction, this.#db, this.#url, {
        live: plan.live,
        batch_size: plan.batchSize,
        fastSync: plan.pluginOptions,
      });
      await waitUntilEnded(replication, plan.live);
    } finally {
      this.#database.onRequest = null;
    }
    await localWork;
    this.#couch.faults.clear();
  }

  /** @param {import('../../../support/revision-arbitraries.mjs').EditStep[]} steps */
  #applyServerEdits(steps) {
    for (const doc of this.#treeBuilder.applySteps(steps)) {
      this.#database.bulkDocs([doc], { new_edits: false });
      this.#model.add(doc);
    }
  }

  /** @param {object[]} docs */
  #writeServerDocs(docs) {
    for (const { id, rev } of this.#database.bulkDocs(docs)) {
      this.#model.add(this.#database.get(id, rev));
    }
  }

  /**
   * Deletes the winning revision of each document, unless it is absent or already deleted.
   *
   * @param {{ _id: string }[]} docs
   */
  #deleteServerDocs(docs) {
    const tombstones = [];
    for (const { _id } of docs) {
      const [winner] = this.#database.leaves(_id);
      if (winner && !winner.deleted) tombstones.push({ _id, _rev: winner.rev, _deleted: true });
    }
    this.#writeServerDocs(tombstones);
  }

  /** @param {number} count */
  #createPlainDocs(count) {
    this.#writeServerDocs(makeDocs(count, this.#createdPlainDocCount));
    this.#createdPlainDocCount += count;
  }

  /** @param {number} count */
  #replaceNewestPlainDocs(count) {
    this.#deleteServerDocs(makeDocs(count, Math.max(0, this.#createdPlainDocCount - count)));
    this.#createPlainDocs(count);
  }

  /**
   * Applies each edit to the winning revision of its document, as an app would.
   *
   * @param {LocalEdit[]} edits
   */
  async #applyLocalEdits(edits) {
    for (const edit of edits) {
      const { _revisions, ...currentDoc } = await this.#db.get(edit.id).catch(() => ({}));
      if (edit.kind === 'delete' && !currentDoc._rev) continue;
      const result = await this.#db.put(makeEditedDoc(currentDoc, edit)).catch((error) => {
        // A 409 means that a pull has just updated the document. The edit is then skipped.
        if (error.status !== 409) throw error;
      });
      if (!result) continue;
      this.#model.add(await this.#db.get(edit.id, { rev: result.rev, revs: true }));
      this.#locallyEditedIds.add(edit.id);
    }
  }

  /** Asserts the guarantees of `pendingUploads()`, which also hold during a replication. */
  async #assertPendingUploads() {
    const pendingIds = await pendingUploads(this.#db, this.#url);
    const missingIds = await findIdsMissingOnServer(this.#db, this.#database);
    assert.deepEqual(
      missingIds.filter((id) => !pendingIds.includes(id)),
      [],
      'every document that the server lacks is pending',
    );
    assert.deepEqual(
      pendingIds.filter((id) => !this.#locallyEditedIds.has(id)),
      [],
      'only locally edited documents are pending',
    );
  }

  /** Asserts that both sides have exactly the expected leaves, with the same content. */
  async #assertConverged() {
    const localSnapshot = await takeSnapshot(this.#db);
    const serverSnapshot = takeServerSnapshot(this.#database);
    for (const id of this.#model.listDocIds()) {
      const localDoc = localSnapshot.docs.get(id);
      const serverDoc = serverSnapshot.docs.get(id);
      const quotedId = JSON.stringify(id);
      assert.ok(serverDoc, `the server has ${quotedId}`);
      assert.deepEqual(
        Object.keys(serverDoc.leaves).sort(),
        this.#model.listLeaves(id),
        `the server has exactly the expected leaves of ${quotedId}`,
      );
      assert.ok(localDoc, `the local database has ${quotedId}`);
      assert.deepEqual(localDoc, serverDoc, `${quotedId} is the same on both sides`);
    }
  }
}

/**
 * @param {{ _rev?: string, _attachments?: object }} currentDoc - Empty for a new document.
 * @param {LocalEdit} edit
 */
function makeEditedDoc(currentDoc, { id, kind, value }) {
  if (kind === 'delete') return { _id: id, _rev: currentDoc._rev, _deleted: true };
  const doc = { ...currentDoc, _id: id, value };
  if (kind === 'attach') {
    const data = Buffer.from(`${id} ${value}`.repeat(30)).toString('base64');
    doc._attachments = { ...currentDoc._attachments, note: { content_type: 'text/plain', data } };
  }
  return doc;
}

/**
 * Waits until a replication completes or fails. A live replication is cancelled when it pauses.
 *
 * @param {PouchDB.Replication.ReplicationEventEmitter<{}, {}, {}> & Promise<unknown>} replication
 * @param {boolean} isLive
 */
async function waitUntilEnded(replication, isLive) {
  let timer;
  const timeout = new Promise((_resolve, reject) => {
    timer = setTimeout(
      () => reject(new Error(`The replication did not end within ${REPLICATION_TIMEOUT_MS} ms`)),
      REPLICATION_TIMEOUT_MS,
    );
  });
  const ended = new Promise((resolve) => replication.on('complete', resolve).on('error', resolve));
  // Injected faults may fail the replication.
  replication.catch(() => {});
  if (isLive) replication.on('paused', () => replication.cancel());
  await Promise.race([ended, timeout]).finally(() => clearTimeout(timer));
}

/**
 * Runs a scenario with a new server and a new local database, and disposes of both afterwards.
 *
 * @param {typeof withWasm} PouchDB
 * @param {Scenario} scenario
 */
function runScenario(PouchDB, scenario) {
  return withServers([[]], async ([couch]) => {
    const cleanups = [];
    const db = createLocalDb({ after: (cleanup) => cleanups.push(cleanup) }, PouchDB);
    try {
      await new ScenarioRunner(PouchDB, db, couch).run(scenario);
    } finally {
      for (const cleanup of cleanups) await cleanup();
    }
  });
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(
    `converges in random scenarios with \`first\` (${variant})`,
    { timeout: 150_000 },
    async (t) => {
      let scenarioCount = 0;
      const property = fc.property(scenarioArbitrary, (scenario) => {
        scenarioCount += 1;
        return runScenario(PouchDB, scenario);
      });
      await fc
        .assert(property, { ...propertySettings(6), endOnFailure: true })
        .finally(() => t.diagnostic(`${scenarioCount} scenarios`));
    },
  );
}
