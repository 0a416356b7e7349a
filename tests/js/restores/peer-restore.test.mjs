// express-pouchdb is restored from a backup. Its process ends if it is asked with `latest=true` for
// a revision that a document lacks. Here it runs in the test's process, so the test would fail.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { setupPouchDBServer } from '../../support/pouchdb-server.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);

/** Longer than the backoff after one failure. */
const SETTLE_MS = 10_000;

const TIMEOUT = { timeout: 60_000 };

const NOTE = { _id: 'note', _rev: '1-a', text: 'draft' };

async function editNote(db) {
  await db.put({ ...(await db.get('note')), text: 'edited' });
}

/** Starts a server with one note. `restore()` undoes all later writes, including checkpoints. */
async function setupPeer(t) {
  const peer = await setupPouchDBServer(t);
  await peer.database.bulkDocs([NOTE], { new_edits: false });
  async function restore() {
    await peer.recreate();
    await peer.database.bulkDocs([NOTE], { new_edits: false });
  }
  return { peer, restore };
}

for (const [route, PouchDB] of Object.entries({ planned: withWasm, plain: withoutWasm })) {
  describe(`on the ${route} route, express-pouchdb survives a restore`, () => {
    for (const live of [false, true]) {
      test(
        `and gets the lost edit from a ${live ? 'live' : 'one-shot'} sync`,
        TIMEOUT,
        async (t) => {
          const { peer, restore } = await setupPeer(t);
          const db = createLocalDb(t, PouchDB);
          await db.sync(peer.url);
          await editNote(db);
          await db.sync(peer.url);
          await restore();

          const sync = db.sync(peer.url, { live });
          await sleep(SETTLE_MS);
          sync.cancel();

          assert.equal((await peer.database.get('note')).text, 'edited');
        },
      );
    }
  });
}

// On the plain route, PouchDB itself repeats a failed `_bulk_get` with `open_revs`.
test('express-pouchdb survives a restore between a download and its retry', TIMEOUT, async (t) => {
  const { peer, restore } = await setupPeer(t);
  await editNote(peer.database);
  let isRestored = false;
  const remote = new withWasm(peer.url, {
    async fetch(url, init) {
      if (isRestored || !String(url).includes('_bulk_get')) return withWasm.fetch(url, init);
      isRestored = true;
      await restore();
      return Response.json({ error: 'bad_gateway' }, { status: 502 });
    },
  });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(remote, { retry: true });

  assert.equal((await db.get('note')).text, 'draft');
});
