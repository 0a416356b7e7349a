// Tests attachments of conflicting leaves, whose data PouchDB's IndexedDB adapters can delete in a
// compaction. The plugin must not cause such a loss, and must recover from one.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_CORS } from '../../tools/servers/fake-couchdb/cors.mjs';
import { makeReplicatedDoc, makeRev, setupServer } from '../support/fixtures.mjs';
import { inEachBrowser, requiresIdb } from './support/browsers.mjs';
import { openTab, SITE_OPTIONS_BY_MODE } from './support/harness.mjs';

const OLD_PHOTO = 'the old photo';

const ROOT = [makeRev(1, 'root')];
const WINNER = [`2-${'f'.repeat(32)}`, ...ROOT];
const LOSER = [`2-${'a'.repeat(32)}`, ...ROOT];

/**
 * @param {string[]} history
 * @param {string} photo
 */
function makeNote(history, photo) {
  const revpos = photo === OLD_PHOTO ? 1 : 2;
  const _attachments = { photo: { content_type: 'image/jpeg', data: btoa(photo), revpos } };
  return makeReplicatedDoc('note', history, { _attachments });
}

const ORIGINAL = makeNote(ROOT, OLD_PHOTO);
const WITH_NEW_PHOTO = makeNote(WINNER, 'the new photo');
const WITH_OLD_PHOTO = makeNote(LOSER, OLD_PHOTO);
const WINNER_DELETED = makeReplicatedDoc('note', [makeRev(3, 'x'), ...WINNER], { _deleted: true });

/**
 * Starts a server, and opens a local database. Both have the original note.
 *
 * @param {import('node:test').TestContext} t
 * @param {import('./support/browsers.mjs').BrowserSpec} browser
 * @param {string} mode
 * @param {{ adapter: string, auto_compaction?: boolean }} options
 */
async function setup(t, browser, mode, options) {
  const { database, url } = await setupServer(t, { cors: DEFAULT_CORS });
  const tab = await openTab(t, browser, SITE_OPTIONS_BY_MODE[mode]);
  await tab.page.evaluate((dbOptions) => {
    Object.assign(globalThis, { db: new globalThis.PouchDB('notes', dbOptions) });
  }, options);
  const device = {
    database,
    /** @param {'from' | 'to'} direction */
    replicate: (direction) =>
      tab.page.evaluate(
        (method, remote) =>
          Reflect.get(globalThis, 'db')
            .replicate[method](remote)
            .then(
              ({ status }) => status,
              ({ code }) => code,
            ),
        direction,
        url,
      ),
    /** @param {object[]} docs */
    pull(...docs) {
      database.bulkDocs(docs, { new_edits: false });
      return device.replicate('from');
    },
    /** @param {object[]} docs */
    store: (...docs) =>
      tab.page.evaluate(async (revisions) => {
        await Reflect.get(globalThis, 'db').bulkDocs(revisions, { new_edits: false });
      }, docs),
    compact: () => tab.page.evaluate(() => Reflect.get(globalThis, 'db').compact()),
    /** Makes the adapter lose the old photo, which the losing leaf refers to. */
    async losePhoto() {
      await device.store(WITH_NEW_PHOTO);
      const stub = await tab.page.evaluate(async (rev) => {
        const doc = await Reflect.get(globalThis, 'db').get('note', { rev });
        return doc._attachments.photo;
      }, ROOT[0]);
      await device.store({ ...WITH_OLD_PHOTO, _attachments: { photo: stub } });
      await device.compact();
    },
    /** Returns `'unreadable'` if the adapter throws in an event handler. */
    readPhoto: () =>
      tab.page.evaluate(
        () =>
          new Promise((resolve) => {
            globalThis.addEventListener('error', () => resolve('unreadable'));
            Reflect.get(globalThis, 'db')
              .getAttachment('note', 'photo')
              .then((blob) => resolve(blob.text()));
          }),
      ),
  };
  await device.pull(ORIGINAL);
  return device;
}

inEachBrowser((browser) => {
  for (const mode of Object.keys(SITE_OPTIONS_BY_MODE)) {
    const label = `${browser.name}, ${mode}`;

    for (const adapter of ['idb', 'indexeddb']) {
      for (const auto_compaction of [false, true]) {
        const compaction = auto_compaction ? 'auto_compaction' : 'compact()';
        const testOptions = adapter === 'idb' ? requiresIdb(browser) : {};
        test(
          `${label}, ${adapter}: a losing leaf keeps its attachment after ${compaction}`,
          testOptions,
          async (t) => {
            const device = await setup(t, browser, mode, { adapter, auto_compaction });
            await device.pull(WITH_NEW_PHOTO, WITH_OLD_PHOTO);
            await device.compact();

            // The conflict is resolved offline, so that no download can replace lost data.
            await device.store(WINNER_DELETED);

            assert.equal(await device.readPhoto(), OLD_PHOTO);
          },
        );
      }
    }

    test(`${label}: a pull restores the lost attachment of a leaf that becomes the winner`, async (t) => {
      const device = await setup(t, browser, mode, { adapter: 'indexeddb' });
      await device.losePhoto();

      assert.equal(await device.pull(WITH_NEW_PHOTO, WITH_OLD_PHOTO, WINNER_DELETED), 'complete');

      await device.compact();
      assert.equal(await device.readPhoto(), OLD_PHOTO);
    });

    test(
      `${label}: a pull downloads an unchanged attachment whose local data is lost`,
      requiresIdb(browser),
      async (t) => {
        const device = await setup(t, browser, mode, { adapter: 'idb', auto_compaction: true });
        // In one write, the compaction for the first revision deletes the data of the second.
        await device.store(WITH_NEW_PHOTO, WITH_OLD_PHOTO, WINNER_DELETED);
        assert.equal(await device.readPhoto(), 'unreadable');

        const edited = makeNote([makeRev(3, 'edit'), ...LOSER], OLD_PHOTO);
        assert.equal(await device.pull(edited), 'complete');

        assert.equal(await device.readPhoto(), OLD_PHOTO);
      },
    );
  }

  test(`${browser.name}: a push reports a lost attachment, after the documents before it`, async (t) => {
    const device = await setup(t, browser, 'withWasm', { adapter: 'indexeddb' });
    await device.store(makeReplicatedDoc('earlier', ROOT));
    await device.losePhoto();
    await device.store(makeReplicatedDoc('later', ROOT));

    assert.equal(await device.replicate('to'), 'fast_sync_attachment');

    assert.equal(device.database.get('earlier')._rev, ROOT[0]);
    assert.equal(device.database.docs.has('later'), false);
  });

  test(`${browser.name}: a push uploads the attachment of a leaf that has never won`, async (t) => {
    const device = await setup(t, browser, 'withWasm', { adapter: 'indexeddb' });
    await device.store(WITH_NEW_PHOTO, makeNote(LOSER, 'a third photo'));

    assert.equal(await device.replicate('to'), 'complete');

    device.database.bulkDocs([WINNER_DELETED], { new_edits: false });
    assert.equal(device.database.get('note')._attachments.photo.length, 'a third photo'.length);
  });
});
