// Tests the cache in which a local database stores the IDs of the remote databases it has reached.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LocalDatabase } from '../../../../js/databases/local/local-database.ts';
import { cacheServer, loadCachedServer } from '../../../../js/databases/local/known-servers.ts';
import { Log } from '../../../../js/core/log.ts';
import { createLocalDb, loadFreshPouchDB } from '../../../support/pouchdb.mjs';

/** @import { PouchInstance } from '../../../../js/pouchdb-internals/members.ts' */

const PouchDB = loadFreshPouchDB();

/**
 * Caches the ID of a remote database, and returns the ID that the cache now holds.
 *
 * @param {PouchInstance} db
 * @param {string} url
 * @param {string} id
 */
function saveId(db, url, id) {
  return cacheServer(new LocalDatabase(db, new Log()), url, {
    id,
    isCouch: true,
    usesPassword: false,
  });
}

/**
 * @param {PouchInstance} db
 * @param {string} url
 */
async function loadId(db, url) {
  const server = await loadCachedServer(new LocalDatabase(db, new Log()), url);
  return server?.id;
}

test('finds an ID by its URL with any credentials, also from a new instance', async (t) => {
  const db = createLocalDb(t, PouchDB);
  assert.equal(await loadId(db, 'https://couch.example.com/notes'), undefined);

  await saveId(db, 'https://ann:secret@couch.example.com/notes', 'uuid-notes');
  await saveId(db, 'https://couch.example.com/constructor', 'uuid-constructor');

  const reopenedDb = new PouchDB(db.name, { adapter: 'memory' });
  assert.equal(
    await loadId(reopenedDb, 'https://bob:other@couch.example.com/notes/'),
    'uuid-notes',
  );
  assert.equal(
    await loadId(reopenedDb, 'https://couch.example.com/constructor'),
    'uuid-constructor',
  );
  assert.equal(await loadId(reopenedDb, 'https://couch.example.com/note'), undefined);
  assert.doesNotMatch(JSON.stringify(await db.get('_local/fast-sync-servers')), /secret/);
});

test('stores IDs concurrently, and replaces the ID of a reinstalled server', async (t) => {
  const db = createLocalDb(t, PouchDB);
  const names = ['a', 'b', 'c'];
  await Promise.all(names.map((name) => saveId(db, `http://host/${name}`, `old-${name}`)));

  assert.equal(await saveId(db, 'http://host/b', 'new-b'), 'new-b');
  // If `GET /` fails, PouchDB uses the URL as the ID. That must not replace the real ID.
  assert.equal(await saveId(db, 'http://host/b', 'http://host/b/'), 'new-b');

  const ids = await Promise.all(names.map((name) => loadId(db, `http://host/${name}`)));
  assert.deepEqual(ids, ['old-a', 'new-b', 'old-c']);
});
