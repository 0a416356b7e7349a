// Tests a server whose database was deleted and recreated. A replication notices that if it has left a
// checkpoint there. Whichever comes next, a regular sync then uploads everything again.

import { test } from 'node:test';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { assertPending } from '../../support/extensions.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const DOCS = makeDocs(5);
const IDS = DOCS.map(({ _id }) => _id);

/** The ways in which both databases got the documents. */
const HISTORIES = {
  async 'two syncs'(db, url) {
    await db.bulkDocs(DOCS);
    await db.sync(url);
    await db.sync(url);
  },
  async 'a push'(db, url) {
    await db.bulkDocs(DOCS);
    await db.replicate.to(url);
  },
  async 'a pull'(db, url, database) {
    database.bulkDocs(DOCS);
    await db.replicate.from(url);
  },
};

const NEXT_REPLICATIONS = {
  'a pull': (db, url) => db.replicate.from(url),
  'a pull without checkpoints': (db, url) => db.replicate.from(url, { checkpoint: false }),
  'a pull with a local checkpoint': (db, url) => db.replicate.from(url, { checkpoint: 'target' }),
  'a pull with `since`': (db, url) => db.replicate.from(url, { since: 'now' }),
  'a push of other documents': (db, url) => db.replicate.to(url, { doc_ids: ['other'] }),
};

/** The replications that find a local checkpoint, but not its counterpart on the server. */
const REVEALING = {
  'two syncs': ['a pull', 'a pull with `since`'],
  'a push': [],
  'a pull': ['a pull', 'a pull with `since`'],
};

/** @param {import('../../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} couch */
function deleteServerDatabase(couch) {
  couch.db('db').destroy();
  couch.databases.delete('db');
}

for (const [history, prepare] of Object.entries(HISTORIES)) {
  for (const [next, replicate] of Object.entries(NEXT_REPLICATIONS)) {
    for (const creator of ['it', 'another client']) {
      test(`after ${history} and ${next}, a sync refills a database that ${creator} has recreated`, async (t) => {
        const { couch, database, url } = await setupServer(t);
        const db = createLocalDb(t, withWasm);
        await prepare(db, url, database);
        await assertPending(db, url, []);
        deleteServerDatabase(couch);
        if (creator === 'another client') await new withWasm(url).info();

        await replicate(db, url);

        if (REVEALING[history].includes(next)) await assertPending(db, url, IDS);
        couch.db('db').bulkDocs([{ _id: 'later' }]);
        await db.sync(url);
        assertSameDatabase(takeServerSnapshot(couch.db('db')), await takeSnapshot(db));
        await assertPending(db, url, []);
      });
    }
  }
}
