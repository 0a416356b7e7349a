// Tests passwords, sessions and permissions against a real CouchDB. Each test has its own user,
// because CouchDB 3.5 locks an account after five failed logins. For the same reason, no test sends
// a wrong password for the admin.

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { before, describe, test } from 'node:test';
import { pendingUploads } from '../../dist/index.js';
import { getPouchVariants, summarizeError } from '../support/parity.mjs';
import { recordEvents, waitForEvent, waitFor } from '../support/record-events.mjs';
import { createLocalDb } from '../support/pouchdb.mjs';
import { startRecordingProxy } from '../support/recording-proxy.mjs';
import { makeDocs } from '../support/fixtures.mjs';
import {
  requestJson,
  ServerDatabase,
  createTestDatabase,
  uniqueName,
} from '../support/server-database.mjs';
import { assertSameDatabase, takeSnapshot } from '../support/snapshot.mjs';
import { makeSizedAttachment } from '../support/suites/push-attachments.mjs';
import { PLUGIN_MODES, server } from './support/server.mjs';

const LIVE_OPTIONS = { live: true, retry: true };
const { builtin } = getPouchVariants(9);
const usersDatabase = new ServerDatabase(`${server.url}/_users`);

/** @typedef {{ username: string, password: string }} Credentials */

/** @type {Credentials} */
const ANONYMOUS = { username: '', password: '' };

/** @param {string} username */
const getUserDocId = (username) => `org.couchdb.user:${username}`;

/**
 * Creates the `_users` database, which CouchDB's official Docker image lacks at first. It is not
 * deleted afterwards, because other tests may be using it by then.
 */
async function ensureUsersDatabase() {
  try {
    await usersDatabase.request('PUT', '');
  } catch (error) {
    // 412 means that the database already exists.
    if (error.status !== 412) throw error;
  }
}

/**
 * Creates a user whose password needs escaping in a URL. The user is deleted when the test ends.
 * @param {import('node:test').TestContext} t
 * @returns {Promise<Credentials>}
 */
async function createUser(t) {
  const username = uniqueName();
  const password = `${randomUUID()}/?#:@%&=+ ü`;
  await usersDatabase.put({
    _id: getUserDocId(username),
    type: 'user',
    name: username,
    roles: [],
    password,
  });
  t.after(async () => usersDatabase.remove(await usersDatabase.get(getUserDocId(username))));
  return { username, password };
}

/**
 * Replaces the credentials in a URL.
 * @param {string} href
 * @param {Credentials} credentials
 */
function withCredentials(href, { username, password }) {
  const url = new URL(href);
  url.username = username;
  url.password = encodeURIComponent(password);
  return url.href;
}

/**
 * Builds four documents. One has an attachment that is large enough to need its own request.
 * @param {number} firstNumber The number in the first document's ID.
 */
function makeTestDocs(firstNumber) {
  return [
    ...makeDocs(3, firstNumber),
    { _id: `photo-${firstNumber}`, _attachments: { photo: makeSizedAttachment(270_000) } },
  ];
}

/**
 * Creates a user, a remote database with that user as its only member, and a local database. Each
 * database has four documents.
 * @param {import('node:test').TestContext} t
 * @param {PouchDB.Static} PouchDB
 */
async function setupDatabases(t, PouchDB) {
  const user = await createUser(t);
  const database = await createTestDatabase(t, server, makeTestDocs(0));
  await database.request('PUT', '/_security', { members: { names: [user.username] } });
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs(makeTestDocs(100));
  return { user, database, db };
}

/**
 * Counts the requests that the server rejected with 401 or 403.
 * @param {Awaited<ReturnType<typeof startRecordingProxy>>} proxy
 */
function countAuthFailures(proxy) {
  return proxy.requests().filter(({ status }) => status === 401 || status === 403).length;
}

