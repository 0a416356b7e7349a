// Whatever the order of installation and the way of wrapping, code that the built-in replicator
// would call must run with the plugin too. Most wrappers here keep a note's text off the server.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import comdb from 'comdb';
import validation from 'pouchdb-validation';
import wrappers4 from 'pouchdb-wrappers';
import transformPouch from 'transform-pouch';
import transformPouch1 from 'transform-pouch1';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { testParity } from '../../support/parity.mjs';
import {
  createLocalDb,
  fastSync,
  hasExtensions,
  loadFreshPouchDB,
  pendingUploads,
  verify,
} from '../../support/pouchdb.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { assertPending, waitUntilUpToDate } from '../../support/extensions.mjs';
import '../../support/virtual-time.mjs';

const SECRET_NOTE = { _id: 'diary', text: 'private words' };

/** Installs the plugin, and returns the array to which its warnings about the setup are added. */
function installPlugin(PouchDB) {
  const warnings = [];
  const warn = (message) => {
    if (message.includes('PouchDB.plugin(fastSync)')) warnings.push(message);
  };
  PouchDB.plugin(fastSync.with({ logger: { debug() {}, warn } }));
  return warnings;
}

/**
 * Returns the arguments of `bulkDocs`, with the texts hidden.
 *
 * @param {any[]} args
 */
function hideTexts([request, ...rest]) {
  const docs = request.docs.map((doc) => ({ ...doc, text: 'hidden' }));
  return [{ ...request, docs }, ...rest];
}

/** Wraps `bulkDocs` or `_bulkDocs`, so that it hides the texts that go to a server. */
function hidingMethod(original) {
  return function (...args) {
    return original.apply(this, this._remote ? hideTexts(args) : args);
  };
}

const hidingProxy = (original) =>
  new Proxy(original, { apply: (method, db, args) => method.apply(db, hideTexts(args)) });

/** Ways to hide the texts by changing an open database. */
const INSTANCE_WRAPPERS = {
  'a proxy around bulkDocs'(db) {
    db.bulkDocs = hidingProxy(db.bulkDocs);
  },
  'an anonymous bound function'(db) {
    db.bulkDocs = hidingMethod(db.bulkDocs).bind(db);
  },
  "the adapter's _bulkDocs"(db) {
    db._bulkDocs = hidingMethod(db._bulkDocs);
  },
  'a proxy around the wrapper of transform-pouch 2'(db) {
    transformPouch.transform.call(db, {});
    db.bulkDocs = hidingProxy(db.bulkDocs);
  },
  'a spy with the properties of the wrapper of transform-pouch 1'(db) {
    transformPouch1.transform.call(db, {});
    db.bulkDocs = Object.assign(hidingMethod(db.bulkDocs), db.bulkDocs);
  },
  'a proxy around the database': (db) =>
    new Proxy(db, {
      get: (target, name) => (name === 'bulkDocs' ? hidingProxy(db.bulkDocs) : target[name]),
    }),
};

for (const version of /** @type {const} */ ([7, 8, 9])) {
  describe(`PouchDB ${version}`, () => {
    for (const [name, wrap] of Object.entries(INSTANCE_WRAPPERS)) {
      for (const order of ['before', 'after']) {
        test(`${name} runs if the plugin is installed ${order} it`, async (t) => {
          const { url, database } = await setupServer(t);
          const PouchDB = loadFreshPouchDB(version);
          if (order === 'before') installPlugin(PouchDB);
          const db = createLocalDb(t, PouchDB);
          const remote = new PouchDB(url);
          const wrapped = wrap(remote) ?? remote;
          if (order === 'after') installPlugin(PouchDB);
          await db.put(SECRET_NOTE);

          await db.replicate.to(wrapped);

          assert.equal(database.get('diary').text, 'hidden');
        });
      }
    }
  });
}

/** Ways to hide the texts for all databases. They only have an effect in PouchDB 7. */
const PROTOTYPE_WRAPPERS = {
  'a plugin'(PouchDB) {
    return PouchDB.plugin({ bulkDocs: hidingMethod(PouchDB.prototype.bulkDocs) });
  },
  'a subclass': (PouchDB) =>
    class extends PouchDB {
      bulkDocs(...args) {
        return super.bulkDocs(...hideTexts(args));
      }
    },
  "a change to PouchDB's base class"(PouchDB) {
    const base = Object.getPrototypeOf(PouchDB.prototype);
    base.bulkDocs = hidingMethod(base.bulkDocs);
    return PouchDB;
  },
};

