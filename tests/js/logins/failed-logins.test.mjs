// Tests that a wrong password is sent once, and that valid credentials add no failed login. After
// five of those, CouchDB 3.5 locks an account, and a firewall may ban the address.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { bulkGet, getDocs, verify } from '../../../dist/index.js';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const { withWasm: PouchDB, withoutWasm: PlainPouchDB } = getPouchVariants(9);

const LIVE = { live: true, retry: true };
const STALL_TIMEOUT_MS = 20_000;
const BASIC = `Basic ${btoa('anna:secret')}`;
const WRONG_PASSWORD = { error: 'unauthorized', reason: 'Name or password is incorrect.' };

/** Enough for several requests. */
const REVISIONS = makeDocs(600).map(({ _id }) => ({ id: _id, rev: '1-a' }));
const DIFF = Object.fromEntries(REVISIONS.map(({ id, rev }) => [id, { missing: [rev] }]));

const fetchWith = (authorization) => (url, init) => {
  init.headers.set('authorization', authorization);
  return PouchDB.fetch(url, init);
};

const REMOTES = {
  'the URL': (url) => new PouchDB(url.replace('//', '//anna:secret@')),
  '`auth`': (url) => new PouchDB(url, { auth: { username: 'anna', password: 'secret' } }),
  'a header, with `skip_setup`': (url) =>
    new PouchDB(url, { headers: { authorization: BASIC }, skip_setup: true }),
  "the app's fetch": (url) => new PouchDB(url, { fetch: fetchWith(BASIC) }),
};

const CALLS = {
  'a sync': (db, remote) => db.sync(remote, LIVE),
  'a pull': (db, remote) => db.replicate.from(remote, LIVE),
  'a push': (db, remote) => db.replicate.to(remote, LIVE),
  'verify()': (db, remote) => verify(db, remote),
  'getDocs()': (db, remote) => getDocs(remote, db, DIFF, {}),
  'bulkGet()': (_db, remote) => bulkGet(remote, { docs: REVISIONS }),
};

async function setup(t) {
  const users = { anna: { password: 'secret', roles: ['_admin'] } };
  const { couch } = await setupServer(t, { docs: 3, users, roundTripMs: 40 });
  const failAll = (action) => couch.faults.add({ when: {}, times: Infinity, action });
  return { couch, url: `${couch.url}/db`, db: createLocalDb(t, PouchDB), failAll };
}

async function assertOneFailedLogin(call, rejections, status = 401) {
  await assert.rejects(call, { status });
  // In virtual time, this lets any request arrive that is still queued.
  await sleep(10_000);
  assert.equal(rejections.hits, 1);
}

test('the plain route does not ask a closed root again when it falls back to small requests', async (t) => {
  const { couch } = await setupServer(t, { docs: 300 });
  const refuse = (when, status) =>
    couch.faults.add({ when, times: Infinity, action: faults.status(status) });
  const root = refuse({ path: /^\/$/ }, 401);
  const sizeLimit = refuse(faults.exceedsBuiltinBatch, 413);

  const result = await createLocalDb(t, PlainPouchDB).replicate.from(`${couch.url}/db`);

  assert.equal(result.docs_written, 300);
  assert.ok(sizeLimit.hits > 0);
  assert.equal(root.hits, 1);
});

test('a login that fails while the local database opens leaves no unhandled rejection', async (t) => {
  const { url, db, failAll } = await setup(t);
  const rejections = failAll(faults.status(401, WRONG_PASSWORD));
  const getId = db.id.bind(db);
  db.id = () => sleep(1_000).then(() => getId());

  await assertOneFailedLogin(db.replicate.from(REMOTES['the URL'](url), { since: 1 }), rejections);
});

