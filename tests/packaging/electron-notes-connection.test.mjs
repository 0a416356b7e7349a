// The login and the status line of examples/electron-notes, while the server or the network fails.

import assert from 'node:assert/strict';
import { testScenarios } from './support/electron-notes-fixture.mjs';

const UNREACHABLE = /^Could not log in\. The server cannot be reached, or is not working\./;

await testScenarios('the connection', {
  async 'a login ends if the server never responds'(_t, { createDevice }) {
    const { app, proxy, logIn } = await createDevice();
    await app.start();
    const release = proxy.hold(/./);
    await logIn();
    await app.see('#error', UNREACHABLE);
    release();
    await logIn();
    await app.see('#status', /^Up to date$/);
  },

  async 'a failed login is explained in words for users'(_t, { createDevice }) {
    const { app, proxy, logIn } = await createDevice();
    await app.start();
    for (const { status, message } of [
      { status: 502, message: UNREACHABLE },
      { status: 404, message: /no database at this URL/ },
      { status: 200, message: UNREACHABLE },
      { status: 401, message: /password is incorrect/ },
    ]) {
      proxy.sendErrorPages(() => status);
      await logIn();
      await app.see('#error', message);
    }
    proxy.goOffline();
    await logIn();
    await app.see('#error', UNREACHABLE);
  },

  async 'unsent edits are counted after a reload, without the password'(_t, fixture) {
    await fixture.database.put({ _id: 'synced', text: 'Synced' });
    const { app, proxy } = await fixture.startDevice();
    proxy.goOffline();
    await app.createNote('First');
    await app.see('#list', /First/);
    await app.page.reload();
    await app.see('#status', /^Sync is off, 1 change not uploaded$/);
    await app.createNote('Second');
    await app.see('#status', /^Sync is off, 2 changes not uploaded$/);

    proxy.goOnline();
    await app.submit('#resume', { 'resume-password': fixture.user.password });
    await app.see('#status', /^Up to date$/);
  },

  async 'a new device never counts a change'(_t, { database, createDevice }) {
    await database.bulkDocs(Array.from({ length: 300 }, (_, index) => ({ text: `Note ${index}` })));
    const { app, proxy, logIn } = await createDevice();
    await app.start();
    const getStatuses = await app.record('#status');
    // Whatever the app wrote by itself would stay pending.
    proxy.hold(/_bulk_docs/);
    await logIn();
    await app.see('#status', /^Up to date$|not uploaded/);
    assert.doesNotMatch((await getStatuses()).join('\n'), /not uploaded/);
  },

  async '"Retry now" ends the wait after an outage'(_t, { startDevice, isOnServer }) {
    const { app, proxy } = await startDevice();
    proxy.goOffline();
    await app.createNote('Outage');
    await app.see('#list', /Outage/);
    await app.see('#status', /^Offline, 1 change not uploaded$/);
    // The sync's own tries get no response, so only a new one can change the status.
    const release = proxy.hold(/./);
    proxy.goOnline();
    await app.click('button::-p-text(Retry now)');
    await app.see('#status', /^Connecting, 1 change not uploaded$/);
    release();
    await app.see('#status', /^Up to date$/);
    assert.ok(await isOnServer('Outage'));
    await app.page.waitForSelector('#retry', { hidden: true });
  },
});
