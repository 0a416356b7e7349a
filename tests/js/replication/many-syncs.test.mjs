// Tests many live syncs on one local database. An emitter warns about more than ten listeners.
// @isolated

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const SYNC_COUNT = 20;
const LIVE = { live: true, retry: true };

for (const version of /** @type {const} */ ([7, 9])) {
  const { withWasm: PouchDB } = getPouchVariants(version);

  test(`${SYNC_COUNT} live syncs cause no warning (PouchDB ${version})`, async (t) => {
    const warnings = [];
    const onWarning = ({ name, message }) => {
      if (name === 'MaxListenersExceededWarning') warnings.push(message);
    };
    process.on('warning', onWarning);
    t.after(() => process.off('warning', onWarning));
    const { couch } = await setupServer(t);
    const db = createLocalDb(t, PouchDB);
    await db.info();
    const describeListeners = () => [db.listenerCount('destroyed'), db.getMaxListeners()];
    const listenersBefore = describeListeners();
    const names = Array.from({ length: SYNC_COUNT }, (_, index) => `db${index}`);
    const servers = names.map((name) => couch.db(name));
    // Every second sync has a filter.
    const syncs = names.map((name, index) =>
      db.sync(couch.dbUrl(name), {
        ...LIVE,
        ...(index % 2 && { filter: ({ _id }) => _id !== 'b' }),
      }),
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

    const ids = servers.slice(-2).map(({ docs }) => [...docs.keys()].sort().join(''));
    assert.deepEqual(ids, ['abcd', 'acd']);
    assert.deepEqual(warnings, []);
    assert.deepEqual(describeListeners(), listenersBefore);
  });
}

for (const variant of ['builtin', 'withWasm']) {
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

test('keeps a limit on listeners that the app sets during a sync', async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, getPouchVariants(9).withWasm);
  const syncs = [db.sync(url), db.sync(url)];

  db.setMaxListeners(50);
  await Promise.all(syncs);

  assert.equal(db.getMaxListeners(), 50);
});