for (const [name, wrap] of Object.entries(PROTOTYPE_WRAPPERS)) {
  for (const order of ['before', 'after']) {
    test(`PouchDB 7: bulkDocs of ${name} runs if the plugin is installed ${order} it`, async (t) => {
      const { url, database } = await setupServer(t);
      const PouchDB = loadFreshPouchDB(7);
      if (order === 'before') installPlugin(PouchDB);
      const Wrapped = wrap(PouchDB);
      if (order === 'after') installPlugin(PouchDB);
      const db = createLocalDb(t, PouchDB);
      await db.put(SECRET_NOTE);

      await db.replicate.to(new Wrapped(url));

      assert.equal(database.get('diary').text, 'hidden');
    });
  }
}

describe('wrappers of replicate() and sync()', () => {
  for (const order of ['before', 'after', 'before and after']) {
    test(`comdb encrypts if the plugin is installed ${order} it`, async (t) => {
      const { url, database } = await setupServer(t);
      const PouchDB = loadFreshPouchDB();
      const warnings = order === 'after' ? [] : [installPlugin(PouchDB)];
      PouchDB.plugin(comdb);
      if (order !== 'before') warnings.push(installPlugin(PouchDB));
      const db = createLocalDb(t, PouchDB);
      await db.setPassword('a long passphrase', { opts: { adapter: 'memory' } });
      await db.put(SECRET_NOTE);

      const push = db.replicate.to(url);
      await push;

      const stored = [...database.docs.keys()].map((id) => database.get(id));
      assert.deepEqual(
        stored.map(({ isEncrypted, text }) => ({ isEncrypted, text })),
        [{ isEncrypted: true, text: undefined }],
      );
      assert.equal(Boolean(push.fastSync), order !== 'after');
      assert.equal(warnings.flat().length, order === 'after' ? 1 : 0);
    });
  }

  for (const owner of ['PouchDB', 'PouchDB.prototype']) {
    test(`a wrapper of ${owner}.sync from before the plugin runs`, async (t) => {
      const { url, database } = await setupServer(t);
      const PouchDB = loadFreshPouchDB();
      const holder = owner === 'PouchDB' ? PouchDB : PouchDB.prototype;
      holder.sync = new Proxy(holder.sync, {
        apply(sync, self, args) {
          const options = args.find((argument) => argument?.retry === false);
          options.doc_ids = ['public'];
          return sync.apply(self, args);
        },
      });
      installPlugin(PouchDB);
      const db = createLocalDb(t, PouchDB);
      await db.bulkDocs([SECRET_NOTE, { _id: 'public' }]);

      await db.sync(url, { retry: false });

      assert.deepEqual([...database.docs.keys()], ['public']);
    });
  }

  test('without a logger, the warning goes to the console', (t) => {
    const warn = t.mock.method(console, 'warn', () => {});

    loadFreshPouchDB().plugin(comdb).plugin(fastSync);

    assert.equal(warn.mock.callCount(), 1);
    assert.match(warn.mock.calls[0].arguments[0], /PouchDB\.replicate.*before you install other/);
  });
});

