// Runs the recipes for renewing a session and for logging out in Chromium, against a real CouchDB.

import assert from 'node:assert/strict';
import { createHmac, randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { startCouchDB } from '../../scripts/lib/couchdb.mjs';
import { startChromium } from '../browser/support/browsers.mjs';
import { optionalTool } from '../compat/support/tools.mjs';
import { waitFor } from '../support/record-events.mjs';
import {
  connectToRealServer,
  createTestDatabase,
  requestJson,
  ServerDatabase,
  uniqueName,
} from '../support/server-database.mjs';
import { buildAccountApp, startGateway } from './support/account-app.mjs';

/** Older than any session timeout that a test server is likely to have. */
const EXPIRED_COOKIE_AGE_SECONDS = 365 * 24 * 60 * 60;

/** Makes a test fail if the page never gets a result, for example because of a login loop. */
const TEST_OPTIONS = { timeout: 120_000 };

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {Awaited<ReturnType<typeof createUser>>} User */

/**
 * What all tests share.
 *
 * @typedef {object} Environment
 * @property {Awaited<ReturnType<typeof connectToRealServer>>} server
 * @property {import('puppeteer-core').Browser} chromium
 * @property {string} appDir
 */

/**
 * Creates a user that is deleted when the test ends.
 *
 * @param {TestContext} t
 * @param {string} serverUrl
 */
async function createUser(t, serverUrl) {
  const users = new ServerDatabase(`${serverUrl}/_users`);
  await users.request('PUT', '').catch((error) => {
    // 412 means that the database already exists.
    if (error.status !== 412) throw error;
  });
  const name = uniqueName();
  const password = randomUUID();
  const _id = `org.couchdb.user:${name}`;
  await users.put({ _id, type: 'user', name, roles: [], password });
  t.after(async () => users.remove(await users.get(_id)));
  const { salt } = await users.get(_id);
  return { name, password, salt };
}

/**
 * Returns the cookie that CouchDB would have issued some time ago. This lets a session expire
 * without a wait, and without changing the configuration of a server that other tests use.
 *
 * @param {string} serverUrl
 * @param {User} user
 * @param {number} ageSeconds
 */
async function makeSessionCookie(serverUrl, { name, salt }, ageSeconds) {
  const config = await requestJson('GET', `${serverUrl}/_node/_local/_config`);
  const secret = config.chttpd_auth?.secret ?? config.couch_httpd_auth.secret;
  const issuedAt = Math.floor(Date.now() / 1000) - ageSeconds;
  const session = `${name}:${issuedAt.toString(16).toUpperCase()}`;
  const signature = createHmac('sha1', secret + salt)
    .update(session)
    .digest();
  return Buffer.from([...Buffer.from(`${session}:`), ...signature]).toString('base64url');
}

/**
 * Creates a user and a database with one document, and opens the app in a new browser profile.
 *
 * @param {TestContext} t
 * @param {Environment} environment
 */
async function setUp(t, { server, chromium, appDir }) {
  const context = await chromium.createBrowserContext();
  t.after(() => context.close());
  const user = await createUser(t, server.url);
  const database = await createTestDatabase(t, server, [{ _id: 'from-server' }]);
  await database.request('PUT', '/_security', { members: { names: [user.name] } });
  const gateway = await startGateway(t, appDir, database.url);

  /** Returns a function that runs the body of an async function in a new tab. */
  async function openTab() {
    const page = await context.newPage();
    await page.goto(`${gateway.origin}/index.html`);
    /** @type {(body: string) => Promise<any>} */
    const run = (body) => page.evaluate(`(async () => { ${body} })()`);
    await run(`
      window.user = ${JSON.stringify(user)};
      window.notes = app.openNotes(user.name);
      window.save = (_id) => app.write(notes, () => notes.put({ _id }));
      await notes.info();`);
    return run;
  }
  const run = await openTab();

  const getSessionName = () =>
    run(`return (await (await fetch('/couch/_session')).json()).userCtx.name;`);

  /** @param {number} ageSeconds */
  async function setCookieAge(ageSeconds) {
    const value = await makeSessionCookie(server.url, user, ageSeconds);
    await context.setCookie({ name: 'AuthSession', value, domain: '127.0.0.1', httpOnly: true });
  }

  async function expireSession() {
    // The server accepts a new cookie, so it can only reject the old one because of its age.
    await setCookieAge(0);
    assert.equal(await getSessionName(), user.name);
    await setCookieAge(EXPIRED_COOKIE_AGE_SECONDS);
  }

  /** @param {string} id */
  async function isOnServer(id) {
    const { rows } = await database.request('GET', '/_all_docs');
    return rows.some((row) => row.id === id);
  }

  return {
    user,
    database,
    gateway,
    run,
    openTab,
    getSessionName,
    expireSession,
    isOnServer,
    logIn: () => run('await app.logIn(user.name, user.password);'),
    countLogins: () => gateway.requests.filter((line) => line === 'POST /_session').length,
    hasLocalDatabase: () => run('return (await indexedDB.databases()).length > 0;'),

    /**
     * Saves a document, and waits until a running sync has uploaded it.
     *
     * @param {string} id
     */
    async saveAndWaitForUpload(id) {
      await run(`await save('${id}');`);
      await waitFor(t, () => isOnServer(id));
    },
  };
}

/** @typedef {Awaited<ReturnType<typeof setUp>>} Fixture */

/**
 * Starts the cookie recipe. `window.ended` resolves with the status or message of its error.
 *
 * @param {Fixture} fixture
 * @param {string[]} passwords - What the user enters, before declining any further prompt.
 */
function startCookieSync({ run }, passwords) {
  return run(`
    const passwords = ${JSON.stringify(passwords)};
    window.prompts = [];
    async function askForPassword(error) {
      prompts.push(error.status ?? error.message);
      await save('during-prompt-' + prompts.length);
      return passwords.shift() ?? null;
    }
    window.ended = app.keepSyncing(user.name, notes, { askForPassword })
      .then(() => 'cancelled', (error) => error.status ?? error.message);`);
}

/**
 * Starts the token recipe, and waits for a first upload. The page gets `window.nextToken` from its
 * token service, and the gateway accepts only the `valid` property of the returned object.
 *
 * @param {Fixture} fixture
 */
async function startTokenSync({ user, gateway, run, saveAndWaitForUpload }) {
  const tokens = { valid: 'first' };
  gateway.route = ({ headers }) => {
    if (headers.authorization !== `Bearer ${tokens.valid}`) return 'reject';
    headers.authorization = `Basic ${btoa(`${user.name}:${user.password}`)}`;
    return 'forward';
  };
  await run(`
    window.nextToken = 'first';
    window.tokenCount = 0;
    async function getToken() {
      tokenCount += 1;
      if (nextToken instanceof Error) throw nextToken;
      return nextToken;
    }
    window.startSync = () => notes.sync(app.openRemote(getToken), { live: true, retry: true });
    window.sync = startSync();
    window.ended = sync.catch((error) => error.status);`);
  await saveAndWaitForUpload('before-expiry');
  return tokens;
}

/** @type {Record<string, (t: TestContext, fixture: Fixture) => Promise<void>>} */
const SCENARIOS = {
  async 'an expired cookie is renewed, and each password is sent once'(t, fixture) {
    const { user, database, run } = fixture;
    await fixture.logIn();
    await startCookieSync(fixture, ['wrong', user.password]);
    await fixture.saveAndWaitForUpload('before-expiry');
    await fixture.expireSession();
    await fixture.saveAndWaitForUpload('after-expiry');

    await waitFor(t, () => fixture.isOnServer('during-prompt-2'));
    await database.put({ _id: 'after-renewal' });
    await waitFor(t, () => run(`return notes.get('after-renewal').catch(() => false);`));
    assert.deepEqual(await run('return prompts;'), [401, 'Name or password is incorrect.']);
    assert.equal(fixture.countLogins(), 3);
  },

  async 'a blocked cookie fails the login, instead of restarting the sync'(_t, fixture) {
    fixture.gateway.route = ({ headers }) => {
      delete headers.cookie;
      return 'forward';
    };
    await startCookieSync(fixture, [fixture.user.password]);
    const reason = await fixture.run('return ended;');
    assert.match(reason, /not authorized/);
    assert.deepEqual(await fixture.run('return prompts;'), [401, reason]);
    assert.equal(fixture.countLogins(), 1);
  },

  async 'without members, edits after the expiry are skipped until they are resent'(t, fixture) {
    const { database, run } = fixture;
    await database.request('PUT', '/_security', {});
    await database.rejectWrites('!user.name');
    await fixture.logIn();
    // The same happens with the built-in replicator, here for a second local database.
    await run(`
      window.builtin = app.openNotes('builtin');
      window.deniedIds = [];
      const onDenied = ({ doc }) => deniedIds.push(doc.id);
      notes.sync(app.url, { live: true, retry: true }).on('denied', onDenied);
      builtin.sync(app.url, { live: true, retry: true, fastSync: false }).on('denied', onDenied);`);
    await fixture.saveAndWaitForUpload('before-expiry');
    await fixture.expireSession();
    await run(`await save('skipped'); await builtin.put({ _id: 'builtin-skipped' });`);
    await waitFor(t, () => run('return new Set(deniedIds).size === 2;'));
    assert.deepEqual(await run('return app.logOut(notes);'), ['skipped']);

    await fixture.logIn();
    await fixture.saveAndWaitForUpload('after-login');
    await run(`await builtin.put({ _id: 'builtin-after-login' });`);
    await waitFor(t, () => fixture.isOnServer('builtin-after-login'));
    assert.equal(await fixture.isOnServer('builtin-skipped'), false);
    assert.equal(await fixture.isOnServer('skipped'), false);

    assert.deepEqual(await run('return app.resendDenied(notes);'), []);
    assert.equal(await fixture.isOnServer('skipped'), true);
    await waitFor(t, () => run('return (await app.pendingUploads(notes, app.url)).length === 0;'));
    assert.deepEqual(await run('return app.resendDenied(notes);'), []);
  },

  async 'an expired token is renewed once for all requests'(t, fixture) {
    const { database, run } = fixture;
    const tokens = await startTokenSync(fixture);
    await run(`nextToken = 'second';`);
    tokens.valid = 'second';
    await database.put({ _id: 'remote-edit' });
    await fixture.saveAndWaitForUpload('after-expiry');
    await waitFor(t, () => run(`return notes.get('remote-edit').catch(() => false);`));
    assert.equal(await run('return tokenCount;'), 2);
  },

  async 'the sync continues after an outage of the token service'(t, fixture) {
    const tokens = await startTokenSync(fixture);
    await fixture.run(`nextToken = new TypeError('Failed to fetch');`);
    tokens.valid = 'second';
    await fixture.run(`await save('after-expiry');`);
    await waitFor(t, () => fixture.run('return tokenCount > 2;'));
    await fixture.run(`nextToken = 'second';`);
    await waitFor(t, () => fixture.isOnServer('after-expiry'));
  },

  'the sync ends if the new token is rejected too': (t, fixture) =>
    assertTokenSyncEnds(t, fixture, 'invalid'),

  'the sync ends if there is no new token': (t, fixture) => assertTokenSyncEnds(t, fixture, null),

  async 'a logout uploads edits, deletes the database and ends the session'(_t, fixture) {
    await fixture.logIn();
    await fixture.run(`await save('unsent');`);
    assert.deepEqual(await fixture.run('return app.logOut(notes);'), []);
    assert.equal(await fixture.isOnServer('unsent'), true);
    assert.equal(await fixture.hasLocalDatabase(), false);
    assert.equal(await fixture.getSessionName(), null);
    const downloads = fixture.gateway.requests.filter((line) => /_bulk_get|from-server/.test(line));
    assert.deepEqual(downloads, []);
  },

  async 'a logout keeps the database while offline'(_t, fixture) {
    await fixture.logIn();
    await fixture.run(`await save('unsent');`);
    fixture.gateway.route = () => 'drop';
    await assert.rejects(fixture.run('await app.logOut(notes);'));
    await fixture.run(`await notes.get('unsent');`);
  },

  async 'a logout with an expired session keeps the database until the next login'(_t, fixture) {
    const { run } = fixture;
    await fixture.logIn();
    await run(`await save('unsent');`);
    await fixture.expireSession();
    assert.equal(await run('return app.logOut(notes).catch((error) => error.status);'), 401);
    await fixture.logIn();
    assert.deepEqual(await run('return app.logOut(notes);'), []);
    assert.equal(await fixture.isOnServer('unsent'), true);
  },

  async 'a logout keeps the database and the session if a document is denied'(_t, fixture) {
    await fixture.database.rejectWrites(`doc._id === 'denied'`);
    await fixture.logIn();
    await fixture.run(`await save('denied'); await notes.sync(app.url);`);
    assert.deepEqual(await fixture.run('return app.logOut(notes);'), ['denied']);
    await fixture.run(`await notes.get('denied');`);
    assert.equal(await fixture.getSessionName(), fixture.user.name);
  },

  'a logout keeps an edit that the same tab saves after the upload': (t, fixture) =>
    assertLateEditIsKept(t, fixture, fixture.run),

  'a logout keeps an edit that another tab saves after the upload': async (t, fixture) =>
    assertLateEditIsKept(t, fixture, await fixture.openTab()),

  async 'a logout ends the syncs of all tabs, and later writes are rejected'(t, fixture) {
    const { run } = fixture;
    await fixture.logIn();
    const runInOtherTab = await fixture.openTab();
    await runInOtherTab(`
      const sync = notes.sync(app.url, { live: true, retry: true });
      app.logouts.onmessage = ({ data }) => { if (data === notes.name) sync.cancel(); };
      window.ended = sync.catch(() => {}).then(() => true);`);
    await startCookieSync(fixture, []);
    await fixture.saveAndWaitForUpload('note');
    await waitFor(t, () => runInOtherTab(`return notes.get('from-server').catch(() => false);`));

    assert.deepEqual(await run('return app.logOut(notes);'), []);
    assert.equal(await run('return ended;'), 'cancelled');
    assert.equal(await runInOtherTab('return ended;'), true);
    await assert.rejects(run(`await save('too-late');`));
    await assert.rejects(runInOtherTab(`await save('too-late');`));
    assert.equal(await fixture.hasLocalDatabase(), false);
    assert.equal(await fixture.getSessionName(), null);
  },
};

/**
 * Asserts that the sync ends with 401 instead of renewing forever, and that no edit is lost.
 *
 * @param {TestContext} t
 * @param {Fixture} fixture
 * @param {string | null} nextToken - What the token service returns after the expiry.
 */
async function assertTokenSyncEnds(t, fixture, nextToken) {
  const tokens = await startTokenSync(fixture);
  await fixture.run(`nextToken = ${JSON.stringify(nextToken)};`);
  tokens.valid = 'second';
  assert.equal(await fixture.run(`await save('after-expiry'); return ended;`), 401);
  await fixture.run(`nextToken = 'second'; startSync();`);
  await waitFor(t, () => fixture.isOnServer('after-expiry'));
}

/**
 * Starts a write that only saves its edit once the logout has verified the database and is waiting
 * for the lock.
 *
 * @param {TestContext} t
 * @param {Fixture} fixture
 * @param {Fixture['run']} runInWritingTab
 */
async function assertLateEditIsKept(t, fixture, runInWritingTab) {
  const { run } = fixture;
  await fixture.logIn();
  await runInWritingTab(`
    await new Promise((onLocked) => app.write(notes, async () => {
      await new Promise((resolve) => { window.finishWrite = resolve; onLocked(); });
      await notes.put({ _id: 'late' });
    }));`);
  await run('window.logout = app.logOut(notes);');
  await waitFor(t, () =>
    run(`return (await navigator.locks.query()).pending.some(({ name }) => name === notes.name);`),
  );
  await runInWritingTab('finishWrite();');
  assert.deepEqual(await run('return logout;'), ['late']);
  assert.deepEqual(await run('return app.logOut(notes);'), []);
  assert.equal(await fixture.isOnServer('late'), true);
}

const { tool: couchdb, skip } = await optionalTool(startCouchDB());

test('the account recipes', { skip }, async (suite) => {
  suite.after(() => couchdb.stop());
  const chromium = await startChromium();
  suite.after(() => chromium.close());
  const server = await connectToRealServer(couchdb.url);
  const appDir = await buildAccountApp(suite);
  for (const [name, scenario] of Object.entries(SCENARIOS)) {
    await suite.test(name, TEST_OPTIONS, async (t) => {
      await scenario(t, await setUp(t, { server, chromium, appDir }));
    });
  }
});
