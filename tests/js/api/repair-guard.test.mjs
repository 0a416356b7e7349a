// Tests that a repair transfers nothing that the app's sync would leave out or encrypt.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import transform from 'transform-pouch';
import { makeRev, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb, fastSync, loadFreshPouchDB, verify } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);
const WithTransform = loadFreshPouchDB().plugin(fastSync).plugin(transform);

const REPAIR = { repair: true };
const REFUSAL = { code: 'fast_sync_unsafe_repair', message: /sync\.fastSync\.verify\(\)/ };

const isNote = (id) => !id.startsWith('_design/');
const isShared = (doc) => doc.shared;
const seal = (doc) => (doc.text ? { ...doc, text: doc.text.replace('secret', 'sealed') } : doc);

function sealingFetch(url, init) {
  return WithTransform.fetch(url, { ...init, body: init.body?.replace('secret', 'sealed') });
}

/** Returns another instance of the database, which only knows what is stored. */
const restart = (db) => new db.constructor(db.name, { adapter: 'memory' });

/** Returns the `fastSync` property of a sync that has ended. */
async function syncOnce(db, remote, options) {
  const sync = db.sync(remote, options);
  await sync;
  return sync.fastSync;
}

async function setup(t, PouchDB = withWasm) {
  const server = await setupServer(t);
  const db = createLocalDb(t, PouchDB);
  return { ...server, db, serverIds: () => [...server.database.docs.keys()].filter(isNote).sort() };
}

async function localIds(db) {
  return (await db.allDocs()).rows.map(({ id }) => id).filter(isNote);
}

/** Each returns the databases of an app that keeps the word "secret" from the server. */
const ENCRYPTING_APPS = {
  'a wrapper of the remote database'(db, url) {
    const remote = new WithTransform(url);
    remote.transform({ incoming: seal });
    return remote;
  },
  'a wrapper of the local database'(db, url) {
    db.transform({ outgoing: seal });
    return url;
  },
  'a replaced method'(db, url) {
    const remote = new WithTransform(url);
    const { bulkDocs } = remote;
    remote.bulkDocs = ({ docs, ...request }, options) =>
      bulkDocs({ ...request, docs: docs.map(seal) }, options);
    return remote;
  },
  'a fetch': (db, url) => new WithTransform(url, { fetch: sealingFetch }),
};

for (const [name, openRemote] of Object.entries(ENCRYPTING_APPS)) {
  for (const fastSyncOption of [{}, false]) {
    test(`a repair needs ${name}, with fastSync: ${JSON.stringify(fastSyncOption)}`, async (t) => {
      const { db, url, database, couch } = await setup(t, WithTransform);
      await db.sync(openRemote(db, url), { fastSync: fastSyncOption });
      await db.put({ _id: 'diary', text: 'secret' });
      couch.clearLog();

      const reopened = restart(db);
      await assert.rejects(verify(reopened, url, REPAIR), REFUSAL);
      await assert.rejects(verify(reopened, url, { ...REPAIR, doc_ids: ['diary'] }), REFUSAL);
      const stated = { ...REPAIR, push: {}, pull: {} };
      await assert.rejects(verify(reopened, new WithTransform(url), stated), REFUSAL);
      assert.equal(couch.countRequests(/_bulk_docs|_revs_diff/), 0);

      const { missingOnRemote } = await verify(reopened, openRemote(reopened, url), REPAIR);
      assert.deepEqual(missingOnRemote, []);
      assert.equal(database.get('diary').text, 'sealed');
    });
  }

  test(`the repair of a sync uses ${name}`, async (t) => {
    const { db, url, database } = await setup(t, WithTransform);
    const inspector = await syncOnce(db, openRemote(db, url));
    await db.put({ _id: 'diary', text: 'secret' });

    assert.deepEqual((await inspector.verify(REPAIR)).missingOnRemote, []);
    assert.equal(database.get('diary').text, 'sealed');
  });
}

test('another fetch does not stand in for that of the sync', async (t) => {
  const { db, url } = await setup(t, WithTransform);
  await db.sync(url, { fetch: sealingFetch });
  const fetch = (resource, init) => WithTransform.fetch(resource, init);

  await assert.rejects(verify(db, new WithTransform(url, { fetch }), REPAIR), {
    message: /own fetch/,
  });
  await verify(db, new WithTransform(url, { fetch: sealingFetch }), REPAIR);
});