describe('a wrapped HTTP adapter', () => {
  /** Logs in before the first request, and keeps the outcome even if it is a failure. */
  function sessionPlugin(PouchDB) {
    const { http: adapter } = PouchDB.adapters;
    let login;
    function SessionAdapter(options, callback) {
      const send = options.fetch ?? PouchDB.fetch;
      const fetch = async (url, init = {}) => {
        login ??= send(new URL('/_session', url).href, { headers: new Headers() });
        await login;
        init.headers.set('x-session', 'token');
        return send(url, init);
      };
      adapter.call(this, { ...options, fetch }, callback);
    }
    PouchDB.adapters.http = Object.assign(SessionAdapter, { valid: () => true });
  }

  for (const order of ['before', 'after']) {
    test(`sees only real requests, and all of them, if the plugin is installed ${order} it`, async (t) => {
      const { url, couch, database } = await setupServer(t, { docs: 20 });
      const PouchDB = loadFreshPouchDB();
      if (order === 'after') PouchDB.plugin(sessionPlugin);
      const warnings = installPlugin(PouchDB);
      if (order === 'before') PouchDB.plugin(sessionPlugin);
      const db = createLocalDb(t, PouchDB);
      const remote = new PouchDB(url);
      await db.put(SECRET_NOTE);

      const sync = db.sync(remote);
      await sync;
      await db.sync(remote);

      assert.equal((await db.info()).doc_count, 21);
      assert.equal((await remote.allDocs()).rows.length, database.docs.size);
      const withoutSession = couch.findRequests().filter(({ headers }) => !headers['x-session']);
      assert.deepEqual(
        withoutSession.map(({ path }) => path),
        ['/_session'],
      );
      assert.equal(sync.fastSync.stats.pull.withoutEngine === null, order === 'before');
      assert.equal(warnings.length, order === 'before' ? 0 : 1);
    });
  }

  test('is used if the database belongs to another copy of PouchDB', async (t) => {
    const { url, couch } = await setupServer(t, { docs: 3 });
    const PouchDB = loadFreshPouchDB();
    installPlugin(PouchDB);
    const OtherPouchDB = loadFreshPouchDB().plugin(sessionPlugin);

    await createLocalDb(t, PouchDB).replicate.from(new OtherPouchDB(url));

    assert.ok(couch.findRequests(/\/db/).every(({ headers }) => headers['x-session']));
  });
});

describe('a remote database that was opened before the plugin was installed', () => {
  async function setup(t, serverOptions) {
    const server = await setupServer(t, serverOptions);
    const PouchDB = loadFreshPouchDB();
    const remote = new PouchDB(server.url);
    installPlugin(PouchDB);
    return { ...server, remote, db: createLocalDb(t, PouchDB) };
  }

  test('syncs through a gateway that only accepts batches of 100', async (t) => {
    const { db, remote, couch, database } = await setup(t, { docs: 250 });
    await db.bulkDocs(makeDocs(250, 250));
    couch.faults.add({
      when: faults.exceedsBuiltinBatch,
      times: Infinity,
      action: faults.status(413),
    });

    await db.sync(remote);

    assert.deepEqual([(await db.info()).doc_count, database.docs.size], [500, 500]);
  });

  test('is asked again for a revision that it has reported as missing', async (t) => {
    const { db, remote, couch } = await setup(t, { docs: 1 });
    const toMissing = ({ id, rev }) => ({
      id,
      docs: [{ error: { id, rev, error: 'not_found', reason: 'missing' } }],
    });
    couch.faults.add({
      when: { path: /_bulk_get/ },
      action: faults.mapJson((_body, { bodyJSON }) => ({ results: bodyJSON.docs.map(toMissing) })),
    });

    const { docs_written: writtenCount } = await db.replicate.from(remote);

    assert.equal(writtenCount, 1);
  });
});