for (const mode of PLUGIN_MODES) {
  describe(mode, { timeout: 120_000 }, () => {
    const PouchDB = getPouchVariants(9)[mode];
    before(ensureUsersDatabase);

    test('a member syncs with credentials in the URL or in the auth option', async (t) => {
      const { user, database, db } = await setupDatabases(t, PouchDB);
      await db.sync(withCredentials(database.url, user));
      const secondDb = createLocalDb(t, PouchDB);
      await secondDb.bulkDocs(makeTestDocs(200));
      await secondDb.sync(new PouchDB(withCredentials(database.url, ANONYMOUS), { auth: user }));
      assert.equal(await database.docCount(), 12);
      assertSameDatabase(await database.snapshot(), await takeSnapshot(secondDb));
    });

    test('a session cookie works until the user logs out', async (t) => {
      const { user, database, db } = await setupDatabases(t, PouchDB);
      const remote = new PouchDB(withCredentials(database.url, ANONYMOUS), { skip_setup: true });
      const loginResponse = await remote.fetch('/_session', {
        method: 'POST',
        body: new URLSearchParams(user),
      });
      assert.equal((await loginResponse.json()).name, user.username);
      await db.sync(remote);
      assertSameDatabase(await database.snapshot(), await takeSnapshot(db));

      const logoutResponse = await remote.fetch('/_session', { method: 'DELETE' });
      assert.equal((await logoutResponse.json()).ok, true);
      await db.put({ _id: 'late' });
      await assert.rejects(db.replicate.to(remote), { status: 401 });
      assert.deepEqual(await pendingUploads(db, remote), ['late']);
    });

    test('anonymous users and non-members get the same errors as with the built-in replicator', async (t) => {
      const { database, db } = await setupDatabases(t, PouchDB);
      const builtinDb = createLocalDb(t, builtin);
      await builtinDb.bulkDocs(makeTestDocs(100));
      const cases = [
        { credentials: ANONYMOUS, status: 401 },
        { credentials: await createUser(t), status: 403 },
      ];
      for (const { credentials, status } of cases) {
        const url = withCredentials(database.url, credentials);
        for (const direction of ['from', 'to']) {
          const expected = await recordEvents(builtinDb.replicate[direction](url)).ended;
          const actual = await recordEvents(db.replicate[direction](url)).ended;
          assert.equal(actual.error.status, status);
          assert.deepEqual(summarizeError(actual.error), summarizeError(expected.error));
        }
      }
    });

    test('a read-only user pulls everything, and denied documents stay pending', async (t) => {
      const { user, database, db } = await setupDatabases(t, PouchDB);
      await database.rejectWrites(`user.name === '${user.username}'`);
      const url = withCredentials(database.url, user);
      const { pull, push } = await db.sync(url);
      // The pull includes the design document with the validation function.
      assert.deepEqual([pull.docs_written, push.docs_written, push.doc_write_failures], [5, 0, 4]);
      const pendingIds = await pendingUploads(db, url);
      const localIds = makeTestDocs(100).map(({ _id }) => _id);
      assert.deepEqual(pendingIds.sort(), localIds);
    });

    for (const direction of ['from', 'to', 'sync']) {
      test(`a wrong password is sent once, and does not lock the account: ${direction}`, async (t) => {
        const { user, database, db } = await setupDatabases(t, PouchDB);
        const proxy = await startRecordingProxy(
          t,
          withCredentials(database.url, { ...user, password: 'wrong' }),
        );
        const replication =
          direction === 'sync'
            ? db.sync(proxy.url, LIVE_OPTIONS)
            : db.replicate[direction](proxy.url, LIVE_OPTIONS);
        const [error] = await Promise.all([
          waitForEvent(replication, 'error'),
          recordEvents(replication).ended,
        ]);
        assert.equal(error.name, 'unauthorized');
        // This request would fail if the account were locked.
        await requestJson('GET', withCredentials(database.url, user));
        const failureCount = countAuthFailures(proxy);
        assert.equal(failureCount, 1);
      });
    }

    test('the old password is sent once after a password change', async (t) => {
      const { user, database, db } = await setupDatabases(t, PouchDB);
      const url = withCredentials(database.url, user);
      const proxy = await startRecordingProxy(t, url);
      await db.sync(proxy.url);
      await db.put({ _id: 'late' });
      const userDoc = await usersDatabase.get(getUserDocId(user.username));
      await usersDatabase.put({ ...userDoc, password: randomUUID() });
      // CouchDB updates its user cache asynchronously. Waiting for that causes one failed login.
      await waitFor(t, () =>
        requestJson('GET', url).then(
          () => false,
          (error) => error.status === 401,
        ),
      );

      const sync = db.sync(proxy.url, LIVE_OPTIONS);
      const [error] = await Promise.all([waitForEvent(sync, 'error'), recordEvents(sync).ended]);
      assert.equal(error.name, 'unauthorized');
      const failureCount = countAuthFailures(proxy);
      assert.equal(failureCount, 1);
    });
  });
}