test('a transparent fetch is not needed', async (t) => {
  const { db, url, serverIds } = await setup(t);
  const fetch = (resource, init) => withWasm.fetch(resource, init);
  await db.sync(url, { fetch, fastSync: { transparentFetch: true } });
  await db.put({ _id: 'note' });

  await verify(db, url, REPAIR);
  assert.deepEqual(serverIds(), ['note']);
});

test('a wrapper counts if it is added while the sync runs', async (t) => {
  const { db, url } = await setup(t, WithTransform);
  const remote = new WithTransform(url);
  const sync = db.sync(remote, { live: true });
  await new Promise((resolve) => sync.once('paused', resolve));
  remote.transform({ incoming: seal });
  const uploaded = new Promise((resolve) => sync.once('change', resolve));
  await db.put({ _id: 'diary', text: 'secret' });
  await uploaded;
  sync.cancel();
  await sync;

  await assert.rejects(verify(restart(db), url, REPAIR), REFUSAL);
});

const FILTER_DOC = {
  _id: '_design/app',
  _rev: makeRev(1, 'a'),
  filters: { shared: 'function (doc) { return doc.shared; }' },
};

const FILTERS = {
  'a function': { filter: isShared },
  'a selector': { selector: { shared: true } },
  'a design document': { filter: 'app/shared' },
  'a list of IDs': { doc_ids: ['local-shared', 'server-shared'] },
};

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  for (const [name, filter] of Object.entries(FILTERS)) {
    describe(`with ${name} as the filter (${variant})`, () => {
      /** Each side has a shared and a private document that the other one lacks. */
      async function setupFiltered(t, options) {
        const fixture = await setup(t, PouchDB);
        fixture.database.bulkDocs([FILTER_DOC], { new_edits: false });
        await fixture.db.bulkDocs([FILTER_DOC], { new_edits: false });
        const inspector = await syncOnce(fixture.db, fixture.url, options);
        const docsOf = (side) => [{ _id: `${side}-shared`, shared: true }, { _id: `${side}-own` }];
        await fixture.db.bulkDocs(docsOf('local'));
        fixture.database.bulkDocs(docsOf('server'));
        return { ...fixture, inspector };
      }

      async function assertOnlyShared({ db, serverIds }) {
        assert.deepEqual(await localIds(db), ['local-own', 'local-shared', 'server-shared']);
        assert.deepEqual(serverIds(), ['local-shared', 'server-own', 'server-shared']);
      }

      for (const direction of ['push', 'pull']) {
        test(`a repair without that of the ${direction} transfers nothing`, async (t) => {
          const { db, url, serverIds } = await setupFiltered(t, { [direction]: filter });
          const refusal = { ...REFUSAL, message: new RegExp(`that filter in "${direction}"`) };
          const others = [{}, { doc_ids: ['local-own'] }, { selector: { _id: { $gt: '' } } }];
          for (const instance of [db, restart(db)]) {
            for (const other of others)
              await assert.rejects(verify(instance, url, { ...REPAIR, ...other }), refusal);
          }
          assert.deepEqual(await localIds(db), ['local-own', 'local-shared']);
          assert.deepEqual(serverIds(), ['server-own', 'server-shared']);
        });
      }

      test('a repair with it transfers what passes', async (t) => {
        const fixture = await setupFiltered(t, filter);
        await verify(restart(fixture.db), fixture.url, { ...REPAIR, ...filter });
        await assertOnlyShared(fixture);
      });

      test('the repair of the sync applies it', async (t) => {
        const fixture = await setupFiltered(t, filter);
        const { missingOnLocal, missingOnRemote } = await fixture.inspector.verify(REPAIR);
        assert.deepEqual([missingOnLocal, missingOnRemote], [[], []]);
        await assertOnlyShared(fixture);
      });

      test('doc_ids only selects among the documents that pass', async (t) => {
        const fixture = await setupFiltered(t, filter);
        const { db, inspector } = fixture;
        await inspector.verify({ ...REPAIR, doc_ids: ['local-own', 'server-own'] });
        assert.deepEqual(await localIds(db), ['local-own', 'local-shared']);
        assert.deepEqual(await inspector.pendingUploads(), ['local-shared']);

        const ids = ['local-own', 'local-shared', 'server-own', 'server-shared'];
        await inspector.verify({ ...REPAIR, doc_ids: ids });
        await assertOnlyShared(fixture);
      });
    });
  }
}

