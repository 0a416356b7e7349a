// Tests a gateway that starts to refuse every request, as it does once a token has expired.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, createPouchVariants } from '../../support/pouchdb.mjs';
import { recordEvents } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = createPouchVariants();

/** One for each class of errors, and those that are special for single documents. */
const STATUSES = [400, 401, 403, 404, 408, 413, 422, 429];
const MAX_REFUSED_REQUESTS = 50;

function makePhotos(count, bytes) {
  const data = Buffer.alloc(bytes, 1).toString('base64');
  return makeDocs(count).map((doc) => ({
    ...doc,
    _attachments: { photo: { content_type: 'image/png', data } },
  }));
}

/** The refusals start with a request whose URL matches `path`, after `after` such requests. */
const PHASES = {
  'the diff': {
    way: 'to',
    docs: () => makeDocs(300),
    path: /_revs_diff/,
    after: 1,
    batch_size: 100,
  },
  'an upload of notes': {
    way: 'to',
    docs: () => makeDocs(300),
    path: /_bulk_docs/,
    after: 1,
    batch_size: 100,
  },
  'an upload of photos': {
    way: 'to',
    docs: () => makePhotos(6, 270_000),
    path: /_bulk_docs/,
    after: 1,
  },
  'an upload with stubs': {
    way: 'to',
    docs: () => makePhotos(12, 70_000),
    path: /_bulk_docs/,
    after: 0,
    isEdit: true,
  },
  'the feed': { way: 'from', docs: () => makeDocs(1300), path: /_changes/, after: 1 },
  'a download': { way: 'from', docs: () => makeDocs(1000), path: /_bulk_get/, after: 1 },
  'the attachments': {
    way: 'from',
    docs: () => makePhotos(100, 100),
    path: /attachments=true/,
    after: 0,
  },
};

function forbidInfo(couch) {
  couch.faults.add({ when: { path: /^\/db\/$/ }, times: Infinity, action: faults.html(403) });
}

async function checkRefusal(t, scenario) {
  const { way, docs, path, after, batch_size, isEdit, status, skip_setup } = scenario;
  const { couch, url } = await setupServer(t, {
    docs: way === 'from' ? docs() : [{ _id: 'other' }],
  });
  const db = createLocalDb(t, withWasm);
  if (way === 'to') await db.bulkDocs(docs());
  if (isEdit) {
    await db.replicate.to(url);
    const { rows } = await db.allDocs({ include_docs: true });
    await db.bulkDocs(rows.map(({ doc }) => doc));
  }
  let matchCount = 0;
  const refusal = couch.faults.add({
    when(request) {
      if (path.test(request.url)) matchCount += 1;
      return matchCount > after;
    },
    times: Infinity,
    action: faults.status(status, { error: 'expired', reason: 'The token has expired' }),
  });
  if (skip_setup) forbidInfo(couch);

  const replication = db.replicate[way](new withWasm(url, { skip_setup }), { batch_size });
  const { error } = await recordEvents(replication).ended;

  assert.equal(error?.status, status);
  assert.match(error.message, /The token has expired/);
  assert.doesNotMatch(error.message, /note-/, 'no document should be blamed');
  assert.ok(refusal.hits < MAX_REFUSED_REQUESTS, `${refusal.hits} requests were refused`);
}

describe('the planned route', { timeout: 240_000 }, () => {
  for (const [name, phase] of Object.entries(PHASES)) {
    for (const status of STATUSES) {
      test(`reports a ${status} that starts with ${name}`, (t) =>
        checkRefusal(t, { ...phase, status }));
    }
    test(`reports a 400 that starts with ${name} if GET /db is always forbidden`, (t) =>
      checkRefusal(t, { ...phase, status: 400, skip_setup: true }));
  }
});

for (const status of [400, 403, 413]) {
  for (const checkpoint of [undefined, false]) {
    test(`isolates a ${status} for one document if GET /db is always forbidden, with checkpoint: ${checkpoint}`, async (t) => {
      const { couch, database, url } = await setupServer(t);
      forbidInfo(couch);
      couch.faults.add({
        when: faults.requestContains('note-00030'),
        times: Infinity,
        action: faults.html(status),
      });
      const db = createLocalDb(t, withWasm);
      await db.bulkDocs(makeDocs(50));

      const push = db.replicate.to(new withWasm(url, { skip_setup: true }), { checkpoint });

      await assert.rejects(push, { status, id: 'note-00030', message: /note-00030/ });
      assert.equal(database.docs.size, 30);
    });
  }
}
