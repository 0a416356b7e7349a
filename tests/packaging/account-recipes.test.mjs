// Runs docs/login.md in Chromium, against a real CouchDB: the app through its UI, and the modules
// behind it in situations that need exact timing.

import assert from 'node:assert/strict';
import { createHmac, randomUUID } from 'node:crypto';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import {
  createSecret,
  installCouchDB,
  launchCouchDB,
  startCouchDB,
} from '../../tools/servers/couchdb.mjs';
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
import { buildAccountApp, buildAccountModules, startGateway } from './support/account-app.mjs';
import { Examples } from './support/examples.mjs';

/** Older than any session timeout that a test server is likely to have. */
const EXPIRED_COOKIE_AGE_SECONDS = 365 * 24 * 60 * 60;

/** The browser's message for a checkpoint that does not exist. See docs/troubleshooting.md. */
const MISSING_CHECKPOINT_PATTERN = /status of 404 .*\/_local\//;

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
 * Creates a user, a database with one document, and a new browser profile.
 *
 * @param {TestContext} t
 * @param {Environment} environment
 */
async function setUpAccount(t, { server, chromium, appDir }) {
  const context = await chromium.createBrowserContext();
  t.after(() => context.close());
  const user = await createUser(t, server.url);
  const database = await createTestDatabase(t, server, [
    { _id: 'from-server', text: 'from the server' },
  ]);
  await database.request('PUT', '/_security', { members: { names: [user.name] } });
  const gateway = await startGateway(t, appDir, database.url, user.name);

  async function getSessionName() {
    const cookies = await context.cookies();
    const cookie = cookies.map(({ name, value }) => `${name}=${value}`).join('; ');
    const response = await fetch(`${gateway.origin}/couch/_session`, { headers: { cookie } });
    return (await response.json()).userCtx.name;
  }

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

  return {
    user,
    database,
    gateway,
    context,
    getSessionName,
    expireSession,
    countLogins: () => gateway.requests.filter((line) => line === 'POST /_session').length,
  };
}

/** @typedef {Awaited<ReturnType<typeof setUpAccount>>} AccountFixture */

/**
 * Opens the app in a new tab.
 *
 * @param {TestContext} t
 * @param {AccountFixture} fixture
 */
async function openApp(t, { context, gateway, user }) {
  const page = await context.newPage();
  /** @type {string[]} */
  const messages = [];
  page.on('console', (message) => messages.push(`${message.text()} ${message.location().url}`));
  page.on('pageerror', (error) => messages.push(String(error)));
  await page.goto(`${gateway.origin}/index.html`);

  /**
   * Fills in a field, and submits its form.
   *
   * @param {string} selector
   * @param {string} text
   */
  async function submit(selector, text) {
    await page.bringToFront();
    await page.locator(selector).fill(text);
    await page.keyboard.press('Enter');
  }

  /**
   * Uses the keyboard, because a click misses if a refresh of the list moves the button.
   *
   * @param {string} selector
   */
  async function pressButton(selector) {
    await page.bringToFront();
    await page.focus(selector);
    await page.keyboard.press('Enter');
  }

  /** Is empty while the page reloads. */
  const readVisibleText = () => page.evaluate('document.body.innerText').then(String, () => '');

  return {
    page,
    messages,
    readVisibleText,
    /** @param {RegExp} pattern */
    waitForText: (pattern) => waitFor(t, async () => pattern.test(await readVisibleText())),
    /** @param {string} text */
    addNote: (text) => submit('#text', text),
    /** @param {string} password */
    enterPassword: (password) => submit('#password', password),
    async logIn(password = user.password) {
      await page.bringToFront();
      await page.locator('#name').fill(user.name);
      await submit('#password', password);
    },
    pressButton,
    logOut: () => pressButton('#logout'),
    logOutKeepingNotes: () => pressButton('#keep-notes'),
  };
}

/**
 * @param {ServerDatabase} database
 * @param {string} text
 */
async function hasNote(database, text) {
  const { rows } = await database.request('GET', '/_all_docs?include_docs=true');
  return rows.some(({ doc }) => doc.text === text);
}