describe('handlers of pouchdb-wrappers that change a call', () => {
  const listIds = async (db) => (await db.allDocs()).rows.map(({ id }) => id);

  /** Adds a handler to version 5 of pouchdb-wrappers, which transform-pouch 2 installs. */
  function addHandler(db, name, handler) {
    transformPouch.transform.call(db, {});
    db._handlers[name].unshift(handler);
  }

  testParity(
    'a filter that is added to the options of changes()',
    async ({ PouchDB, db, url }) => {
      const remote = new PouchDB(url);
      wrappers4.installWrapperMethods(remote, {
        changes(next, { options }) {
          options.doc_ids = ['note-00001'];
          return next();
        },
      });
      await db.replicate.from(remote);
      return listIds(db);
    },
    { docs: 3, check: (ids) => assert.deepEqual(ids, ['note-00001']) },
  );

  for (const status of [401, 500]) {
    testParity(
      `a handler of bulkDocs() sees that the upload has failed with ${status}`,
      async ({ PouchDB, couch, db, url }) => {
        const remote = new PouchDB(url);
        const outcomes = new Set();
        addHandler(remote, 'bulkDocs', async (next, ...args) => {
          const writing = next(...args);
          outcomes.add(
            await writing.then(
              () => 'written',
              (error) => error.status,
            ),
          );
          return writing;
        });
        await db.bulkDocs(makeDocs(3));
        couch.faults.add({
          when: { path: /_bulk_docs/ },
          times: Infinity,
          action: faults.status(status),
        });
        await assert.rejects(db.replicate.to(remote), { status });
        return [...outcomes];
      },
      { check: (outcomes) => assert.deepEqual(outcomes, [status]) },
    );
  }

  /** Makes the feeds of `db` pass on the `change` events of some rows after a delay. */
  function delayEvents(db, delayMs, isDelayed) {
    addHandler(db, 'changes', (next, options) => {
      const feed = next(options);
      const { on } = feed;
      const delay = (listener) => async (row) => {
        if (isDelayed(row)) await sleep(delayMs, undefined, { ref: false });
        listener(row);
      };
      feed.on = (event, listener) =>
        on.call(feed, event, event === 'change' ? delay(listener) : listener);
      return feed;
    });
  }

  /** Removes a document from the results of the feeds of `db`, but not from their events. */
  function hideFromResults(db, hiddenId) {
    addHandler(db, 'changes', (next, options) => {
      const feed = next(options);
      const { then } = feed;
      const hide = (result) => ({
        ...result,
        results: result.results?.filter(({ id }) => id !== hiddenId),
      });
      feed.then = (...callbacks) => then.call(feed, hide).then(...callbacks);
      return feed;
    });
  }

  for (const direction of ['from', 'to']) {
    testParity(
      `a change event that is withheld from replicate.${direction}()`,
      async ({ PouchDB, db, url, database }) => {
        const remote = new PouchDB(url);
        const source = direction === 'from' ? remote : db;
        await source.bulkDocs([SECRET_NOTE, { _id: 'public' }]);
        addHandler(source, 'changes', (next, options) => {
          const feed = next(options);
          const { on } = feed;
          feed.on = (event, listener) =>
            on.call(feed, event, (row) => row.id === SECRET_NOTE._id || listener(row));
          return feed;
        });
        await db.replicate[direction](remote, { batch_size: 1 });
        return direction === 'from' ? listIds(db) : [...database.docs.keys()];
      },
      { check: (ids) => assert.deepEqual(ids, ['public']) },
    );

    testParity(
      `a change event that reaches a live replicate.${direction}() five seconds late`,
      async ({ PouchDB, db, url, database }) => {
        const remote = new PouchDB(url);
        const source = direction === 'from' ? remote : db;
        await source.bulkDocs([{ _id: 'slow' }, { _id: 'slow-secret' }, { _id: 'quick' }]);
        delayEvents(source, 5_000, ({ id }) => id.startsWith('slow'));
        const filter = (doc) => doc._id !== 'slow-secret';
        const replication = db.replicate[direction](remote, { live: true, filter });
        await sleep(20_000);
        replication.cancel();
        await replication;
        return direction === 'from' ? listIds(db) : [...database.docs.keys()].sort();
      },
      { check: (ids) => assert.deepEqual(ids, ['quick', 'slow']) },
    );

    testParity(
      `a change event that reaches a long replicate.${direction}() ten seconds late`,
      async ({ PouchDB, db, url, couch, database }) => {
        const remote = new PouchDB(url);
        const source = direction === 'from' ? remote : db;
        await source.bulkDocs(makeDocs(3_000));
        couch.faults.add({ when: {}, times: Infinity, action: faults.delay(200) });
        delayEvents(source, 10_000, ({ id }) => id === 'note-01200');
        const { docs_written: writtenCount } = await db.replicate[direction](remote);
        const docCount = direction === 'from' ? (await db.info()).doc_count : database.docs.size;
        return { writtenCount, docCount };
      },
      { check: (counts) => assert.deepEqual(counts, { writtenCount: 3_000, docCount: 3_000 }) },
    );

    testParity(
      `a late change event near the end of replicate.${direction}()`,
      async ({ PouchDB, db, url, couch, database }) => {
        const remote = new PouchDB(url);
        const source = direction === 'from' ? remote : db;
        await source.bulkDocs(makeDocs(1_050));
        couch.faults.add({ when: {}, times: Infinity, action: faults.delay(200) });
        delayEvents(source, 4_000, ({ id }) => id === 'note-01040');
        await db.replicate[direction](remote);
        return direction === 'from' ? (await db.info()).doc_count : database.docs.size;
      },
      { check: (docCount) => assert.equal(docCount, 1_050) },
    );

    testParity(
      `a late change event of a live replicate.${direction}() whose row is not in the result`,
      async ({ PouchDB, db, url, database }) => {
        const remote = new PouchDB(url);
        const source = direction === 'from' ? remote : db;
        await source.bulkDocs([{ _id: 'slow' }]);
        await source.bulkDocs([{ _id: 'quick' }]);
        delayEvents(source, 5_000, ({ id }) => id === 'slow');
        hideFromResults(source, 'slow');
        const replication = db.replicate[direction](remote, { live: true });
        await sleep(20_000);
        replication.cancel();
        await replication;
        return direction === 'from' ? listIds(db) : [...database.docs.keys()].sort();
      },
      { check: (ids) => assert.deepEqual(ids, ['quick', 'slow']) },
    );

    testParity(
      `a late change event that reaches replicate.${direction}() while it is still writing`,
      async ({ PouchDB, db, url, database }) => {
        const remote = new PouchDB(url);
        const [source, target] = direction === 'from' ? [remote, db] : [db, remote];
        await source.bulkDocs([{ _id: 'slow' }, { _id: 'quick' }]);
        delayEvents(source, 5_000, ({ id }) => id === 'slow');
        addHandler(target, 'bulkDocs', async (next, ...args) => {
          await sleep(10_000);
          return next(...args);
        });
        await db.replicate[direction](remote);
        return direction === 'from' ? listIds(db) : [...database.docs.keys()].sort();
      },
      { check: (ids) => assert.deepEqual(ids, ['quick', 'slow']) },
    );
  }

  /** Returns a local database whose feeds never emit one of its two documents. */
  async function createWithholdingDb(t, warn = (_message) => {}) {
    const PouchDB = loadFreshPouchDB(9);
    PouchDB.plugin(fastSync.with({ logger: { debug() {}, warn } }));
    const db = createLocalDb(t, PouchDB);
    await db.bulkDocs([SECRET_NOTE, { _id: 'public' }]);
    delayEvents(db, 1_000_000, ({ id }) => id === SECRET_NOTE._id);
    return db;
  }

  test('a live sync keeps its status, and warns once, if events are withheld', async (t) => {
    const { database, url } = await setupServer(t);
    const warnings = [];
    const db = await createWithholdingDb(t, (message) => warnings.push(message));
    await db.replicate.to(url, { checkpoint: false });

    const sync = db.sync(url, { live: true });
    const status = await waitUntilUpToDate(sync);
    const changed = waitForEvent(sync, 'change');
    await db.put({ _id: 'later' });
    await changed;
    sync.cancel();

    assert.equal((await sync).push.status, 'cancelled');
    if (hasExtensions) assert.equal(status.pendingUploads, null);
    assert.deepEqual([...database.docs.keys()], ['public', 'later']);
    assert.equal(warnings.filter((message) => message.includes('built-in')).length, 1);
  });

  test('cancel() works while the built-in replicator takes over', async (t) => {
    const { database, url } = await setupServer(t);
    const db = await createWithholdingDb(t, () => queueMicrotask(() => push.cancel()));

    const push = db.replicate.to(url, { live: true });

    assert.equal((await push).status, 'cancelled');
    assert.equal(database.docs.size, 0);
  });

  test('a document whose event is withheld never counts as uploaded', async (t) => {
    const { url } = await setupServer(t);
    const db = await createWithholdingDb(t);

    await db.replicate.to(url).on('status', () => {});

    await assert.rejects(verify(db, url), { code: 'fast_sync_events_withheld' });
    assert.ok((await pendingUploads(db, url)).includes(SECRET_NOTE._id));
  });

  testParity(
    'a revision that is removed from the options of bulkGet()',
    async ({ PouchDB, db, url }) => {
      const remote = new PouchDB(url);
      addHandler(remote, 'bulkGet', (next, query) =>
        next({ ...query, docs: query.docs.filter(({ id }) => id !== 'note-00001') }),
      );
      await db.replicate.from(remote);
      return listIds(db);
    },
    { docs: 3, check: (ids) => assert.deepEqual(ids, ['note-00000', 'note-00002']) },
  );

  testParity(
    'an error row that a wrapper of bulkGet() returns',
    async ({ PouchDB, db, url }) => {
      const remote = new PouchDB(url);
      addHandler(remote, 'bulkGet', async (next, query) => {
        const { results } = await next(query);
        return { results: results.map(({ id }) => ({ id, docs: [{ error: 'wrong key' }] })) };
      });
      await assert.rejects(db.replicate.from(remote));
      await db.replicate.from(url);
      return listIds(db);
    },
    { docs: 1, check: (ids) => assert.deepEqual(ids, ['note-00000']) },
  );

  const BULK_DOCS_HANDLERS = {
    'an array instead of a request': (next, { docs }) => next(docs, { new_edits: false }),
    'one call for each document': async (next, { docs }) => {
      const calls = docs.map((doc) => next({ docs: [doc], new_edits: false }));
      return (await Promise.all(calls)).flat();
    },
    'a callback': (next, request) =>
      new Promise((resolve, reject) => {
        next(request, (error, results) => (error ? reject(error) : resolve(results)));
      }),
  };
  for (const [name, handler] of Object.entries(BULK_DOCS_HANDLERS)) {
    testParity(
      `bulkDocs() with ${name}`,
      async ({ PouchDB, db, url, database }) => {
        const remote = new PouchDB(url);
        transformPouch.transform.call(remote, {});
        remote._handlers.bulkDocs = [handler];
        await db.bulkDocs(makeDocs(3));
        const { docs_written: writtenCount } = await db.replicate.to(remote);
        return [writtenCount, database.docs.size];
      },
      { check: (counts) => assert.deepEqual(counts, [3, 3]) },
    );
  }

  testParity(
    'get() on a server without _bulk_get',
    async ({ PouchDB, db, url, couch }) => {
      couch.faults.add({
        when: { path: /_bulk_get/ },
        times: Infinity,
        action: faults.status(405, { error: 'method_not_allowed', reason: 'Only GET allowed' }),
      });
      const remote = new PouchDB(url);
      wrappers4.installWrapperMethods(remote, {
        async get(next) {
          const result = await next();
          for (const row of Array.isArray(result) ? result : []) row.ok.text = 'decrypted';
          return result;
        },
      });
      await db.replicate.from(remote);
      return (await db.get('note-00000')).text;
    },
    { docs: 1, check: (text) => assert.equal(text, 'decrypted') },
  );
});