for (const [place, openRemote] of Object.entries(REMOTES)) {
  describe(`with a password in ${place}`, () => {
    for (const [name, call] of Object.entries(CALLS)) {
      for (const kind of ['mistyped', 'outdated']) {
        test(`${name} sends it once if it is ${kind}`, async (t) => {
          const { url, db, failAll } = await setup(t);
          if (kind === 'outdated') await db.sync(openRemote(url));
          const rejections = failAll(faults.status(401, WRONG_PASSWORD));

          await assertOneFailedLogin(call(db, openRemote(url)), rejections);
        });
      }
    }

    for (const state of ['idle', 'offline']) {
      test(`a live sync sends it once if it changes while the sync is ${state}`, async (t) => {
        const { url, db, failAll } = await setup(t);
        const sync = db.sync(openRemote(url), LIVE);
        await sleep(5_000);
        const outage = state === 'offline' && failAll(faults.resetBeforeHandling());
        const rejections = failAll(faults.status(401, WRONG_PASSWORD));
        await db.put({ _id: 'edit' });
        if (outage) await waitForEvent(sync.push, 'requestError').then(outage.remove);

        await assertOneFailedLogin(sync, rejections);
      });
    }

    test('it is not taken for wrong if only the root rejects it', async (t) => {
      const { couch, url, db } = await setup(t);
      const action = faults.status(401, WRONG_PASSWORD);
      couch.faults.add({ when: { path: /^\/$/ }, times: Infinity, action });

      await db.sync(openRemote(url));
      await db.put({ _id: 'edit' });
      await db.replicate.to(openRemote(url));

      assert.deepEqual((await verify(db, openRemote(url))).missingOnRemote, []);
    });
  });
}

for (const { name, status, body } of [
  { name: 'a gateway', status: 401, body: { error: 'Unauthorized', reason: 'Invalid login' } },
  { name: "a proxy's page", status: 401, body: '<html>' },
  { name: 'a lockout', status: 403, body: { error: 'forbidden', reason: 'Account is locked' } },
]) {
  for (const place of ['the URL', "the app's fetch"]) {
    test(`a sync with a password in ${place} stops at the first rejection by ${name}`, async (t) => {
      const { url, db, failAll } = await setup(t);
      await db.sync(REMOTES[place](url));
      const rejections = failAll(faults.status(status, body));

      await assertOneFailedLogin(db.sync(REMOTES[place](url)), rejections, status);
    });
  }
}

test("a sync sends an outdated password once if the app's fetch adds it asynchronously", async (t) => {
  const { url, db, failAll } = await setup(t);
  const fetch = (requestUrl, init) => sleep(5).then(() => fetchWith(BASIC)(requestUrl, init));
  await db.sync(new PouchDB(url, { fetch }));
  const rejections = failAll(faults.status(401, WRONG_PASSWORD));

  await assertOneFailedLogin(db.sync(new PouchDB(url, { fetch })), rejections);
});

for (const [name, options] of Object.entries({
  'a cookie': { headers: { cookie: 'session=a' } },
  'a token': { headers: { authorization: 'Bearer a' } },
  "a token from the app's fetch": { fetch: fetchWith('Bearer a') },
})) {
  test(`with ${name}, the feed does not wait for a response`, async (t) => {
    const { couch, url, db, failAll } = await setup(t);
    failAll(faults.hang());

    const sync = db.sync(new PouchDB(url, options));
    await sleep(1_000);
    sync.cancel();

    assert.equal(couch.countRequests(/_changes/), 1);
  });
}

for (const variant of ['builtin', 'withWasm']) {
  test(`${variant}: the password is checked before the local database responds`, async (t) => {
    const { couch, url } = await setup(t);
    const db = createLocalDb(t, getPouchVariants(9)[variant]);
    await db.info();
    // PouchDB queues all calls until the adapter has opened the database.
    db.taskqueue.isReady = false;

    const sync = db.sync(url.replace('//', '//anna:secret@'));
    await sleep(1_000);
    const firstPath = couch.log[0]?.path;
    db.taskqueue.ready(db);

    assert.equal((await sync).pull.docs_written, 3);
    assert.equal(firstPath, '/db/');
  });
}

