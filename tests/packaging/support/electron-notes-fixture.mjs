// A database on a real CouchDB, and devices that run examples/electron-notes against it.

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { test } from 'node:test';
import { startCouchDB } from '../../../tools/servers/couchdb.mjs';
import { optionalTool } from '../../compat/support/tools.mjs';
import {
  connectToRealServer,
  createTestDatabase,
  ServerDatabase,
  uniqueName,
} from '../../support/server-database.mjs';
import { buildApp, ELECTRON, startProxy } from './electron-notes.mjs';
import { App } from './electron-notes-window.mjs';

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {Awaited<ReturnType<typeof setUp>>} Fixture */

/** Ends a step whose condition never holds. */
export const STEP_TIMEOUT_MS = 90_000;

/**
 * @param {TestContext} t
 * @param {{ serverUrl: string, appDir: string }} suite
 */
export async function setUp(t, { serverUrl, appDir }) {
  /** @type {App[]} */
  const apps = [];
  t.after(() => Promise.all(apps.map((app) => app.quit())));

  const users = new ServerDatabase(`${serverUrl}/_users`);
  await users.request('PUT', '').catch((error) => {
    // 412 means that the database already exists.
    if (error.status !== 412) throw error;
  });
  async function createUser() {
    const user = { name: uniqueName(), password: randomUUID() };
    const _id = `org.couchdb.user:${user.name}`;
    await users.put({ _id, type: 'user', roles: [], ...user });
    t.after(async () => users.remove(await users.get(_id)));
    return user;
  }
  const user = await createUser();
  const otherUser = await createUser();

  const database = await createTestDatabase(t, await connectToRealServer(serverUrl));
  await database.request('PUT', '/_security', { members: { names: [user.name, otherUser.name] } });

  /** Saves a file as the app does, and returns its entry for the `files` of a note. */
  async function putFile(name, content_type, data) {
    const id = `file-${name}`;
    await database.put({ _id: id, _attachments: { content: { content_type, data } } });
    return { id, rev: (await database.get(id))._rev, name };
  }

  /** Returns an app with an empty profile, and the proxy that is its connection. */
  async function createDevice() {
    const app = new App({ appDir, profileDir: join(appDir, `profile-${randomUUID()}`) });
    apps.push(app);
    const proxy = await startProxy(t, database.url);
    return { app, proxy, logIn: () => app.submit('#login', { ...user, url: proxy.url }) };
  }

  const getServerNotes = () => database.leaves({ attachments: true });
  return {
    apps,
    user,
    otherUser,
    database,
    putFile,
    createDevice,
    /** Returns a device that is logged in, and up to date. */
    async startDevice() {
      const device = await createDevice();
      await device.app.start();
      await device.logIn();
      await device.app.see('#status', /^Up to date$/);
      return device;
    },
    /** Returns the sorted texts of all versions of all notes. */
    getServerTexts: async () => (await getServerNotes()).flatMap(({ text }) => text ?? []).sort(),
    /** Returns the data of a note's files in base64, with `undefined` for those that are absent. */
    async getServerFiles(note) {
      const docs = await getServerNotes();
      return note.files.map(
        ({ id }) => docs.find(({ _id }) => _id === id)?._attachments?.content.data,
      );
    },
    isOnServer: async (text) => (await getServerNotes()).some((note) => note.text === text),
    editOnServer: async (id, text) => database.put({ ...(await database.get(id)), text }),
    async changePassword() {
      user.password = randomUUID();
      await users.put({ ...(await users.get(`org.couchdb.user:${user.name}`)), ...user });
    },
  };
}

/**
 * Defines a test with a server and a build of the app.
 *
 * @param {string} topic
 * @param {(t: TestContext, suite: { serverUrl: string, appDir: string }) => Promise<void>} run
 */
export async function testApp(topic, run) {
  const { tool: couchdb, skip } = await optionalTool(startCouchDB());
  const name = `the Electron example, in ${ELECTRON ? 'Electron' : 'Chromium'}: ${topic}`;
  test(name, { skip }, async (t) => {
    t.after(() => couchdb.stop());
    await run(t, { serverUrl: couchdb.url, appDir: await buildApp(t) });
  });
}

/**
 * Defines tests that each have their own database and devices.
 *
 * @param {string} topic
 * @param {Record<string, (t: TestContext, fixture: Fixture) => Promise<void>>} scenarios
 */
export function testScenarios(topic, scenarios) {
  return testApp(topic, async (parent, suite) => {
    for (const [name, scenario] of Object.entries(scenarios)) {
      await parent.test(name, { timeout: STEP_TIMEOUT_MS }, async (t) => {
        const fixture = await setUp(t, suite);
        await scenario(t, fixture);
        for (const app of fixture.apps) assert.deepEqual(app.errors, []);
      });
    }
  });
}
