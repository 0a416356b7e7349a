// Uses examples/electron-notes as a person would, against a real CouchDB. The steps are the same in
// Chromium and in Electron; see support/electron-notes.mjs. Each step builds on the previous one.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { waitFor } from '../support/record-events.mjs';
import { ELECTRON, electronArgs } from './support/electron-notes.mjs';
import { setUp, STEP_TIMEOUT_MS, testApp } from './support/electron-notes-fixture.mjs';
import { runCommand } from './support/temp-projects.mjs';

/** A denied navigation has no event. An allowed one would reach the proxy within this time. */
const NAVIGATION_WAIT_MS = 2000;

const MARKUP = '<img src=x onerror=alert`1`>';

/** A PNG image that is one pixel wide. */
const PNG_BASE64 =
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==';

const SERVER_NOTES = [
  { _id: 'plan', text: 'Plan' },
  { _id: 'markup', text: MARKUP },
];

/** @typedef {import('./support/electron-notes-fixture.mjs').Fixture} Fixture */
/** @typedef {Fixture & Awaited<ReturnType<Fixture['createDevice']>>} DeviceFixture */
/** @typedef {(t: import('node:test').TestContext, fixture: DeviceFixture) => Promise<void>} Step */

/** @type {Record<string, Step>} */
const STEPS = {
  async 'the page has no access to Node, and cannot parse text as HTML'(_t, { app }) {
    await app.start();
    // Load the page again, now that its errors are recorded.
    await app.page.reload();
    await app.see('#login');
    assert.deepEqual(app.errors, []);
    assert.equal(await app.page.evaluate('typeof require + typeof process'), 'undefinedundefined');
    await assert.rejects(app.page.evaluate(`document.body.innerHTML = '${MARKUP}'`), /TrustedHTML/);
    await app.page.reload();
    app.errors.length = 0;
  },

  async 'an unsafe URL and a wrong password are refused'(_t, { app, proxy, user }) {
    await app.submit('#login', { ...user, url: 'http://couch.example.com/notes' });
    await app.see('#error', /https/);
    await app.submit('#login', { url: proxy.url.replace('//', '//name:secret@') });
    await app.see('#error', /must not contain/);
    await app.submit('#login', { url: proxy.url, password: 'wrong' });
    await app.see('#error', /incorrect/);
    assert.equal(await app.countDatabases(), 0);
  },

  async 'a login downloads the notes, and loads the engine'(t, { app, proxy, user }) {
    await app.submit('#login', { ...user, url: proxy.url });
    await app.see('#status', /^Up to date$/);
    await app.see('#list', /Plan/);
    await app.see('#list', new RegExp(MARKUP));

    const session = await app.page.createCDPSession();
    let hasEngine = false;
    session.on('Debugger.scriptParsed', ({ scriptLanguage }) => {
      hasEngine ||= scriptLanguage === 'WebAssembly';
    });
    await session.send('Debugger.enable');
    await waitFor(t, () => hasEngine);
    await session.detach();
  },

  async 'edits are synced in both directions'(t, { app, isOnServer, editOnServer }) {
    await app.openNote('Plan');
    await app.append(' A');
    await waitFor(t, () => isOnServer('Plan A'));
    await editOnServer('plan', 'Plan B');
    await app.see('#text', /^Plan B$/);
  },

  async 'the list has all notes, most recently edited first'(_t, { app, database }) {
    const docs = Array.from({ length: 30 }, (_, day) => ({ text: `Day ${day}`, editedAt: day }));
    await database.request('POST', '/_bulk_docs', { docs });
    const titles = docs.map(({ text }) => text).reverse();
    await app.see('#list', new RegExp(['^Plan B', ...titles, 'Trip'].join('\\s+')));
  },

  async 'attachments are synced in both directions, and are not opened as pages'(t, fixture) {
    const { app, database, getServerFiles } = fixture;
    // The CSP forbids fetching a blob URL, so record what each one refers to.
    await app.page.evaluate(`
      window.blobsByUrl = new Map();
      const { createObjectURL } = URL;
      URL.createObjectURL = (blob) => {
        const url = createObjectURL(blob);
        blobsByUrl.set(url, blob);
        return url;
      };`);
    await app.openNote('Trip');
    await app.page.waitForFunction(
      `document.querySelector('#attachments img')?.naturalWidth === 1`,
    );
    const download = await app.page.evaluate(`(async () => {
      const blob = blobsByUrl.get(document.querySelector('[download="page.html"]').href);
      return { type: blob.type, text: await blob.text() };
    })()`);
    assert.deepEqual(download, { type: 'application/octet-stream', text: MARKUP });

    await app.attach('page.html', 'another file with the same name');
    await app.see('#attachments', /page\.html\s+page\.html/);
    await waitFor(t, async () => (await database.get('trip')).files.length === 3);
    const note = await database.get('trip');
    assert.equal(note._attachments, undefined);
    await waitFor(t, async () => (await getServerFiles(note)).every(Boolean));
    assert.deepEqual(await getServerFiles(note), [
      PNG_BASE64,
      btoa(MARKUP),
      btoa('another file with the same name'),
    ]);
  },

  async 'a remote change during typing keeps both edits'(t, fixture) {
    const { app, editOnServer, isOnServer } = fixture;
    await app.appendWithoutSaving(' here');
    await editOnServer('trip', 'Trip away');
    await app.see('#list', /Trip away/);
    await app.see('#text', /^Trip here$/);
    await app.page.evaluate('saveNow()');

    await app.see('#conflict');
    await app.see('#list', /Conflict: Trip here/);
    await waitFor(t, () => isOnServer('Trip here'));
    assert.ok(await isOnServer('Trip away'));
  },

  async 'deleting one version resolves the conflict, and keeps the shared files'(t, fixture) {
    const { app, database, getServerFiles, isOnServer } = fixture;
    await app.openNote('Trip away');
    await app.deleteNote();
    await app.see('#text', /^Trip here$/);
    await waitFor(t, async () => !(await isOnServer('Trip away')));
    await app.see('#status', /^Up to date$/);
    const note = await database.get('trip');
    assert.equal(note.text, 'Trip here');
    assert.deepEqual((await getServerFiles(note)).map(Boolean), [true, true, true]);
  },

  async 'notes can be read, edited and deleted before their files arrive'(t, fixture) {
    const { app, database, proxy, putFile, getServerFiles, isOnServer } = fixture;
    const release = proxy.hold(/\.pdf/);
    for (const _id of ['Invoice', 'Receipt']) {
      const data = randomBytes(1_000_000).toString('base64');
      const files = [await putFile(`${_id}.pdf`, 'application/pdf', data)];
      await database.put({ _id, text: _id, files });
    }
    await app.see('#status', /^Notes are ready, 2 files to go$/);
    await app.see('#list', /Invoice/);
    await app.see('#list', /Receipt/);

    const receipt = await database.get('Receipt');
    await app.openNote('Receipt');
    await app.deleteNote();
    await waitFor(t, async () => !(await getServerFiles(receipt)).some(Boolean));
    await app.see('#list', /^(?![^]*Receipt)/);

    await app.openNote('Invoice');
    await app.see('#attachments', /^Invoice\.pdf \(not downloaded yet\)$/);
    await app.append(' paid');
    await waitFor(t, () => isOnServer('Invoice paid'));
    release();
    await app.see('#attachments a', /^Invoice\.pdf$/);
    await app.see('#status', /^Up to date$/);
  },

  async 'the status line reports an outage, and its end'(_t, { app, proxy, isOnServer }) {
    proxy.goOffline();
    await app.createNote('Offline');
    await app.see('#list', /Offline/);
    await app.see('#status', /^Offline, 1 change not uploaded$/);
    proxy.goOnline();
    await app.see('#status', /^Up to date$/);
    assert.ok(await isOnServer('Offline'));
  },

  async 'a logout is refused while offline'(_t, { app, proxy }) {
    proxy.goOffline();
    await app.appendWithoutSaving(' again');
    await app.assertLogoutIsRefused(/upload failed/, /^“Offline again”: not uploaded$/);
  },

  async 'the last keystrokes survive a restart, which needs no connection'(_t, { app, user }) {
    await app.appendWithoutSaving(', then closed');
    await app.quit();
    await app.start();
    await app.see('#list', /Offline again, then closed/);
    await app.see('#list', /Plan B/);
    await app.see('#status', /^Sync is off, 1 change not uploaded$/);
    await app.assertLogoutIsRefused(/password/, /^“Offline again, then closed”: not uploaded$/);
    const storage = await app.page.evaluate(() => JSON.stringify(localStorage));
    assert.ok(!storage.includes(user.password));
  },

  async 'another user gets a separate database'(_t, fixture) {
    const { app, proxy, otherUser, isOnServer } = fixture;
    await app.click('#logout');
    await app.click('#keep-notes');
    proxy.goOnline();
    await app.submit('#login', { ...otherUser, url: proxy.url });
    await app.see('#status', /^Up to date$/);
    await app.see('#list', /^Offline$/m);
    await app.click('#logout');
    await app.see('#login');
    assert.equal(await isOnServer('Offline again, then closed'), false);
  },

  async 'the kept notes are uploaded after the next login'(t, { app, proxy, user, isOnServer }) {
    await app.submit('#login', { ...user, url: `${proxy.url}/` });
    await waitFor(t, () => isOnServer('Offline again, then closed'));
  },

  async 'the sync asks for a changed password, and continues'(t, fixture) {
    const { app, user, isOnServer } = fixture;
    await app.see('#status', /^Up to date$/);
    await fixture.changePassword();
    await app.createNote('New password');
    await app.see('#status', /^Sync failed/);
    await app.submit('#resume', { 'resume-password': user.password });
    await waitFor(t, () => isOnServer('New password'));
  },

  async 'a logout is refused while the server denies a note'(_t, { app, database }) {
    await database.rejectWrites(`doc.text === 'Denied'`);
    await app.createNote('Denied');
    await app.see('#list', /Denied/);
    await app.see('#status', /^Up to date, 1 change not uploaded$/);
    await app.assertLogoutIsRefused(/does not have/, /^“Denied”: denied by the server$/);
  },

  async 'a logout uploads the last keystrokes, and deletes the data'(_t, fixture) {
    const { app, proxy, user, isOnServer } = fixture;
    await app.appendWithoutSaving(' no more');
    await app.click('#logout');
    await app.see('#login');
    assert.ok(await isOnServer('Denied no more'));
    assert.equal(await app.countDatabases(), 0);
    const storage = await app.page.evaluate(() => JSON.stringify(localStorage));
    assert.ok(!storage.includes(user.name), storage);
    assert.doesNotMatch(await app.page.content(), /Denied|Plan B/);
    assert.ok(!proxy.requestedPaths.join().includes(user.password));
  },

  async 'undo and redo bring back neither a note nor a password'(_t, { app }) {
    const values = await app.page.evaluate(() => {
      const fields = [...document.querySelectorAll('input'), document.querySelector('textarea')];
      const commands = [...Array(50).fill('undo'), ...Array(50).fill('redo')];
      return commands.flatMap((command) => {
        document.execCommand(command);
        return fields.map(({ value }) => value);
      });
    });
    assert.equal(values.join(''), '');
  },

  async 'a new device lists the newest notes before it has read the feed'(_t, fixture) {
    const { app, database, proxy, user } = fixture;
    const startedAt = Date.now();
    const makeNote = (_, index) => ({ text: `Note ${index}`, editedAt: startedAt + index });
    const docs = Array.from({ length: 500 }, makeNote);
    // Within a request, the feed does not follow the order of the documents.
    for (let start = 0; start < docs.length; start += 50) {
      await database.request('POST', '/_bulk_docs', { docs: docs.slice(start, start + 50) });
    }
    const release = proxy.hold(/_changes(?!.*descending=true)/);
    await app.submit('#login', { ...user, url: proxy.url });

    const newestTitles = docs.slice(-20).map(({ text }) => text);
    await app.see('#list', new RegExp(`^${newestTitles.reverse().join('\\s+')}`));
    await app.see('#list', /^(?![^]*Note 0\b)/);
    release();
    await app.see('#list', /Note 0\b/);
    await app.see('#status', /^Up to date$/);
    await app.click('#logout');
    await app.see('#login');
  },
};