/**
 * Asserts that the index sorts the list, is not pending, and is deleted by the logout.
 *
 * @param {TestContext} t
 * @param {AccountFixture} fixture
 * @param {{ uploadedIndexes: number }} expected
 */
async function assertIndexedSession(t, fixture, { uploadedIndexes }) {
  const { database } = fixture;
  await database.put({ _id: 'a', text: 'newer', createdAt: 2 });
  await database.put({ _id: 'b', text: 'older', createdAt: 1 });
  const app = await openApp(t, fixture);
  await app.logIn();
  await app.waitForText(/up-to-date\n[^]*newer\s+older\s+from the server/);
  assert.match(JSON.stringify(await app.page.evaluate('indexedDB.databases()')), /mrview/);

  await app.logOut();
  await app.waitForText(/^Name/);
  assert.deepEqual(await app.page.evaluate('indexedDB.databases()'), []);
  const { rows } = await database.request('GET', '/_design_docs');
  assert.equal(rows.length, uploadedIndexes);
}

/** @type {Record<string, (t: TestContext, fixture: AccountFixture) => Promise<void>>} */
const APP_SCENARIOS = {
  async 'logs in, syncs and logs out, with only the documented messages'(t, fixture) {
    const { database } = fixture;
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/up-to-date[^]*from the server/);
    await app.addNote('from the device');
    await waitFor(t, () => hasNote(database, 'from the device'));
    await database.put({ _id: 'later', text: 'from another device' });
    await app.waitForText(/up-to-date[^]*from another device/);

    await app.logOut();
    await app.waitForText(/Log in/);
    assert.doesNotMatch(await app.readVisibleText(), /from the/);
    assert.deepEqual(await app.page.evaluate('indexedDB.databases()'), []);
    assert.equal(await fixture.getSessionName(), null);
    const unexpected = app.messages.filter((text) => !MISSING_CHECKPOINT_PATTERN.test(text));
    assert.deepEqual(unexpected, []);
  },

  'lists notes through an index that the server denies, and logs out': (t, fixture) =>
    assertIndexedSession(t, fixture, { uploadedIndexes: 0 }),

  async 'uploads the index of a database admin, as with couch_peruser'(t, fixture) {
    const owner = { names: [fixture.user.name] };
    await fixture.database.request('PUT', '/_security', { admins: owner, members: owner });
    await assertIndexedSession(t, fixture, { uploadedIndexes: 1 });
  },

  async 'renews an expired cookie, and sends each password once'(t, fixture) {
    const { user, database } = fixture;
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/up-to-date/);
    await fixture.expireSession();
    await app.addNote('after the expiry');
    await app.waitForText(/Log in/);
    await app.enterPassword('wrong');
    await app.waitForText(/Name or password is incorrect/);
    await app.addNote('during the prompt');
    await app.enterPassword(user.password);

    await waitFor(t, () => hasNote(database, 'after the expiry'));
    await waitFor(t, () => hasNote(database, 'during the prompt'));
    await database.put({ _id: 'later', text: 'after the renewal' });
    await app.waitForText(/after the renewal/);
    assert.equal(fixture.countLogins(), 3);
  },

  async 'reports a blocked cookie, instead of starting a sync'(t, fixture) {
    fixture.gateway.route = ({ headers }) => {
      delete headers.cookie;
      return 'forward';
    };
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/not authorized[^]*Log in/);
    assert.deepEqual(await app.page.evaluate('indexedDB.databases()'), []);
    assert.equal(fixture.countLogins(), 1);
  },

  async 'opens without the server, and uploads the edits once it is back'(t, fixture) {
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/up-to-date\n[^]*from the server/);
    fixture.gateway.route = () => 'drop';
    await app.page.reload();
    await app.addNote('written offline');
    await app.waitForText(/offline, 1 not uploaded[^]*from the server/);

    fixture.gateway.route = () => 'forward';
    await app.page.evaluate(`dispatchEvent(new Event('online'))`);
    await waitFor(t, () => hasNote(fixture.database, 'written offline'));
  },

  async 'asks for the password if the session has expired before a logout'(t, fixture) {
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/up-to-date/);
    await fixture.expireSession();
    await app.logOut();
    await app.waitForText(/session has expired[^]*Password/);
    await app.enterPassword(fixture.user.password);
    await waitFor(t, async () => !(await app.readVisibleText()).includes('Password'));
    await app.logOut();
    await app.waitForText(/^Name/);
    assert.deepEqual(await app.page.evaluate('indexedDB.databases()'), []);
  },

  async 'stays logged in while a note is denied'(t, fixture) {
    await fixture.database.rejectWrites(`doc.text === 'forbidden'`);
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.addNote('forbidden');
    await app.waitForText(/1 not uploaded/);
    await app.logOut();
    await app.waitForText(/still logged in[^]*does not have these notes:\s+forbidden\s+Delete/);
  },

  async 'names a purged note at a logout, and deletes it without an upload'(t, fixture) {
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/up-to-date\n[^]*from the server/);
    await app.addNote('from the device');
    await waitFor(t, () => hasNote(fixture.database, 'from the device'));
    await fixture.database.purge(['from-server']);
    await app.logOut();
    await app.waitForText(/does not have these notes:\s+from the server\s+Delete/);

    await app.pressButton('#discard');
    await app.waitForText(/^Name/);
    assert.deepEqual(await app.page.evaluate('indexedDB.databases()'), []);
    assert.equal(await hasNote(fixture.database, 'from the server'), false);
  },

  async 'shows the progress of a logout, which can be cancelled if the server hangs'(t, fixture) {
    const owner = { names: [fixture.user.name] };
    await fixture.database.request('PUT', '/_security', { admins: owner, members: owner });
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/up-to-date\n[^]*from the server/);
    await waitFor(t, async () => (await fixture.database.request('GET', '')).doc_count === 2);
    // The server has the index too, so the only write is the last request, which checks the quorum.
    fixture.gateway.route = ({ url }) => (url.includes('_bulk_docs') ? 'hold' : 'forward');
    await app.logOut();
    await waitFor(t, () => app.page.evaluate(`document.querySelector('#progress').value > 0`));
    await app.pressButton('#cancel');
    await app.waitForText(/still logged in[^]*from the server/);
    assert.equal(await app.page.$('[inert]'), null);

    fixture.gateway.route = () => 'forward';
    await app.logOut();
    await app.waitForText(/^Name/);
  },

  async 'accepts no note, and opens no new tab as the user, while the session ends'(t, fixture) {
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/from the server/);
    let isEndingSession = false;
    fixture.gateway.route = ({ method }) => {
      if (method !== 'DELETE' || isEndingSession) return 'forward';
      isEndingSession = true;
      return 'hold';
    };
    await app.logOut();
    await waitFor(t, () => isEndingSession);
    assert.ok(await app.page.$('[inert] #text'));

    const newTab = await openApp(t, fixture);
    await newTab.waitForText(/Log in/);
    assert.deepEqual(await newTab.page.evaluate('indexedDB.databases()'), []);
    assert.equal(await fixture.getSessionName(), null);
  },

  async 'does not recreate the database in a tab that opens during the deletion'(t, fixture) {
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/from the server/);
    // An open connection delays the deletion.
    await app.page.evaluate(`new Promise((resolve) => {
      indexedDB.open('_pouch_notes-${fixture.user.name}').onsuccess = ({ target }) => {
        window.connection = target.result;
        connection.onversionchange = () => { window.isDeleting = true; };
        resolve();
      };
    })`);
    await app.logOut();
    await waitFor(t, () => app.page.evaluate('window.isDeleting'));
    const newTab = await openApp(t, fixture);
    await app.page.evaluate('connection.close()');

    await app.waitForText(/^Name/);
    await newTab.waitForText(/^Name/);
    assert.deepEqual(await newTab.page.evaluate('indexedDB.databases()'), []);
  },

  async 'warns a user who closes the tab during a logout'(t, fixture) {
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/up-to-date/);
    fixture.gateway.route = () => 'hold';
    await app.logOut();
    await app.waitForText(/Logging out/);
    /** @type {Promise<import('puppeteer-core').Dialog>} */
    const nextDialog = new Promise((resolve) => app.page.once('dialog', resolve));
    await app.page.close({ runBeforeUnload: true });
    const dialog = await nextDialog;
    assert.equal(dialog.type(), 'beforeunload');
    await dialog.dismiss();
    // Chromium can crash if the context is closed before the page has resumed.
    await app.waitForText(/Logging out/);
  },

  async 'can log out without the password, and keeps the notes for the next login'(t, fixture) {
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/up-to-date/);
    await fixture.expireSession();
    await app.addNote('after the expiry');
    await app.waitForText(/Password[^]*after the expiry/);
    await app.logOut();
    await app.waitForText(/keep the notes/);
    await app.logOutKeepingNotes();
    await app.waitForText(/^Name[^]*Log in$/);

    await app.logIn();
    await waitFor(t, () => hasNote(fixture.database, 'after the expiry'));
  },

  async 'shows the login form if the request to end the session gets no response'(t, fixture) {
    fixture.gateway.route = ({ method }) => (method === 'DELETE' ? 'hold' : 'forward');
    const app = await openApp(t, fixture);
    await app.waitForText(/timed out[^]*Log in/);
  },

  async 'ends a session that a failed request has left open'(t, fixture) {
    const app = await openApp(t, fixture);
    await app.logIn();
    await app.waitForText(/from the server/);
    fixture.gateway.route = ({ method }) => (method === 'DELETE' ? 'drop' : 'forward');
    await app.logOut();
    await app.waitForText(/Failed to fetch[^]*Log in/);
    assert.deepEqual(await app.page.evaluate('indexedDB.databases()'), []);

    fixture.gateway.route = () => 'forward';
    await app.page.reload();
    await app.waitForText(/Log in/);
    assert.equal(await fixture.getSessionName(), null);
  },

  async 'follows a login and a logout in another tab'(t, fixture) {
    const otherTab = await openApp(t, fixture);
    const app = await openApp(t, fixture);
    await app.logIn();
    await otherTab.waitForText(/from the server/);
    await app.logOut();
    await otherTab.waitForText(/Log in/);
    assert.doesNotMatch(await otherTab.readVisibleText(), /from the server/);
    assert.deepEqual(await otherTab.page.evaluate('indexedDB.databases()'), []);
  },
};

