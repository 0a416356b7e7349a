// Tests many live syncs on one local database. An emitter warns about more than ten listeners.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import wrappers4 from 'pouchdb-wrappers';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

/** The live feeds that PouchDB's adapters accept without a warning. */
const MAX_FEED_COUNT = 10;
/** The statuses share the remaining feed. */
const SYNC_COUNT = MAX_FEED_COUNT - 1;
const LIVE = { live: true, retry: true };

const FILTERS = {
  'a filter function': { filter: ({ _id }) => _id !== 'b' },
  'a filter from a design document': { filter: 'app/notes' },
  'a view': { filter: '_view', view: 'app/notes' },
  'a selector': { selector: { _id: { $ne: 'b' } } },
};

const DESIGN_DOC = {
  _id: '_design/app',
  filters: { notes: "function (doc) { return doc._id !== 'b'; }" },
  views: { notes: { map: "function (doc) { if (doc._id !== 'b') emit(doc._id); }" } },
};

const CASES = /** @type {const} */ ([
  [7, 'a filter from a design document'],
  [9, 'a filter from a design document'],
  [9, 'a filter function'],
  [9, 'a view'],
  [9, 'a selector'],
]);

/** @param {import('node:test').TestContext} t */
function collectWarnings(t) {
  const warnings = [];
  const onWarning = ({ name, message }) => {
    if (name === 'MaxListenersExceededWarning') warnings.push(message);
  };
  process.on('warning', onWarning);
  t.after(() => process.off('warning', onWarning));
  return warnings;
}

for (const [version, filterName] of CASES) {
  const filter = FILTERS[filterName];
  const { withWasm: PouchDB } = getPouchVariants(version);

  test(`${SYNC_COUNT} live syncs with ${filterName} cause no warning (PouchDB ${version})`, async (t) => {
    const warnings = collectWarnings(t);
    const { couch } = await setupServer(t);
    const db = createLocalDb(t, PouchDB);
    await db.put(DESIGN_DOC);
    const describeListeners = () => [db.listenerCount('destroyed'), db.getMaxListeners()];
    const listenersBefore = describeListeners();
    const names = Array.from({ length: SYNC_COUNT }, (_, index) => `db${index}`);
    const servers = names.map((name) => couch.db(name));
    // Every second sync has the filter.
    const syncs = names.map((name, index) =>
      db.sync(couch.dbUrl(name), { ...LIVE, push: index % 2 ? filter : {} }),
    );
    const isUpToDate = ({ fastSync }) => fastSync.status.state === 'up-to-date';
    await waitFor(t, () => syncs.every(isUpToDate));

    await db.put({ _id: 'a' });
    await db.put({ _id: 'b' });
    servers[0].bulkDocs([{ _id: 'c' }]);
    await waitFor(t, () => servers.every(({ docs }) => docs.has('c')) && syncs.every(isUpToDate));
    // The remaining syncs must not depend on those that were started first.
    for (const sync of syncs.slice(0, -2)) sync.cancel();
    await db.put({ _id: 'd' });
    await waitFor(t, () => servers.slice(-2).every(({ docs }) => docs.has('d')));
    for (const sync of syncs) sync.cancel();
    await Promise.all(syncs);
    await sleep(1);

    const ids = servers.slice(-2).map(({ docs }) => [...docs.keys()].sort().join(' '));
    assert.deepEqual(ids, ['_design/app a c d', '_design/app a b c d']);
    assert.deepEqual(warnings, []);
    assert.deepEqual(describeListeners(), listenersBefore);
  });
}

