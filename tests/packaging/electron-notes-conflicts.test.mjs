// Two devices run examples/electron-notes, and change the same note.

import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { waitFor } from '../support/record-events.mjs';
import { testScenarios } from './support/electron-notes-fixture.mjs';

/** Stands for the default of 1,000, which autosave passes after 17 minutes of typing. */
const REVS_LIMIT = 10;

/** Saves a note with two versions, each with a file of its own, and returns them. */
async function createConflict({ database, putFile }) {
  const versions = [];
  for (const [hash, text] of Object.entries({ a: 'Rome', b: 'Oslo' })) {
    const files = [await putFile(`${text}.txt`, 'text/plain', btoa(text))];
    versions.push({ _id: 'trip', _rev: `1-${hash.repeat(32)}`, text, files });
  }
  await database.putRevisions(versions);
  return versions;
}

async function keepVersion(app, kept, deleted) {
  await app.openNote(deleted);
  await app.deleteNote();
  await app.see('#list', new RegExp(`^${kept}$`));
}

/** Types one character for each save, without waiting for the editor's timer. */
async function typePastRevsLimit(app) {
  const count = REVS_LIMIT + 5;
  for (let index = 0; index < count; index++) {
    await app.appendWithoutSaving('!');
    await app.page.evaluate('saveNow()');
    await app.page.waitForFunction(`!Object.keys(localStorage).join().includes('draft')`, {
      polling: 10,
    });
  }
  return '!'.repeat(count);
}

/** Returns two devices with the note "Diary" open. The second one is offline. */
async function startWithOneAway({ database, startDevice }) {
  await database.request('PUT', '/_revs_limit', REVS_LIMIT);
  await database.put({ _id: 'diary', text: 'Diary' });
  const [home, away] = [await startDevice(), await startDevice()];
  for (const { app } of [home, away]) await app.openNote('Diary');
  away.proxy.goOffline();
  return [home, away];
}

const waitForTexts = (t, { getServerTexts }, texts) =>
  waitFor(t, async () => isDeepStrictEqual(await getServerTexts(), texts));

await testScenarios('two devices', {
  async 'opposite resolutions of a conflict keep both versions, and their files'(t, fixture) {
    const versions = await createConflict(fixture);
    const [home, away] = [await fixture.startDevice(), await fixture.startDevice()];
    away.proxy.goOffline();
    await keepVersion(home.app, 'Rome', 'Oslo');
    await keepVersion(away.app, 'Oslo', 'Rome');
    await waitForTexts(t, fixture, ['Rome']);
    away.proxy.goOnline();

    for (const { app } of [home, away]) {
      await app.see('#list', /^(Conflict: (Rome|Oslo)\s*){2}$/);
      await app.see('#status', /^Up to date$/);
    }
    assert.deepEqual(await fixture.getServerTexts(), ['Oslo', 'Rome']);
    for (const note of versions) {
      assert.deepEqual(await fixture.getServerFiles(note), [btoa(note.text)]);
    }
  },

  async 'equal resolutions of a conflict leave one version'(t, fixture) {
    await createConflict(fixture);
    const [home, away] = [await fixture.startDevice(), await fixture.startDevice()];
    away.proxy.goOffline();
    for (const { app } of [home, away]) await keepVersion(app, 'Rome', 'Oslo');
    await away.app.see('#status', /not uploaded/);
    await waitForTexts(t, fixture, ['Rome']);
    away.proxy.goOnline();

    await away.app.see('#status', /^Up to date$/);
    assert.deepEqual(await fixture.getServerTexts(), ['Rome']);
    await away.app.see('#attachments', /^Rome\.txt\s+Oslo\.txt$/);
  },

  async 'more saves than revs_limit cause no conflict'(t, fixture) {
    const [home, away] = await startWithOneAway(fixture);
    const text = `Diary${await typePastRevsLimit(home.app)}`;
    await waitForTexts(t, fixture, [text]);
    const getLabels = await away.app.record('#list');
    away.proxy.goOnline();

    await away.app.see('#text', new RegExp(`^${text}$`));
    await away.app.see('#status', /^Up to date$/);
    assert.doesNotMatch((await getLabels()).join(), /Conflict/);
    await waitForTexts(t, fixture, [text]);
  },

  async 'a note that is deleted after that many saves stays deleted'(t, fixture) {
    const [home, away] = await startWithOneAway(fixture);
    await typePastRevsLimit(home.app);
    await home.app.deleteNote();
    await waitForTexts(t, fixture, []);
    away.proxy.goOnline();

    await away.app.see('#list', /^$/);
    await away.app.see('#status', /^Up to date$/);
    await waitForTexts(t, fixture, []);
  },

  async 'an edit that was made meanwhile is still a conflict'(t, fixture) {
    const [home, away] = await startWithOneAway(fixture);
    await away.app.append(' away');
    const text = `Diary${await typePastRevsLimit(home.app)}`;
    await waitForTexts(t, fixture, [text]);
    away.proxy.goOnline();

    for (const { app } of [home, away]) await app.see('#conflict');
    await waitForTexts(t, fixture, ['Diary away', text]);
  },

  async 'a note with a file closes when another device deletes it'(_t, fixture) {
    const [home, other] = [await fixture.startDevice(), await fixture.startDevice()];
    await home.app.createNote('Receipt');
    await home.app.attach('receipt.txt', 'paid');
    await other.app.openNote('Receipt');
    await other.app.see('#attachments a', /^receipt\.txt$/);
    const getErrors = await other.app.record('#error');
    await home.app.deleteNote();

    await other.app.page.waitForSelector('#editor', { hidden: true });
    await other.app.see('#list', /^$/);
    assert.deepEqual(await getErrors(), []);
  },
});