/**
 * Opens a page that has the app's modules, but no UI.
 *
 * @param {TestContext} t
 * @param {AccountFixture} fixture
 */
async function openModules(t, fixture) {
  const { user, database, gateway, context } = fixture;

  /** Returns a function that runs the body of an async function in a new tab. */
  async function openTab() {
    const page = await context.newPage();
    await page.goto(`${gateway.origin}/index.html`);
    /** @type {(body: string) => Promise<any>} */
    const run = (body) => page.evaluate(`(async () => { ${body} })()`);
    await run(`
      window.user = ${JSON.stringify(user)};
      window.account = app.openAccount(user.name);
      window.notes = account.notes;
      // An ended sync is enough for a logout, and uploads nothing by itself.
      account.sync = notes.sync(account.url);
      account.sync.cancel();
      window.save = (_id) => app.write(() => notes.put({ _id }));
      await notes.info();`);
    return run;
  }
  const run = await openTab();

  /** @param {string} id */
  async function isOnServer(id) {
    const { rows } = await database.request('GET', '/_all_docs');
    return rows.some((row) => row.id === id);
  }

  return {
    ...fixture,
    run,
    openTab,
    isOnServer,
    logIn: () => run('await app.logIn(user.name, user.password);'),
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

/** @typedef {Awaited<ReturnType<typeof openModules>>} Fixture */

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
    window.startSync = () => app.syncWithToken(notes, app.openRemote(account.url, getToken));
    window.sync = startSync();
    window.ended = sync.catch((error) => error.status);`);
  await saveAndWaitForUpload('before-expiry');
  return tokens;
}

/** @type {Record<string, (t: TestContext, fixture: Fixture) => Promise<void>>} */
const MODULE_SCENARIOS = {
  async 'without members, edits after the expiry are skipped until they are resent'(t, fixture) {
    const { database, run } = fixture;
    await database.request('PUT', '/_security', {});
    await database.rejectWrites('!user.name');
    await fixture.logIn();
    // The same happens with the built-in replicator, here for a second local database.
    await run(`
      window.builtin = app.openAccount('builtin').notes;
      window.deniedIds = [];
      const onDenied = ({ doc }) => deniedIds.push(doc.id);
      notes.sync(account.url, { live: true, retry: true }).on('denied', onDenied);
      builtin.sync(account.url, { live: true, retry: true, fastSync: false }).on('denied', onDenied);`);
    await fixture.saveAndWaitForUpload('before-expiry');
    await fixture.expireSession();
    await run(`await save('skipped'); await builtin.put({ _id: 'builtin-skipped' });`);
    await waitFor(t, () => run('return new Set(deniedIds).size === 2;'));
    assert.deepEqual(await run('return app.logOut(account);'), ['skipped']);

    await fixture.logIn();
    await fixture.saveAndWaitForUpload('after-login');
    await run(`await builtin.put({ _id: 'builtin-after-login' });`);
    await waitFor(t, () => fixture.isOnServer('builtin-after-login'));
    assert.equal(await fixture.isOnServer('builtin-skipped'), false);
    assert.equal(await fixture.isOnServer('skipped'), false);

    assert.deepEqual(await run('return app.resendDenied(account);'), []);
    assert.equal(await fixture.isOnServer('skipped'), true);
    await waitFor(t, () =>
      run('return (await app.pendingUploads(notes, account.url)).length === 0;'),
    );
    assert.deepEqual(await run('return app.resendDenied(account);'), []);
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
    assert.deepEqual(await fixture.run('return app.logOut(account);'), []);
    assert.equal(await fixture.isOnServer('unsent'), true);
    assert.equal(await fixture.hasLocalDatabase(), false);
    assert.equal(await fixture.getSessionName(), null);
    const downloads = fixture.gateway.requests.filter((line) => /_bulk_get|from-server/.test(line));
    assert.deepEqual(downloads, []);
  },

  async 'a logout and a resend keep to the filter of the sync'(_t, fixture) {
    await fixture.logIn();
    await fixture.run(`
      await (account.sync = notes.sync(account.url, { push: { filter: ({ _id }) => _id !== 'private' } }));
      await save('private');
      await save('shared');`);
    assert.deepEqual(await fixture.run('return app.resendDenied(account);'), []);
    assert.deepEqual(await fixture.run('return app.logOut(account);'), []);
    assert.equal(await fixture.isOnServer('shared'), true);
    assert.equal(await fixture.isOnServer('private'), false);
  },

  async 'a logout keeps the database while offline'(_t, fixture) {
    await fixture.logIn();
    await fixture.run(`await save('unsent');`);
    fixture.gateway.route = () => 'drop';
    await assert.rejects(fixture.run('await app.logOut(account);'));
    await fixture.run(`await notes.get('unsent');`);
  },

  async 'a logout with an expired session keeps the database until the next login'(_t, fixture) {
    const { run } = fixture;
    await fixture.logIn();
    await run(`await save('unsent');`);
    await fixture.expireSession();
    assert.equal(await run('return app.logOut(account).catch((error) => error.status);'), 401);
    await fixture.logIn();
    assert.deepEqual(await run('return app.logOut(account);'), []);
    assert.equal(await fixture.isOnServer('unsent'), true);
  },

  async 'a logout keeps the database and the session if a document is denied'(_t, fixture) {
    await fixture.database.rejectWrites(`doc._id === 'denied'`);
    await fixture.logIn();
    await fixture.run(`await save('denied'); await notes.sync(account.url);`);
    assert.deepEqual(await fixture.run('return app.logOut(account);'), ['denied']);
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
      const sync = notes.sync(account.url, { live: true, retry: true });
      addEventListener('storage', () => sync.cancel());
      window.ended = sync.catch(() => {}).then(() => true);`);
    await run(
      `window.ended = app.keepSyncing(account, { onStatus() {} }).then(() => 'cancelled');`,
    );
    await fixture.saveAndWaitForUpload('note');
    await waitFor(t, () => runInOtherTab(`return notes.get('from-server').catch(() => false);`));

    assert.deepEqual(await run('return app.logOut(account);'), []);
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
    await new Promise((onLocked) => app.write(async () => {
      await new Promise((resolve) => { window.finishWrite = resolve; onLocked(); });
      await notes.put({ _id: 'late' });
    }));`);
  await run('window.logout = app.logOut(account);');
  await waitFor(t, () =>
    run(`return (await navigator.locks.query()).pending.some(({ name }) => name === 'notes');`),
  );
  await runInWritingTab('finishWrite();');
  assert.deepEqual(await run('return logout;'), ['late']);
  assert.deepEqual(await run('return app.logOut(account);'), []);
  assert.equal(await fixture.isOnServer('late'), true);
}

/**
 * Starts a CouchDB with the documented settings that also rejects all anonymous requests.
 *
 * @param {string} installDir
 */
async function launchPrivateServer(installDir) {
  const login = await Examples.load('docs/login.md');
  const config = [
    '[couchdb]\nsingle_node = true',
    '[chttpd]\nrequire_valid_user = true',
    login.extract('; local.ini'),
  ].join('\n');
  const dir = await mkdtemp(join(tmpdir(), 'fast-sync-couchdb-'));
  return launchCouchDB({ installDir, dir, isDirTemporary: true, password: createSecret(), config });
}

/**
 * Browsers respond to a Basic challenge with their own dialog, and keep that login after a logout.
 *
 * @param {TestContext} t
 * @param {AccountFixture} fixture
 */
async function assertNoPasswordDialog(t, fixture) {
  const { status, headers } = await fetch(`${fixture.gateway.origin}/couch/`);
  assert.equal(status, 401);
  assert.doesNotMatch(headers.get('www-authenticate'), /basic/i);

  const app = await openApp(t, fixture);
  await app.waitForText(/^Name/);
  await app.logIn();
  await app.waitForText(/from the server/);
  await app.logOut();
  await app.waitForText(/^Name/);
  assert.deepEqual(await app.page.evaluate('indexedDB.databases()'), []);
}

const { tool: couchdb, skip } = await optionalTool(startCouchDB());
const installation = await optionalTool(installCouchDB());

test('the account recipes', { skip }, async (suite) => {
  suite.after(() => couchdb.stop());
  const chromium = await startChromium();
  suite.after(() => chromium.close());
  const server = await connectToRealServer(couchdb.url);

  const appDir = await buildAccountApp(suite);
  for (const [name, scenario] of Object.entries(APP_SCENARIOS)) {
    await suite.test(`the app ${name}`, TEST_OPTIONS, async (t) => {
      await scenario(t, await setUpAccount(t, { server, chromium, appDir }));
    });
  }

  const privateOptions = { ...TEST_OPTIONS, skip: installation.skip };
  await suite.test('the app works with require_valid_user', privateOptions, async (t) => {
    const privateCouchDB = await launchPrivateServer(installation.tool);
    suite.after(() => privateCouchDB.stop());
    const privateServer = await connectToRealServer(privateCouchDB.url);
    const fixture = await setUpAccount(t, { server: privateServer, chromium, appDir });
    await assertNoPasswordDialog(t, fixture);
  });

  const modulesDir = await buildAccountModules(suite);
  for (const [name, scenario] of Object.entries(MODULE_SCENARIOS)) {
    await suite.test(name, TEST_OPTIONS, async (t) => {
      const fixture = await setUpAccount(t, { server, chromium, appDir: modulesDir });
      await scenario(t, await openModules(t, fixture));
    });
  }
});