/** @type {Record<string, Step>} These steps test main.js, which Chromium does not run. */
const MAIN_PROCESS_STEPS = {
  async 'the renderer runs in the sandbox'(t, { app }) {
    if (process.platform !== 'linux') return t.skip('This reads /proc.');
    const session = await app.page.browser().target().createCDPSession();
    const { processInfo } = await session.send('SystemInfo.getProcessInfo');
    const renderers = processInfo.filter(({ type }) => type === 'renderer');
    assert.notEqual(renderers.length, 0);
    for (const { id } of renderers) {
      assert.match(await readFile(`/proc/${id}/status`, 'utf8'), /^Seccomp:\s+2$/m);
    }
  },

  async 'a second instance exits'(_t, { app }) {
    await runCommand(ELECTRON, electronArgs(app.installation), app.installation.appDir);
    await app.see('#login');
  },

  async 'new windows and navigations are denied'(_t, { app, proxy }) {
    const url = `${proxy.url}/elsewhere`;
    assert.equal(await app.page.evaluate(`window.open('${url}') === null`), true);
    await app.page.evaluate(`location.href = '${url}'`);
    await sleep(NAVIGATION_WAIT_MS);
    assert.ok(!proxy.requestedPaths.join().includes('elsewhere'));
    assert.match(app.page.url(), /^file:/);
  },
};

await testApp('from the first login to the last logout', async (parent, suite) => {
  await parent.test('on one device', async (device) => {
    const fixture = await setUp(device, suite);
    const files = [
      await fixture.putFile('map.png', 'image/png', PNG_BASE64),
      await fixture.putFile('page.html', 'text/html', btoa(MARKUP)),
    ];
    await fixture.database.bulkDocs([...SERVER_NOTES, { _id: 'trip', text: 'Trip', files }]);
    const deviceFixture = { ...fixture, ...(await fixture.createDevice()) };

    for (const [name, step] of Object.entries({ ...STEPS, ...(ELECTRON && MAIN_PROCESS_STEPS) })) {
      let hasPassed = false;
      await device.test(name, { timeout: STEP_TIMEOUT_MS }, async (t) => {
        await step(t, deviceFixture);
        assert.deepEqual(deviceFixture.app.errors, []);
        hasPassed = true;
      });
      if (!hasPassed) break;
    }
  });
});