for (const [variant, PouchDB] of Object.entries({ builtin, withWasm })) {
  test(`before the first sync, a repair has to state everything (${variant})`, async (t) => {
    const { db, url, serverIds } = await setup(t, PouchDB);
    await db.put({ _id: 'note' });
    const stated = { ...REPAIR, push: {}, pull: {} };

    await assert.rejects(verify(db, url, REPAIR), REFUSAL);
    await assert.rejects(verify(db, url, stated), REFUSAL);
    await assert.rejects(verify(db, new PouchDB(url), REPAIR), REFUSAL);
    assert.deepEqual((await verify(db, url)).missingOnRemote, ['note']);
    assert.deepEqual(serverIds(), []);

    await verify(db, new PouchDB(url), stated);
    assert.deepEqual(serverIds(), ['note']);
  });
}

test('a new filter counts before the sync has reached the server', async (t) => {
  const { db, url, couch } = await setup(t);
  await db.sync(url);
  await couch.stop();
  const upgraded = restart(db);
  const sync = upgraded.sync(url, { filter: isShared });
  const hasFailed = assert.rejects(sync);

  await assert.rejects(verify(upgraded, url, REPAIR), REFUSAL);
  await hasFailed;
  await assert.rejects(verify(restart(db), url, REPAIR), REFUSAL);
});

test('a filter counts until the app syncs without it', async (t) => {
  const { db, url, serverIds } = await setup(t);
  await db.sync(url);
  await db.sync(url, { filter: isShared });
  await assert.rejects(verify(db, url, REPAIR), REFUSAL);

  await db.sync(url);
  await db.put({ _id: 'note' });
  await verify(restart(db), url, REPAIR);
  assert.deepEqual(serverIds(), ['note']);
});

test('transferring single documents neither adds a filter, nor removes a wrapper', async (t) => {
  const { db, url, serverIds } = await setup(t, WithTransform);
  const transferOne = async (instance) => {
    await instance.replicate.to(url, { doc_ids: ['profile'] });
    await instance.replicate.from(url, { doc_ids: ['profile'] });
  };
  await transferOne(db);
  await db.sync(url);
  await transferOne(db);
  await db.put({ _id: 'note' });
  await verify(db, url, REPAIR);
  assert.deepEqual(serverIds(), ['note']);

  await db.sync(url, { fetch: sealingFetch });
  for (const instance of [db, restart(db)]) {
    await transferOne(instance);
    await assert.rejects(verify(instance, url, REPAIR), REFUSAL);
  }
});

for (const method of ['from', 'to']) {
  for (const isOwn of [true, false]) {
    const caller = isOwn ? 'its own repair' : 'the exported repair';
    test(`after replicate.${method}(), ${caller} only compares the other direction`, async (t) => {
      const { db, url, database } = await setup(t);
      const replication = db.replicate[method](url);
      await replication;
      await db.put({ _id: 'local' });
      database.put({ _id: 'server' });

      const { missingOnLocal, missingOnRemote } = await (isOwn
        ? replication.fastSync.verify(REPAIR)
        : verify(db, url, REPAIR));
      const expected = method === 'from' ? [[], ['local']] : [['server'], []];
      assert.deepEqual([missingOnLocal, missingOnRemote], expected);
    });
  }
}

test('the verify() of a sync rejects invalid options, and two local databases', async (t) => {
  const { db, url } = await setup(t);
  const inspector = await syncOnce(db, url);
  const invalid = [null, { repair: 1 }, { doc_ids: 'a' }, { push: { filter: isShared } }];
  for (const options of invalid) await assert.rejects(inspector.verify(options), TypeError);

  const betweenLocals = await syncOnce(db, createLocalDb(t, withWasm));
  await assert.rejects(betweenLocals.verify(), TypeError);
});