describe("the plugin's shortcuts", () => {
  /** Makes `revsDiff` claim that the database already has the secret note. */
  function excludeSecretNote(db) {
    db.revsDiff = new Proxy(db.revsDiff, {
      apply: (revsDiff, self, [{ diary: _diary, ...request }]) => revsDiff.call(self, request),
    });
  }

  test('a first pull calls a proxy around the local revsDiff()', async (t) => {
    const { url } = await setupServer(t, { docs: [SECRET_NOTE, ...makeDocs(100)] });
    const db = createLocalDb(t, loadFreshPouchDB().plugin(fastSync));
    excludeSecretNote(db);

    const { docs_written: writtenCount } = await db.replicate.from(url);

    assert.equal(writtenCount, 100);
  });

  test("a live push of a new edit calls the app's remote revsDiff()", async (t) => {
    const { url, database } = await setupServer(t);
    const PouchDB = loadFreshPouchDB().plugin(fastSync);
    const db = createLocalDb(t, PouchDB);
    const remote = new PouchDB(url);
    excludeSecretNote(remote);
    const push = db.replicate.to(remote, { live: true });
    t.after(() => push.cancel());
    await waitForEvent(push, 'paused');

    const pushed = waitForEvent(push, 'change');
    await db.bulkDocs([SECRET_NOTE, { _id: 'public' }]);
    await pushed;

    assert.deepEqual([...database.docs.keys()], ['public']);
  });
});