describe('if the feed is the login', () => {
  const listRequests = (couch) => couch.log.map(({ method, path }) => `${method} ${path}`);

  test('a missing database is created', async (t) => {
    const { couch, db } = await setup(t);

    await db.sync(REMOTES['the URL'](`${couch.url}/new`));

    assert.deepEqual(listRequests(couch).slice(0, 3), [
      'GET /new/_changes',
      'GET /new/',
      'PUT /new/',
    ]);
  });

  test('a missing database is not created with `skip_setup`', async (t) => {
    const { couch, db } = await setup(t);
    const remote = REMOTES['a header, with `skip_setup`'](`${couch.url}/new`);

    await assert.rejects(db.replicate.from(remote), { status: 404 });

    assert.ok(!listRequests(couch).includes('PUT /new/'));
  });

  for (const status of [400, 403, 404, 500]) {
    test(`a gateway may reject its parameters with ${status}`, async (t) => {
      const { couch, url, db } = await setup(t);
      const action = faults.status(status, {
        error: 'forbidden',
        reason: 'The request is blocked',
      });
      couch.faults.add({ when: ({ query }) => Number(query.limit) > 100, times: Infinity, action });

      const result = await db.replicate.from(REMOTES['the URL'](url));

      assert.equal(result.docs_written, 3);
      assert.deepEqual(listRequests(couch).slice(0, 2), ['GET /db/_changes', 'GET /db/']);
    });
  }

  test('an edit is uploaded although the feed never responds', async (t) => {
    const { couch, url, db } = await setup(t);
    await db.sync(REMOTES['the URL'](url));
    await db.put({ _id: 'edit' });
    couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action: faults.hang() });

    const sync = db.sync(REMOTES['the URL'](url), LIVE);
    await sleep(STALL_TIMEOUT_MS + 1_000);
    sync.cancel();

    assert.ok(couch.db('db').docs.has('edit'));
  });

  test('a host that takes ten seconds to start gets the request once', async (t) => {
    const { couch, url, db } = await setup(t);
    couch.faults.add({ when: {}, action: faults.delay(10_000) });

    const { pull } = await db.sync(REMOTES['the URL'](url));

    assert.equal(pull.docs_written, 3);
    assert.equal(couch.countRequests(/_changes/), 1);
  });

  test('a wrong password is sent once, even if its rejection is slow', async (t) => {
    const { url, db, failAll } = await setup(t);
    const rejections = failAll(faults.delay(10_000));

    await assertOneFailedLogin(db.sync(url.replace('//', '//anna:wrong@')), rejections);
  });

  test('a cancelled sync sends nothing else', async (t) => {
    const { couch, url, db, failAll } = await setup(t);
    failAll(faults.hang());
    const sync = db.sync(REMOTES['the URL'](url), LIVE);
    await sleep(1_000);

    sync.cancel();
    await sync;
    await sleep(60_000);

    assert.deepEqual(listRequests(couch), ['GET /db/_changes']);
  });
});

const CREDENTIALS = {
  ...REMOTES,
  '`auth`, not in ASCII': (url) =>
    new PouchDB(url, { auth: { username: 'гость', password: 'Секрет@1' } }),
  'a cookie': (url) => new PouchDB(url, { headers: { cookie: 'session=a' } }),
  "a token from the app's fetch": (url) => new PouchDB(url, { fetch: fetchWith('Bearer a') }),
};

for (const [place, openRemote] of Object.entries(CREDENTIALS)) {
  test(`with credentials in ${place}, every request has them, and a closed root gets one`, async (t) => {
    const roles = ['_admin'];
    const users = { anna: { password: 'secret', roles }, гость: { password: 'Секрет@1', roles } };
    const isPassword = !/cookie|token/.test(place);
    const { couch } = await setupServer(t, { docs: 3, ...(isPassword && { users }) });
    const remote = openRemote(`${couch.url}/db`);
    const db = createLocalDb(t, PouchDB);
    await db.put({ _id: 'edit' });
    // This request is PouchDB's own.
    await remote.info();
    const root = couch.faults.add({
      when: { path: /^\/$/ },
      times: Infinity,
      action: faults.status(401),
    });
    // These failures cause probes.
    for (const path of [/_bulk_get/, /_bulk_docs/]) {
      couch.faults.add({ when: { path }, times: 2, action: faults.html(502) });
    }

    await db.sync(remote);

    const credentials = couch.log.map(({ headers }) => headers.authorization ?? headers.cookie);
    assert.equal(new Set(credentials).size, 1);
    assert.equal(root.hits, 1);
  });
}

test('pushes with `skip_setup` do not repeat a `GET /db` that got a 401', async (t) => {
  const { couch, url, db } = await setup(t);
  const remote = REMOTES['a header, with `skip_setup`'](url);
  const refusals = couch.faults.add({
    when: { path: /^\/db\/$/ },
    times: Infinity,
    action: faults.status(401),
  });

  for (const _id of ['a', 'b', 'c']) {
    await db.put({ _id });
    await db.replicate.to(remote);
  }

  assert.equal(refusals.hits, 1);
});
