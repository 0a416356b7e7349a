// The logout of examples/electron-notes, and the ways out if it cannot finish.

import assert from 'node:assert/strict';
import { waitFor } from '../support/record-events.mjs';
import { testScenarios } from './support/electron-notes-fixture.mjs';

/** Returns an app whose logout has stopped at a note that the server has purged. */
async function logOutAfterPurge({ database, startDevice, getServerTexts }) {
  await database.bulkDocs(['Erased', 'Kept'].map((_id) => ({ _id, text: _id })));
  const { app } = await startDevice();
  await database.purge(['Erased']);
  await app.click('#logout');
  await app.see('#logout-notes', /^“Erased”: may have been erased on the server$/);
  assert.deepEqual(await getServerTexts(), ['Kept']);
  return app;
}

async function assertLoggedOut(app, databaseCount) {
  await app.see('#login');
  assert.equal(await app.countDatabases(), databaseCount);
  assert.doesNotMatch(await app.page.content(), /“/, 'no title is left in the page');
}

await testScenarios('the logout', {
  async 'it shows its progress'(_t, { database, startDevice }) {
    await database.bulkDocs(Array.from({ length: 50 }, (_, index) => ({ text: `Note ${index}` })));
    const { app } = await startDevice();
    const getProgress = await app.record('#logout-progress');
    await app.click('#logout');
    await assertLoggedOut(app, 0);
    assert.match((await getProgress()).join('\n'), /^Checked 50\b/m);
  },

  async 'it ends if the server never responds, and the notes can be kept'(_t, { startDevice }) {
    const { app, proxy } = await startDevice();
    proxy.hold(/./);
    await app.click('#logout');
    await app.see('#logout-problem', /cannot be reached/);
    await app.click('#keep-notes');
    await assertLoggedOut(app, 1);
  },

  async 'it reports a server that stops responding, and can be cancelled'(t, fixture) {
    const { app, proxy } = await fixture.startDevice();
    const release = proxy.hold(/^(?!.*_all_docs)/);
    await app.click('#logout');
    await app.see('#logout-problem', /does not respond/);
    await app.click('#stay');
    release();
    await app.createNote('Still here');
    await waitFor(t, () => fixture.isOnServer('Still here'));
    await app.see('#status', /^Up to date$/);
  },

  async 'it names all denied notes, which the user can discard'(_t, fixture) {
    await fixture.database.rejectWrites(`doc.text !== undefined`);
    const { app } = await fixture.startDevice();
    for (const text of ['One', 'Two']) await app.createNote(text);
    await app.click('#logout');
    await app.see('#logout-notes', /^(“(One|Two)”: [^\n]+\s*){2}$/);
    await app.click('#discard-notes');
    await assertLoggedOut(app, 0);
  },

  async 'it does not bring back a purged note'(_t, fixture) {
    const app = await logOutAfterPurge(fixture);
    await app.click('#discard-notes');
    await assertLoggedOut(app, 0);
    assert.deepEqual(await fixture.getServerTexts(), ['Kept']);
  },

  async 'it uploads a purged note if the user asks for that'(_t, fixture) {
    const app = await logOutAfterPurge(fixture);
    await app.click('#restore-notes');
    await assertLoggedOut(app, 0);
    assert.deepEqual(await fixture.getServerTexts(), ['Erased', 'Kept']);
  },
});