testParity(
  'leaves a remote database intact whose properties are accessors, as in Vue 2',
  async ({ PouchDB, db, url }) => {
    const remote = new PouchDB(url);
    const values = { ...remote };
    for (const name of Object.keys(values)) {
      Object.defineProperty(remote, name, {
        get: () => values[name],
        set(value) {
          values[name] = value;
        },
      });
    }
    await db.sync(remote);
    return (await remote.get('note-00000')).text;
  },
  { docs: 1, check: (text) => assert.equal(text, 'number 0') },
);

test("never calls pouchdb-core's get() if the adapter has its own, as worker-pouch does", async (t) => {
  const { url, database } = await setupServer(t, { docs: 2 });
  const PouchDB = loadFreshPouchDB().plugin(fastSync);
  const storage = createLocalDb(t, PouchDB);
  function ForwardingAdapter(_options, callback) {
    for (const name of ['bulkDocs', 'bulkGet', 'changes', 'get', 'id', 'info', 'put', 'revsDiff']) {
      this[name] = (...args) => storage[name](...args);
    }
    this._get = () => assert.fail('the adapter does not support this');
    this._remote = false;
    queueMicrotask(callback);
  }
  PouchDB.adapter('forwarding', Object.assign(ForwardingAdapter, { valid: () => true }));
  const db = new PouchDB('forwarded', { adapter: 'forwarding' });
  await db.put(SECRET_NOTE);

  await db.sync(url);

  assert.equal(database.docs.size, 3);
  await assertPending(db, url, []);
});

