// The ids of remote databases that a device remembers.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { remember, remembered } from '../../../js/database/server-cache.js';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';

test('by URL, whoever is logged in, also after a restart', async (t) => {
  const { withWasm } = getPouchVariants(9);
  const db = createLocalDb(t, withWasm);
  assert.equal((await remembered(db, 'https://couch.example.com/notes')).id, undefined);
  await remember(db, 'https://ann:secret@couch.example.com/notes', 'uuid-notes');
  await remember(db, 'https://couch.example.com/constructor', 'uuid-constructor');
  const again = new withWasm(db.name, { adapter: 'memory' });
  assert.equal(
    (await remembered(again, 'https://bob:other@couch.example.com/notes/')).id,
    'uuid-notes',
  );
  assert.equal(
    (await remembered(again, 'https://couch.example.com/constructor')).id,
    'uuid-constructor',
  );
  assert.equal((await remembered(again, 'https://couch.example.com/note')).id, undefined);
  assert.ok(!JSON.stringify(await db.get('_local/fast-sync-servers')).includes('secret'));
});

test('several at once, and a server that was installed anew', async (t) => {
  const db = createLocalDb(t, getPouchVariants(9).withWasm);
  await Promise.all(
    ['a', 'b', 'c'].map((name) => remember(db, `http://host/${name}`, `old-${name}`)),
  );
  assert.equal(await remember(db, 'http://host/b', 'new-b'), 'new-b');
  assert.equal(
    await remember(db, 'http://host/b', 'http://host/b/'),
    'new-b',
    'the server did not answer',
  );
  assert.deepEqual(
    await Promise.all(['a', 'b', 'c'].map((name) => remembered(db, `http://host/${name}`))).then(
      (all) => all.map(({ id }) => id),
    ),
    ['old-a', 'new-b', 'old-c'],
  );
});
