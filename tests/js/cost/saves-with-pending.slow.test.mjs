// A save must cost the same however many other documents are denied or unsent.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { pendingUploads } from '../../../dist/index.js';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { VALIDATION_DOC } from '../../support/replication.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);

/** The numbers of other documents. Ten times as many may not make a save cost more. */
const FEW = 150;
const MANY = 1_500;

/** Enough for the upload records to move their recent changes out of their main document. */
const SAVE_COUNT = 25;

const SETTLE_MS = 5_000;

/** An attempt that repeats its requests still reads the saves. */
const FAILED_ATTEMPT_MS = 30_000;

/** Allows for longer sequences in checkpoints, and for scans that overlap in another way. */
const MAX_RATIO = 1.2;

/** Counts what is read from the adapter, and the bytes of `_local` documents in both directions. */
function countLocalCosts(db) {
  const costs = { treeReads: 0, feedRows: 0, localBytesRead: 0, localBytesWritten: 0 };
  const { _getRevisionTree, _changes, _getLocal, _putLocal } = db;
  db._getRevisionTree = (...args) => {
    costs.treeReads += 1;
    return _getRevisionTree.apply(db, args);
  };
  db._changes = (options) => {
    const onChange = (...args) => {
      costs.feedRows += 1;
      options.onChange(...args);
    };
    return _changes.call(db, { ...options, onChange });
  };
  db._getLocal = (id, callback) =>
    _getLocal.call(db, id, (error, doc) => {
      costs.localBytesRead += JSON.stringify(doc ?? '').length;
      callback(error, doc);
    });
  db._putLocal = (doc, ...rest) => {
    costs.localBytesWritten += JSON.stringify(doc).length;
    return _putLocal.call(db, doc, ...rest);
  };
  return costs;
}

async function edit(db, id, fields) {
  await db.put({ ...(await db.get(id)), ...fields });
}

const SAVES = {
  'another note': { save: (db, count) => edit(db, 'draft', { count }), added: 0 },
  'new notes that are denied': {
    save: (db, count) => db.put({ _id: `new-${count}`, bad: true }),
    added: SAVE_COUNT,
  },
  'corrections of denied notes': {
    save: (db, count) => edit(db, makeDocs(1, count)[0]._id, { bad: false }),
    added: -SAVE_COUNT,
  },
};

/** Returns the costs of the saves, after the server has denied `count` documents. */
async function measure(t, count, scenario) {
  const { PouchDB = withWasm, isObserved, isOffline, isOneShot, filter, save, added } = scenario;
  const { couch, url } = await setupServer(t, { docs: [VALIDATION_DOC] });
  const db = createLocalDb(t, PouchDB);
  const startSync = (options) => {
    const sync = db.sync(url, { ...options, filter });
    return isObserved ? sync.on('status', () => {}) : sync;
  };
  await db.put({ _id: 'draft' });
  await startSync();
  await db.bulkDocs(makeDocs(count).map((doc) => ({ ...doc, bad: true })));
  await startSync();
  await startSync();
  const live = isOneShot
    ? undefined
    : startSync({ live: true, retry: true, back_off_function: () => 3_000 });
  await sleep(SETTLE_MS);
  if (isOffline) {
    await couch.goOffline();
    await db.bulkDocs(makeDocs(count, count));
    await sleep(FAILED_ATTEMPT_MS);
  }

  couch.clearLog();
  const localCosts = countLocalCosts(db);
  for (let number = 0; number < SAVE_COUNT; number++) {
    await save(db, number);
    await (live ? sleep(1_000) : startSync());
  }
  const requestBytes = JSON.stringify(couch.log.map(({ bodyJSON }) => bodyJSON)).length;
  const costs = { ...localCosts, requests: couch.log.length, requestBytes };

  const pendingCount = (await pendingUploads(db, url, { filter })).length;
  assert.equal(pendingCount, (isOffline ? 2 * count : count) + added);
  if (live && isObserved) assert.equal(live.fastSync.status.pendingUploads, pendingCount);
  live?.cancel();
  await live;
  return costs;
}

function testCosts(name, scenario) {
  test(`a save costs the same with more pending documents: ${name}`, async (t) => {
    const few = await measure(t, FEW, scenario);
    const many = await measure(t, MANY, scenario);

    t.diagnostic(JSON.stringify({ few, many }));
    for (const [cost, value] of Object.entries(many))
      assert.ok(value <= few[cost] * MAX_RATIO, `${cost}: ${value} instead of ${few[cost]}`);
  });
}

const anotherNote = SAVES['another note'];
const corrections = SAVES['corrections of denied notes'];

for (const [name, saves] of Object.entries(SAVES))
  testCosts(`${name}, with a status`, { ...saves, isObserved: true });
testCosts('without a status', anotherNote);
testCosts('without the engine', { ...anotherNote, PouchDB: withoutWasm, isObserved: true });
testCosts('with a filter', { ...anotherNote, isObserved: true, filter: (doc) => !doc.isPrivate });
testCosts('with a one-shot sync after each', { ...anotherNote, isOneShot: true });
testCosts('offline, with a status', {
  ...corrections,
  isOffline: true,
  isObserved: true,
  added: 0,
});
testCosts('offline, without a status', { ...anotherNote, isOffline: true, added: 1 });
