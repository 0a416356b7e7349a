// A live replication passes on conflicts no faster than PouchDB's. Otherwise, two devices that
// resolve conflicts automatically keep resolving each other's merges.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeReplicatedDoc } from '../../support/fixtures.mjs';
import { testParity } from '../../support/parity.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const CHECKPOINT_DELAY_MS = 4_000;

for (const direction of ['push', 'pull']) {
  testParity(
    `a live ${direction} waits for the checkpoint of a conflict`,
    async ({ PouchDB, couch, db, url }) => {
      const remote = new PouchDB(url);
      const [source, target] = direction === 'push' ? [db, remote] : [remote, db];
      const replication = source.replicate.to(target, { live: true });
      await waitForEvent(replication, 'paused');
      await sleep(CHECKPOINT_DELAY_MS);
      couch.faults.add({
        when: { method: 'PUT', path: /_local/ },
        action: faults.delay(CHECKPOINT_DELAY_MS),
      });

      const leaves = ['1-a', '1-b'].map((rev) => makeReplicatedDoc('note', [rev]));
      await source.bulkDocs(leaves, { new_edits: false });
      await sleep(CHECKPOINT_DELAY_MS / 4);
      await source.put({ _id: 'note', _rev: '1-b', text: 'merged' });
      await sleep(CHECKPOINT_DELAY_MS / 4);
      const during = await target.get('note');
      await sleep(CHECKPOINT_DELAY_MS);
      const after = await target.get('note');
      replication.cancel();
      await replication;

      return { revDuring: during._rev, textAfter: after.text };
    },
    { check: (seen) => assert.deepEqual(seen, { revDuring: '1-b', textAfter: 'merged' }) },
  );
}
