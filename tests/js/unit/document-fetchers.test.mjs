// Documents of a source, as the pipeline wants and takes them, in all kinds of weather. Each scene
// is played with every implementation of the contract (js/fetcher/wasm-fetcher.js). Whole replications
// are compared in twins.test.mjs.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { open } from '../../../js/database/database.js';
import { Documents } from '../../../js/fetcher/document-fetcher.js';
import { EngineDocuments, ready } from '../../../js/fetcher/wasm-fetcher.js';
import { MethodsDocuments, readsOf } from '../../../js/fetcher/pouch-fetcher.js';
import { Stats } from '../../../js/stats.js';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { loadFreshPouchDB, createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

await ready();

/** The engine as the pipeline uses it, behind the interface of the other implementation. @param {any} place */
function engineWithFallback(place) {
  const documents = new Documents(place, readsOf(place.source));
  /** @type {Promise<any>} */
  let asked;
  return {
    source: place.source,
    want: (/** @type {any[]} */ entries) => {
      asked = documents.want(entries);
    },
    async take(/** @type {number} */ count, /** @type {boolean} */ all) {
      const { from } = await asked;
      assert.ok(from instanceof EngineDocuments);
      return documents.take({ from, left: count }, all);
    },
    stop: () => documents.stop(),
  };
}

/** @type {[string, (place: any) => any][]} */
const implementations = [
  ['the engine', engineWithFallback],
  ['the methods', (place) => new MethodsDocuments(place, readsOf(place.source))],
];

const limit = { timeout: 60_000 };
const PouchDB = loadFreshPouchDB();

/** @param {import('node:test').TestContext} t @param {(place: any) => any} make @param {any} [options] */
async function stage(t, make, { chosen = {}, url: own, ...options } = {}) {
  const { couch, database, url } = await setupServer(t, options);
  const db = createLocalDb(t, PouchDB);
  const stats = new Stats();
  const count = (/** @type {string} */ what, /** @type {number} */ bytes) =>
    stats.count(what, bytes);
  const remote = new PouchDB(own?.(couch) ?? url);
  const source = /** @type {any} */ (await open(remote, PouchDB, count, chosen.stallTimeout));
  const target = await open(db, PouchDB, count);
  const begin = () => make({ source, target, chosen, stats });
  const documents = begin();
  t.after(() => {
    documents.stop();
    source.close();
  });
  return { couch, database, db, stats, documents, begin };
}

/** @param {any} database */
const leaves = (database) =>
  [...database.docs.keys()].flatMap((id) =>
    database.leaves(id).map((/** @type {any} */ leaf) => ({ id, rev: leaf.rev })),
  );

/**
 * Everything that is wanted, until it was taken.
 * @param {any} documents @param {any[]} entries @param {{ count?: number, all?: boolean }} [how]
 */
async function collect(documents, entries, { count = 1000, all = false } = {}) {
  documents.want(entries);
  const found = {
    docs: /** @type {any[]} */ ([]),
    gone: /** @type {any[]} */ ([]),
    failed: /** @type {any[]} */ ([]),
    counts: /** @type {number[]} */ ([]),
  };
  for (let left = entries.length; left > 0;) {
    const took = await documents.take(count, all);
    assert.ok(took.count >= 1 && took.count <= Math.min(count, left), `${took.count} of ${left}`);
    left -= took.count;
    found.counts.push(took.count);
    for (const name of /** @type {const} */ (['docs', 'gone', 'failed']))
      found[name].push(...took[name]);
  }
  return found;
}

/** @param {any[]} docs */
const names = (docs) => docs.map(({ _id, _rev }) => ({ id: _id, rev: _rev }));

/** Requests that name this document fail so. @param {any} couch @param {string} id @param {any} action */
const refused = (couch, id, action) =>
  couch.faults.add({ when: faults.containing(id), times: Infinity, action });

for (const [name, make] of implementations) {
  /** @param {string} what @param {(t: import('node:test').TestContext) => Promise<void>} play */
  const play = (what, play) => test(`${name}: ${what}`, limit, play);

  play('all of them, in the order wanted, each once', async (t) => {
    const { couch, database, db, documents } = await stage(t, make, { docs: 1500 });
    database.bulkDocs(
      [
        makeReplicatedDoc('forked', [makeRev(2, 'a'), makeRev(1, 'f')], { which: 'a' }),
        makeReplicatedDoc('forked', [makeRev(2, 'b'), makeRev(1, 'f')], { which: 'b' }),
        makeReplicatedDoc('gone', [makeRev(2, 'g'), makeRev(1, 'g')], { _deleted: true }),
      ],
      { new_edits: false },
    );
    const entries = leaves(database);
    const { docs, counts } = await collect(documents, entries);
    assert.deepEqual(names(docs), entries);
    assert.ok(counts[0] < 1000, 'the first ones can be written while the others come');
    const asked = couch
      .findRequests(/_bulk_get/)
      .flatMap((/** @type {any} */ entry) => entry.bodyJSON.docs);
    assert.equal(asked.length, entries.length);
    await db.bulkDocs({ docs, new_edits: false });
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  });

  play('all at once, and as wanted bit by bit', async (t) => {
    const { database, documents } = await stage(t, make, { docs: 300 });
    const entries = leaves(database);
    assert.deepEqual((await collect(documents, entries, { all: true })).counts, [300]);
    documents.want(entries.slice(0, 10));
    assert.equal((await documents.take(20, true)).count, 10);
    documents.want(entries.slice(0, 25));
    assert.equal((await documents.take(20, true)).count, 20);
    assert.equal((await documents.take(20, true)).count, 5);
  });

  play('bad weather', async (t) => {
    const { couch, database, documents } = await stage(t, make, {
      docs: 700,
      chosen: { stallTimeout: 1000 },
    });
    const weather = [
      faults.resetBeforeHandling(),
      faults.truncate(9_000, { reset: true }),
      faults.status(503, {}, { 'Retry-After': '0.1' }),
      faults.html(502),
      faults.truncate(4_000),
      faults.hang(),
      faults.resetAfterHandling(),
      faults.html(200),
      faults.truncateResults(3),
    ];
    for (const [at, action] of weather.entries())
      couch.faults.add({ when: { path: /_bulk_get/ }, after: at % 2, action });
    const entries = leaves(database);
    const { docs, failed } = await collect(documents, entries);
    // What the fallback fetches comes after the rest of its batch.
    docs.sort((a, b) => a._id.localeCompare(b._id));
    assert.deepEqual([names(docs), failed], [entries, []]);
  });

  for (const [how, action] of /** @type {[string, any][]} */ ([
    ['403 and a page', faults.html(403)],
    ['400', faults.status(400, { error: 'bad_request', reason: 'invalid' })],
    ['502', faults.html(502)],
  ])) {
    for (const position of ['note-00000', 'note-00123']) {
      play(`a firewall that answers ${how} to whatever names ${position}`, async (t) => {
        const { couch, database, documents } = await stage(t, make, { docs: 200 });
        refused(couch, position, action);
        const { docs, failed } = await collect(documents, leaves(database));
        assert.equal(docs.length, 199);
        assert.deepEqual(
          failed.map(({ entry }) => entry.id),
          [position],
        );
        assert.match(failed[0].error.message, new RegExp(position));
        assert.ok(
          couch.findRequests(/_bulk_get|note/).length < 60,
          String(couch.findRequests(/_bulk_get|note/).length),
        );
      });
    }
    play(`the same, ${how}, and nothing else is wanted`, async (t) => {
      const { couch, database, documents } = await stage(t, make, { docs: 10 });
      refused(couch, 'note-00003', action);
      const { docs, failed } = await collect(documents, leaves(database).slice(3, 4));
      assert.deepEqual([docs.length, failed.length], [0, 1]);
    });
  }

  for (const [how, action] of /** @type {[string, any][]} */ ([
    ['403 to everything', faults.html(403)],
    ['500 to everything', faults.status(500)],
    ['no connection', faults.resetBeforeHandling()],
  ])) {
    play(`${how}: rejects, without a request for each document`, async (t) => {
      const { couch, database, documents } = await stage(t, make, { docs: 500 });
      couch.faults.add({ when: { path: /./ }, times: Infinity, action });
      documents.want(leaves(database));
      await assert.rejects(documents.take(1000, false));
      assert.ok(couch.countRequests() < 60, String(couch.countRequests()));
    });
  }

  play('credentials that are refused: no request more', async (t) => {
    const { couch, database, documents } = await stage(t, make, {
      docs: 500,
      users: { admin: 'a' },
      url: (/** @type {any} */ couch) => couch.dbUrl('db', { user: 'admin' }),
    });
    await documents.source.isCouch();
    couch.clearLog();
    couch.faults.add({
      when: { path: /./ },
      times: Infinity,
      action: faults.status(401, {
        error: 'unauthorized',
        reason: 'Name or password is incorrect.',
      }),
    });
    documents.want(leaves(database));
    await assert.rejects(documents.take(1000, false), { name: 'unauthorized', status: 401 });
    assert.ok(couch.countRequests() <= 3, String(couch.countRequests()));
  });

  play('a server without _bulk_get, which is remembered', async (t) => {
    const { couch, database, documents, begin } = await stage(t, make, { docs: 60 });
    couch.faults.add({
      when: { path: /_bulk_get/ },
      times: Infinity,
      action: faults.status(404, { error: 'not_found', reason: 'missing' }),
    });
    couch.faults.add({ when: { path: /note-00010/ }, times: Infinity, action: faults.status(500) });
    const { docs, failed } = await collect(documents, leaves(database));
    assert.deepEqual([docs.length, failed.map(({ entry }) => entry.id)], [59, ['note-00010']]);
    documents.stop();
    couch.clearLog();
    const again = begin();
    t.after(() => again.stop());
    assert.equal((await collect(again, leaves(database).slice(0, 5))).docs.length, 5);
    assert.equal(couch.findRequests(/_bulk_get/).length, 0);
  });

  play('attachments, with their documents or where a server streams none', async (t) => {
    const text = (/** @type {string} */ data) => ({
      'a b/c.txt': { content_type: 'text/plain', data: Buffer.from(data).toString('base64') },
    });
    const docs = [
      ...makeDocs(60),
      ...makeDocs(40, 100).map((doc, at) => ({
        ...doc,
        _attachments: text(`hello ${'x'.repeat(at * 999)}`),
      })),
    ];
    for (const streams of [true, false]) {
      const { couch, database, db, documents } = await stage(t, make, { docs });
      if (!streams)
        couch.faults.add({
          when: { path: /attachments=true/ },
          times: Infinity,
          action: faults.status(406, 'no'),
        });
      const found = await collect(documents, leaves(database));
      await db.bulkDocs({ docs: found.docs, new_edits: false });
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    }
  });

  play('less memory than one document has', async (t) => {
    const large = makeDocs(12).map((doc, at) => ({
      ...doc,
      text: 'x'.repeat(at % 3 === 0 ? 200_000 : 20),
    }));
    for (const all of [true, false]) {
      const { database, documents } = await stage(t, make, {
        docs: large,
        chosen: { maxBufferBytes: 65_536 },
      });
      assert.deepEqual(
        names((await collect(documents, leaves(database), { all })).docs),
        leaves(database),
      );
    }
  });

  play('revisions that were edited meanwhile, and that are gone', async (t) => {
    const { database, documents } = await stage(t, make);
    const put = (/** @type {any[]} */ docs) => database.bulkDocs(docs, { new_edits: false });
    put([
      makeReplicatedDoc('edited', [makeRev(1, 'e')]),
      makeReplicatedDoc('forked', [makeRev(1, 'f')]),
      makeReplicatedDoc('still', [makeRev(1, 's')]),
    ]);
    put([
      makeReplicatedDoc('edited', [makeRev(2, 'e'), makeRev(1, 'e')], { n: 2 }),
      makeReplicatedDoc('forked', [makeRev(2, 'a'), makeRev(1, 'f')]),
      makeReplicatedDoc('forked', [makeRev(2, 'b'), makeRev(1, 'f')]),
    ]);
    database.compact?.();
    const entries = [
      ['edited', 'e'],
      ['nobody', 'n'],
      ['forked', 'f'],
      ['still', 's'],
    ].map(([id, seed]) => ({ id, rev: makeRev(1, seed) }));
    const { docs, gone } = await collect(documents, entries);
    assert.deepEqual(gone, [entries[1]]);
    assert.deepEqual(new Set(docs.map(({ _id }) => _id)), new Set(['edited', 'forked', 'still']));
    for (const doc of docs) assert.ok(doc._revisions);
  });

  play('a document that takes longer each time than it is given, until it is not', async (t) => {
    const { couch, database, documents, stats } = await stage(t, make, {
      docs: 3,
      chosen: { stallTimeout: 1000 },
    });
    refused(couch, 'note-00001', faults.delay(3_000));
    const { docs, failed } = await collect(documents, leaves(database));
    assert.deepEqual([docs.length, failed], [3, []]);
    assert.ok(stats.all().failures > 0);
  });

  play('stopped: what waits is rejected, and nothing more is asked', async (t) => {
    const { couch, database, documents } = await stage(t, make, { docs: 100 });
    couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action: faults.delay(50) });
    documents.want(leaves(database));
    const taken = documents.take(100, true);
    setTimeout(() => documents.stop(), 20);
    await assert.rejects(taken);
    await assert.rejects(documents.take(1, false), /cancelled/);
    // What had left may still arrive.
    await sleep(100);
    const before = couch.countRequests();
    await sleep(100);
    assert.equal(couch.countRequests(), before);
  });
}

test('the engine: taken before they are wanted', limit, async (t) => {
  const { database, documents } = await stage(t, (place) => new EngineDocuments(place), {
    docs: 10,
  });
  const taken = documents.take(20, true);
  documents.want(leaves(database));
  assert.equal((await taken).count, 10);
});