describe('documents that a wrapper holds back', () => {
  testParity(
    'a revision that the local bulkGet() reports as missing is not uploaded',
    async ({ db, url, database }) => {
      await db.bulkDocs([SECRET_NOTE, { _id: 'public' }]);
      const { bulkGet } = db;
      db.bulkGet = async (query) => {
        const response = await bulkGet(query);
        const secret = response.results.find(({ id }) => id === SECRET_NOTE._id);
        if (secret) secret.docs = [{ missing: secret.docs[0].ok._rev }];
        return response;
      };
      await db.replicate.to(url);
      return [...database.docs.keys()];
    },
    { check: (ids) => assert.deepEqual(ids, ['public']) },
  );

  testParity(
    'a field that toJSON() leaves out is not uploaded with a large attachment',
    async ({ PouchDB, db, url, database }) => {
      class Note {
        toJSON() {
          return { ...this, text: 'hidden' };
        }
      }
      const scan = { content_type: 'image/png', data: Buffer.alloc(300_000) };
      await db.put({ ...SECRET_NOTE, _attachments: { scan } });
      const remote = new PouchDB(url);
      transformPouch.transform.call(remote, { incoming: (doc) => Object.assign(new Note(), doc) });
      await db.replicate.to(remote);
      return database.get('diary').text;
    },
    { check: (text) => assert.equal(text, 'hidden') },
  );

  testParity(
    'a document that pouchdb-validation rejects is reported as denied',
    async ({ db, url }) => {
      const validate = 'function (doc) { if (doc.text) throw { forbidden: "no text" }; }';
      await db.put({ _id: '_design/rules', validate_doc_update: validate });
      validation.installValidationMethods.call(db);
      const deniedIds = [];
      const pull = db.replicate.from(url).on('denied', ({ id }) => deniedIds.push(id));
      const { docs_written: writtenCount, errors } = await pull;
      return [deniedIds, writtenCount, errors.length];
    },
    {
      docs: [SECRET_NOTE, { _id: 'public' }],
      check: (outcome) => assert.deepEqual(outcome, [['diary'], 1, 1]),
    },
  );
});

describe('a local bulkDocs() that changes its argument', () => {
  testParity(
    'does not hide the documents from the change events',
    async ({ db, url }) => {
      const { bulkDocs } = db;
      db.bulkDocs = (request, ...rest) => {
        request.docs.forEach((doc, index) => (request.docs[index] = { ...doc, text: 'hidden' }));
        return bulkDocs.call(db, request, ...rest);
      };
      const ids = [];
      const result = await db.replicate
        .from(url)
        .on('change', ({ docs }) => ids.push(...docs.map(({ _id }) => _id)));
      return { ids: ids.sort(), docsWritten: result.docs_written };
    },
    {
      docs: 3,
      check: ({ ids, docsWritten }) => assert.deepEqual([ids.length, docsWritten], [3, 3]),
    },
  );

  testParity(
    'transforms a document once, even if its first write fails',
    async ({ db, url }) => {
      const { bulkDocs } = db;
      const failures = [Object.assign(new Error('The disk is busy'), { status: 500 })];
      db.bulkDocs = (request, ...rest) => {
        if (request.new_edits !== false) return bulkDocs.call(db, request, ...rest);
        for (const { content } of request.docs) content.text = `encrypted(${content.text})`;
        const failure = failures.pop();
        return failure ? Promise.reject(failure) : bulkDocs.call(db, request, ...rest);
      };
      await db.replicate.from(url).catch(() => db.replicate.from(url));
      return (await db.get('note')).content.text;
    },
    {
      docs: [{ _id: 'note', content: { text: 'words' } }],
      check: (text) => assert.equal(text, 'encrypted(words)'),
    },
  );
});
