// Passwords, sessions and permissions. Each test has its own user, because CouchDB 3.5 locks an
// account after five failed logins. No test sends a wrong password for the admin.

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

const LIVE = { live: true, retry: true };
const { builtin } = getPouchVariants(9);
const users = new ServerDatabase(`${server.url}/_users`);

/** @typedef {{ username: string, password: string }} Credentials */

/** @type {Credentials} */
const ANONYMOUS = { username: '', password: '' };

/** @param {string} username */
const userId = (username) => `org.couchdb.user:${username}`;

/** The official image starts without it. It is not deleted afterwards, as others may use it by then. */
async function ensureUsersDatabase() {
  try {
    await users.request('PUT', '');
  } catch (error) {
    if (error.status !== 412) throw error;
  }
}

/** @param {import('node:test').TestContext} t @returns {Promise<Credentials>} */
async function createUser(t) {
  const username = uniqueName();
  const password = `${randomUUID()}/?#:@%&=+ ü`;
  await users.put({ _id: userId(username), type: 'user', name: username, roles: [], password });
  t.after(async () => users.remove(await users.get(userId(username))));
  return { username, password };
}

/** @param {string} href @param {Credentials} credentials */
function withCredentials(href, { username, password }) {
  const url = new URL(href);
  url.username = username;
  url.password = encodeURIComponent(password);
  return url.href;
}

/** Notes, and an attachment that is large enough for a request of its own. @param {number} from */
const documents = (from) => [
  ...makeDocs(3, from),
  { _id: `photo-${from}`, _attachments: { photo: makeSizedAttachment(270_000) } },
];

/**
 * A remote database with one member, and a local database. Each has four documents.
 * @param {import('node:test').TestContext} t
 * @param {any} PouchDB
 */
async function setUp(t, PouchDB) {
  const user = await createUser(t);
  const database = await createTestDatabase(t, server, documents(0));
  await database.request('PUT', '/_security', { members: { names: [user.username] } });
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs(documents(100));
  return { user, database, db };
}

/** @param {Awaited<ReturnType<typeof startRecordingProxy>>} proxy */
const countRejected = (proxy) =>
  proxy.requests().filter(({ status }) => status === 401 || status === 403).length;

for (const mode of PLUGIN_MODES)
  describe(mode, { timeout: 120_000 }, () => {
    const PouchDB = getPouchVariants(9)[mode];
    before(ensureUsersDatabase);

    test('a member syncs with credentials in the URL, and with the option auth', async (t) => {
      const { user, database, db } = await setUp(t, PouchDB);
      await db.sync(withCredentials(database.url, user));
      const other = createLocalDb(t, PouchDB);
      await other.bulkDocs(documents(200));
      await other.sync(new PouchDB(withCredentials(database.url, ANONYMOUS), { auth: user }));
      assert.equal(await database.docCount(), 12);
      assertSameDatabase(await database.snapshot(), await takeSnapshot(other));
    });

    test('a session cookie works until the user logs out', async (t) => {
      const { user, database, db } = await setUp(t, PouchDB);
      const remote = new PouchDB(withCredentials(database.url, ANONYMOUS), { skip_setup: true });
      const login = await remote.fetch('/_session', {
        method: 'POST',
        body: new URLSearchParams(user),
      });
      assert.equal((await login.json()).name, user.username);
      await db.sync(remote);
      assertSameDatabase(await database.snapshot(), await takeSnapshot(db));

      const logout = await remote.fetch('/_session', { method: 'DELETE' });
      assert.equal((await logout.json()).ok, true);
      await db.put({ _id: 'late' });
      await assert.rejects(db.replicate.to(remote), { status: 401 });
      assert.deepEqual(await pendingUploads(db, remote), ['late']);
    });

    test('anonymous users and non-members get the same errors as with stock', async (t) => {
      const { database, db } = await setUp(t, PouchDB);
      const stockDb = createLocalDb(t, builtin);
      await stockDb.bulkDocs(documents(100));
      const cases = [
        { credentials: ANONYMOUS, status: 401 },
        { credentials: await createUser(t), status: 403 },
      ];
      for (const { credentials, status } of cases) {
        const url = withCredentials(database.url, credentials);
        for (const direction of ['from', 'to']) {
          const expected = await recordEvents(stockDb.replicate[direction](url)).ended;
          const actual = await recordEvents(db.replicate[direction](url)).ended;
          assert.equal(actual.error.status, status);
          assert.deepEqual(summarizeError(actual.error), summarizeError(expected.error));
        }
      }
    });

    test('a read-only user pulls everything, and denied documents stay pending', async (t) => {
      const { user, database, db } = await setUp(t, PouchDB);
      await database.rejectWrites(`user.name === '${user.username}'`);
      const url = withCredentials(database.url, user);
      const { pull, push } = await db.sync(url);
      assert.deepEqual([pull.docs_written, push.docs_written, push.doc_write_failures], [5, 0, 4]);
      const pending = await pendingUploads(db, url);
      assert.deepEqual(
        pending.sort(),
        documents(100).map(({ _id }) => _id),
      );
    });

    for (const direction of ['from', 'to', 'sync']) {
      test(`a wrong password is sent at most twice, and does not lock the account: ${direction}`, async (t) => {
        const { user, database, db } = await setUp(t, PouchDB);
        const proxy = await startRecordingProxy(
          t,
          withCredentials(database.url, { ...user, password: 'wrong' }),
        );
        const replication =
          direction === 'sync'
            ? db.sync(proxy.url, LIVE)
            : db.replicate[direction](proxy.url, LIVE);
        const [error] = await Promise.all([
          waitForEvent(replication, 'error'),
          recordEvents(replication).ended,
        ]);
        assert.equal(error.name, 'unauthorized');
        await requestJson('GET', withCredentials(database.url, user));
        assert.ok(countRejected(proxy) <= 2, `${countRejected(proxy)} rejected requests`);
      });
    }

    test('a password that has changed is sent at most four times', async (t) => {
      const { user, database, db } = await setUp(t, PouchDB);
      const url = withCredentials(database.url, user);
      const proxy = await startRecordingProxy(t, url);
      await db.sync(proxy.url);
      await db.put({ _id: 'late' });
      await users.put({ ...(await users.get(userId(user.username))), password: randomUUID() });
      // CouchDB updates its cache of users asynchronously. Waiting for that costs one failed login.
      await waitFor(t, () =>
        requestJson('GET', url).then(
          () => false,
          (error) => error.status === 401,
        ),
      );

      const sync = db.sync(proxy.url, LIVE);
      const [error] = await Promise.all([waitForEvent(sync, 'error'), recordEvents(sync).ended]);
      assert.equal(error.name, 'unauthorized');
      assert.ok(countRejected(proxy) <= 4, `${countRejected(proxy)} rejected requests`);
    });
  });