for (const variant of ['builtin', 'withWasm']) {
  test(`${MAX_FEED_COUNT} live syncs cause no warning of the adapter (${variant})`, async (t) => {
    const warnings = collectWarnings(t);
    const { couch } = await setupServer(t);
    const db = createLocalDb(t, getPouchVariants(9)[variant]);
    // The built-in replicator exceeds the limit of the instance much sooner.
    db.setMaxListeners(0);
    const names = Array.from({ length: MAX_FEED_COUNT }, (_, index) => `db${index}`);
    const servers = names.map((name) => couch.db(name));
    const syncs = names.map((name) => db.sync(couch.dbUrl(name), LIVE));

    for (const _id of ['a', 'b']) {
      await db.put({ _id });
      await waitFor(t, () => servers.every(({ docs }) => docs.has(_id)));
    }
    for (const sync of syncs) sync.cancel();
    await Promise.all(syncs);

    assert.deepEqual(warnings, []);
  });

  test(`many pushes keep the filter of a design document that changes (${variant})`, async (t) => {
    const { couch } = await setupServer(t);
    const db = createLocalDb(t, getPouchVariants(9)[variant]);
    // This filter throws for a document without tags.
    const isShared = "function (doc) { return doc._id[0] !== '_' && doc.tags.includes('shared'); }";
    const { rev } = await db.put({ _id: '_design/app', filters: { notes: isShared } });
    const names = ['db1', 'db2', 'db3', 'db4', 'db5'];
    const servers = names.map((name) => couch.db(name));
    const pushes = names.map((name) =>
      db.replicate.to(couch.dbUrl(name), { live: true, filter: 'app/notes' }),
    );
    t.after(() => pushes.forEach((push) => push.cancel()));
    await sleep(5_000);

    const untagged = await db.put({ _id: 'a' });
    await sleep(5_000);
    await db.put({ _id: 'a', _rev: untagged.rev, tags: ['shared'] });
    await db.put({ _id: '_design/app', _rev: rev, filters: { notes: '(doc) => doc.tags' } });
    await db.put({ _id: 'secret', tags: [] });
    await db.put({ _id: 'z', tags: ['shared'] });
    await sleep(5_000);

    for (const { docs } of servers) assert.deepEqual([...docs.keys()].sort(), ['a', 'z']);
  });
}

test('a wrapper of changes() applies to the live feed of each of many pushes', async (t) => {
  const { couch } = await setupServer(t);
  const db = createLocalDb(t, getPouchVariants(9).withWasm);
  wrappers4.installWrapperMethods(db, {
    changes(next, { options }) {
      if (options.live) options.doc_ids = ['public'];
      return next();
    },
  });
  const names = ['db1', 'db2', 'db3', 'db4', 'db5'];
  const servers = names.map((name) => couch.db(name));
  const pushes = names.map((name) => db.replicate.to(couch.dbUrl(name), LIVE));
  t.after(() => pushes.forEach((push) => push.cancel()));
  await sleep(5_000);

  await db.bulkDocs([{ _id: 'secret' }, { _id: 'public' }]);
  await sleep(5_000);

  for (const { docs } of servers) assert.deepEqual([...docs.keys()], ['public']);
});

test("a wrapper's default filter holds back none of many pushes", async (t) => {
  const { couch } = await setupServer(t);
  const db = createLocalDb(t, getPouchVariants(9).withWasm);
  await db.put(DESIGN_DOC);
  wrappers4.installWrapperMethods(db, {
    changes(next, { options }) {
      options.filter ??= (doc) => !doc.isArchived;
      return next();
    },
  });
  const names = ['db1', 'db2', 'db3', 'db4', 'db5'];
  const servers = names.map((name) => couch.db(name));
  const options = { ...LIVE, filter: 'app/notes' };
  const pushes = names.map((name) => db.replicate.to(couch.dbUrl(name), options));
  t.after(() => pushes.forEach((push) => push.cancel()));
  await sleep(5_000);

  await db.put({ _id: 'a', isArchived: true });
  await sleep(5_000);

  for (const { docs } of servers) assert.ok(docs.has('a'));
});

test('keeps a limit on listeners that the app sets during a sync', async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, getPouchVariants(9).withWasm);
  const syncs = [db.sync(url), db.sync(url)];

  db.setMaxListeners(50);
  await Promise.all(syncs);

  assert.equal(db.getMaxListeners(), 50);
});
