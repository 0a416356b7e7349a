// A captive portal returns the same page for every download. That must not be mistaken for an
// attachment that the app's `fetch` has decrypted.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const ROUTES = { planned: withWasm, plain: withoutWasm };
const ATTACHMENT_PATH = /\/note\/file/;
const CONTENT = 'The content of the attachment';

/** Puts a document with one attachment on a server, and opens that with a custom `fetch`. */
async function setup(t, PouchDB, contentType, fetch = (url, init) => PouchDB.fetch(url, init)) {
  const file = { content_type: contentType, data: btoa(CONTENT) };
  const { couch, url } = await setupServer(t, { docs: [{ _id: 'note', _attachments: { file } }] });
  return { couch, remote: new PouchDB(url, { fetch }), db: createLocalDb(t, PouchDB) };
}

async function readStored(db) {
  return String(await db.getAttachment('note', 'file'));
}

for (const [route, PouchDB] of Object.entries(ROUTES)) {
  for (const contentType of ['image/jpeg', 'text/html']) {
    test(`the ${route} route does not store the page of a portal as ${contentType}`, async (t) => {
      const { couch, remote, db } = await setup(t, PouchDB, contentType);
      let isCaptive = false;
      couch.faults.add({
        when: ({ path }) => (isCaptive ||= ATTACHMENT_PATH.test(path)),
        times: Infinity,
        action: faults.html(200),
      });

      await assert.rejects(db.replicate.from(remote).then());
      couch.faults.clear();
      await db.replicate.from(remote);

      assert.equal(await readStored(db), CONTENT);
    });
  }
}

test('retries an attachment after the same page twice', async (t) => {
  const { couch, remote, db } = await setup(t, withWasm, 'image/jpeg');
  couch.faults.add({ when: { path: ATTACHMENT_PATH }, times: 2, action: faults.html(200) });

  await db.replicate.from(remote);

  assert.equal(await readStored(db), CONTENT);
});

for (const [route, PouchDB] of Object.entries(ROUTES)) {
  for (const contentType of ['text/html', 'text/plain']) {
    test(`the ${route} route stores decrypted ${contentType} that is labelled as HTML`, async (t) => {
      const { remote, db } = await setup(t, PouchDB, contentType, async (url, init) => {
        const response = await PouchDB.fetch(url, init);
        if (!ATTACHMENT_PATH.test(url)) return response;
        const html = `<p>${await response.text()}</p>`;
        // In Node, PouchDB itself can only store the body of a response from node-fetch.
        const ResponseClass = route === 'plain' ? response.constructor : Response;
        return new ResponseClass(html, { headers: { 'content-type': 'text/html' } });
      });

      await db.replicate.from(remote);

      assert.equal(await readStored(db), `<p>${CONTENT}</p>`);
    });
  }
}
