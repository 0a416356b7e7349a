// Tests how a pull is compared with a database in IndexedDB that already has documents.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../support/fixtures.mjs';
import { assertSameDatabase } from '../support/snapshot.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { openTab } from './support/harness.mjs';

const FIRST = [makeRev(1, 'a')];
const EDITED = [makeRev(2, 'b'), ...FIRST];
const EDITED_ELSEWHERE = [makeRev(2, 'c'), ...FIRST];
const DELETED = { _deleted: true };

/** The leaves of a document on the device and on the server, as histories and further fields. */
const CASES = {
  unchanged: { local: [[FIRST]], server: [[FIRST]] },
  deletedOnBoth: { local: [[EDITED, DELETED]], server: [[EDITED, DELETED]] },
  editedOnServer: { local: [[FIRST]], server: [[EDITED]] },
  deletedOnServer: { local: [[FIRST]], server: [[EDITED, DELETED]] },
  editedLocally: { local: [[EDITED]], server: [[FIRST]] },
  deletedLocally: { local: [[EDITED, DELETED]], server: [[FIRST]] },
  newLoser: { local: [[EDITED_ELSEWHERE]], server: [[EDITED_ELSEWHERE], [EDITED]] },
  knownLoser: { local: [[EDITED_ELSEWHERE], [EDITED]], server: [[EDITED]] },
};

/** With these, the device does not look new. */
const OWN_DOCS = makeDocs(30, 1_000).map(({ _id }) => makeReplicatedDoc(_id, FIRST));

const DEVICES = { new: docsOn('local'), used: [...docsOn('local'), ...OWN_DOCS] };

/** The winner on the device is the server's only leaf. */
const SETTLED_IDS = ['unchanged', 'deletedOnBoth'];

const NEW_DOC_COUNT = 250;

function docsOn(side) {
  return Object.entries(CASES).flatMap(([id, sides]) =>
    sides[side].map(([history, fields]) => makeReplicatedDoc(id, history, fields)),
  );
}

async function setup(t, browser) {
  const { database, url } = await setupServer(t, { docs: NEW_DOC_COUNT });
  database.bulkDocs(docsOn('server'), { new_edits: false });
  return { url, tab: await openTab(t, browser) };
}

inEachBrowser((browser) => {
  for (const adapter of browser.adapters) {
    const label = `${browser.name}, ${adapter}`;

    for (const [device, docs] of Object.entries(DEVICES))
      test(`${label}: a ${device} device pulls what the built-in replicator does`, async (t) => {
        const { url, tab } = await setup(t, browser);
        const pull = (dbName) => tab.openAndReplicate(dbName, adapter, docs, 'pull', url);

        const builtin = await pull('builtin');
        const plugin = await pull('plugin');

        assert.deepEqual(plugin.docs.sort(), builtin.docs.sort());
        assertSameDatabase(await tab.snapshot('builtin'), await tab.snapshot('plugin'));
      });

    test(`${label}: only documents that may differ get a transaction of their own`, async (t) => {
      const { url, tab } = await setup(t, browser);
      await tab.call('open', 'plugin', adapter, DEVICES.used);

      const calls = await tab.call('pullAndRecordCalls', 'plugin', url, ['allDocs']);

      const unsettledIds = Object.keys(CASES).filter((id) => !SETTLED_IDS.includes(id));
      assert.deepEqual(new Set(calls._getRevisionTree), new Set(unsettledIds));
      assert.deepEqual(calls.allDocs, []);
    });

    test(`${label}: the app's revsDiff gets every document, in PouchDB's batches`, async (t) => {
      const { url, tab } = await setup(t, browser);
      await tab.call('open', 'plugin', adapter, DEVICES.new);

      const calls = await tab.call('pullAndRecordCalls', 'plugin', url, ['revsDiff']);

      const batches = calls.revsDiff.map(Object.keys);
      assert.equal(new Set(batches.flat()).size, NEW_DOC_COUNT + Object.keys(CASES).length);
      assert.ok(batches.every((ids) => ids.length <= 100));
    });
  }
});
