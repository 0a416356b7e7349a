// Tests the progress in `fastSync.status`, and `fastSync.stats`.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../../support/parity.mjs';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { setupLink } from '../../../support/link.mjs';
import { waitForEvent } from '../../../support/record-events.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import {
  makeDocs,
  makeFileDoc,
  makeReplicatedDoc,
  makeRev,
  setupServer,
} from '../../../support/fixtures.mjs';
import '../../../support/virtual-time.mjs';
import { collectEvents } from '../../../support/replication.mjs';

const { withWasm } = getPouchVariants(9);

/** @param {any} replication */
function summarize({ fastSync: { status } }) {
  return [status.done, status.totalChanges, status.pendingChanges, status.remaining];
}

test('counts the changes of a pull as pending until their documents are written', async (t) => {
  const { url } = await setupServer(t, { docs: 1_500, roundTripMs: 20 });

  const replication = createLocalDb(t, withWasm).replicate.from(url);
  const events = [];
  replication.on('status', (status) => {
    if (status.state === 'syncing') events.push({ ...status, ...replication.fastSync.stats });
  });
  await replication;

  assert.ok(events.length >= 3);
  assert.equal(events[0].docsWritten, 0);
  for (const { totalChanges, pendingChanges, docsWritten, remaining, done } of events) {
    assert.deepEqual([totalChanges, pendingChanges], [1_500, 1_500 - docsWritten]);
    assert.ok(remaining === null || (remaining >= 0 && Number.isFinite(remaining)));
    assert.ok(done < 1);
  }
  assert.deepEqual(summarize(replication), [1, 1_500, 0, 0]);
});

test('reports the total, the pending changes and the bytes sent during a push', async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(250));

  const replication = db.replicate.to(url, { batch_size: 50 });
  const events = collectEvents(replication, 'status');
  await replication;

  const counts = new Set(events.flatMap(({ pendingChanges }) => pendingChanges ?? []));
  assert.deepEqual([...counts], [250, 200, 150, 100, 50, 0]);
  assert.deepEqual(summarize(replication), [1, 250, 0, 0]);
  const { bytesSent } = replication.fastSync.stats;
  assert.ok(bytesSent > 250 * 50, `${bytesSent} bytes sent`);
});

test('counts each backlog of a live push by itself', async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(100));
  const replication = db.replicate.to(url, { live: true });
  const isUpToDate = ({ state }) => state === 'up-to-date';
  await waitForEvent(replication, 'status', isUpToDate);
  const initialBytesSent = replication.fastSync.stats.bytesSent;
  assert.ok(initialBytesSent > 100 * 50, `${initialBytesSent} bytes sent`);

  await db.bulkDocs(makeDocs(200, 1_000));
  await waitForEvent(replication, 'status', isUpToDate);

  assert.deepEqual(summarize(replication), [1, 200, 0, 0]);
  assert.ok(replication.fastSync.stats.bytesSent > initialBytesSent + 200 * 50);
  replication.cancel();
  await replication;
});

test('does not overestimate the remaining time if the target has most documents', async (t) => {
  const { url } = await setupServer(t, { docs: 200, roundTripMs: 10 });
  const db = createLocalDb(t, withWasm);
  await db.replicate.from(url, { doc_ids: makeDocs(190).map(({ _id }) => _id) });

  const replication = db.replicate.from(url, { batch_size: 50 });
  const events = collectEvents(replication, 'status');
  await replication;

  assert.equal(events.at(-1).remaining, 0);
  for (const { remaining } of events) {
    assert.ok(remaining === null || remaining < 10, `${remaining} s remaining`);
  }
});

test('counts only new changes in the progress of a pull that resumes from a checkpoint', async (t) => {
  const { database, url } = await setupServer(t, { docs: 100 });
  const db = createLocalDb(t, withWasm);
  await db.replicate.from(url);
  database.bulkDocs(makeDocs(30, 500));

  const replication = db.replicate.from(url, { batch_size: 10 });
  await replication;

  assert.deepEqual(summarize(replication), [1, 30, 0, 0]);
});

test('is done at once for an empty source', async (t) => {
  const { url } = await setupServer(t);

  const replication = createLocalDb(t, withWasm).replicate.from(url);
  await replication;

  assert.deepEqual(summarize(replication), [1, 0, 0, 0]);
});

test('counts both directions of a sync', async (t) => {
  // The push also counts pulled notes if a page of its feed has only a few.
  const { url } = await setupServer(t, { docs: 93, roundTripMs: 10 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(7, 900));

  const sync = db.sync(url);
  const events = collectEvents(sync, 'status');
  await sync;

  assert.ok(events.some(({ totalChanges }) => totalChanges === 100));
});

test('is not done if the replication fails', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 40 });
  couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action: faults.html(200) });

  const replication = createLocalDb(t, withWasm).replicate.from(url);
  await assert.rejects(replication);

  assert.deepEqual(summarize(replication), [0, null, null, null]);
});

for (const filesLast of [false, true]) {
  test(`counts the bytes of a file while they arrive (filesLast: ${filesLast})`, async (t) => {
    const fileBytes = 4_000_000;
    const docs = [...makeDocs(300), makeFileDoc('scan', fileBytes)];
    const { couch } = await setupServer(t, { docs });
    // Unlike the fake server, CouchDB includes attachments in this size.
    const action = faults.mapJson((info) => ({ ...info, sizes: { external: fileBytes + 20_000 } }));
    couch.faults.add({ when: { path: /^\/db\/?$/ }, times: Infinity, action });
    const { origin } = await setupLink(t, couch.serve.bind(couch), {
      roundTripMs: 20,
      bytesPerSecond: 1e6,
    });
    const url = `${origin}/db`;

    const replication = createLocalDb(t, withWasm).replicate.from(url, { fastSync: { filesLast } });
    const events = collectEvents(replication, 'status');
    const { done, remaining, filesLeft } = await waitForEvent(
      replication,
      'status',
      () => replication.fastSync.stats.bytes >= fileBytes / 2,
    );
    await replication;

    assert.ok(done > 0.4 && done < 0.6, `${done}`);
    assert.ok(remaining > 1.5 && remaining < 3, `${remaining} s for 2 MB`);
    assert.equal(filesLeft.count, 1);
    assert.ok(Math.abs(filesLeft.bytes / fileBytes - 0.5) < 0.1, `${filesLeft.bytes}`);
    assert.ok(events.every((event, index) => index === 0 || event.done >= events[index - 1].done));
  });

  test(`weighs uploads by their files (filesLast: ${filesLast})`, async (t) => {
    const { url } = await setupServer(t, { roundTripMs: 10 });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs([...makeDocs(300), makeFileDoc('a', 5_000_000), makeFileDoc('b', 5_000_000)]);

    const replication = db.replicate.to(url, { fastSync: { filesLast } });
    const { done } = await waitForEvent(
      replication,
      'status',
      (status) => status.pendingChanges === 1,
    );
    await replication;

    assert.ok(done > 0.4 && done < 0.6, `${done}`);
  });
}

test('estimates the time for uploads from earlier ones', async (t) => {
  const { couch, url } = await setupServer(t);
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action: faults.delay(5_000) });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(['a', 'b', 'c', 'd'].map((id) => makeFileDoc(id, 1e6)));

  const replication = db.replicate.to(url);
  const events = collectEvents(replication, 'status');
  await replication;

  assert.equal(Math.round(events.find((status) => status.pendingChanges === 2).remaining), 10);
});

test('does not take the notes that pass an upload for the speed of the link', async (t) => {
  const { couch, url } = await setupServer(t, { roundTripMs: 20 });
  couch.faults.add({ when: ({ bytesIn }) => bytesIn > 1e6, action: faults.delay(11_000) });
  const db = createLocalDb(t, withWasm);
  await db.put(makeFileDoc('photo', 2e6));
  const sync = db.sync(url, { live: true, fastSync: { filesLast: true } });
  const events = collectEvents(sync, 'status');

  for (const note of makeDocs(3)) {
    await sleep(3_000);
    await db.put({ ...note, text: 'a'.repeat(100_000) });
  }
  await waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');

  assert.deepEqual(
    events.filter(({ remaining }) => remaining > 11),
    [],
  );
  sync.cancel();
});

test('keeps `filesLeft` during edits on both sides, but not during a backlog', async (t) => {
  const docs = [...makeDocs(40), makeFileDoc('photo', 1e6)];
  const { couch, database, url } = await setupServer(t, { docs, roundTripMs: 20 });
  couch.faults.add({ when: { path: /\/photo/ }, times: Infinity, action: faults.hang() });
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(url, { live: true, fastSync: { filesLast: true } });
  await waitForEvent(sync, 'status', ({ filesLeft }) => filesLeft);
  const events = collectEvents(sync, 'status');

  await db.put({ _id: 'local' });
  database.put({ _id: 'remote' });
  await sleep(2_000);
  assert.deepEqual([...new Set(events.map(({ filesLeft }) => filesLeft?.count))], [1]);

  database.bulkDocs(makeDocs(50, 100));
  await sleep(2_000);
  assert.ok(events.some(({ filesLeft }) => filesLeft === null));
  assert.equal(events.at(-1).filesLeft.count, 1);
  sync.cancel();
});

test('a conflict counts once, so `filesLeft` is not set while a note is pending', async (t) => {
  const { url, database } = await setupServer(t, { roundTripMs: 20 });
  const db = createLocalDb(t, withWasm);
  const leaves = ['a', 'b'].map((seed) => makeReplicatedDoc('conflict', [makeRev(1, seed)]));
  await db.bulkDocs(leaves, { new_edits: false });
  for (const doc of [makeFileDoc('first', 2e6), makeFileDoc('second', 2e6), { _id: 'note' }])
    await db.put(doc);

  const early = [];
  await db.replicate.to(url).on('status', ({ filesLeft }) => {
    if (filesLeft && !database.get('note')) early.push(filesLeft);
  });

  assert.deepEqual(early, []);
});

test("the statistics match the server's request log", async (t) => {
  const { couch, url } = await setupServer(t, { docs: 300 });
  // Slow down both sides, because virtual time only passes during a delay.
  couch.roundTripMs = 50;
  const db = createLocalDb(t, withWasm);
  const originalBulkDocs = db._bulkDocs;
  db._bulkDocs = (...args) => setTimeout(() => originalBulkDocs.apply(db, args), 10);

  const replication = db.replicate.from(url);
  await replication;

  const { stats } = replication.fastSync;
  assert.equal(stats.withoutEngine, null);
  assert.equal(stats.docsWritten, 300);
  assert.deepEqual([stats.retries, stats.goneRevisions], [0, []]);
  const serverBytes = couch.log.reduce((sum, { bytesOut }) => sum + bytesOut, 0);
  assert.ok(
    stats.bytes > serverBytes / 2 && stats.bytes < serverBytes * 1.2,
    `${stats.bytes} bytes counted, ${serverBytes} bytes sent by the server`,
  );
  for (const name of ['total', 'feed', 'diff', 'write']) {
    assert.ok(stats.ms[name] >= 0, `stats.ms.${name} is ${stats.ms[name]}`);
  }
  assert.ok(stats.ms.total > 0 && stats.ms.write > 0 && stats.ms.feed > 0);
  assert.doesNotThrow(() => JSON.stringify(stats));
});

test('the statistics are available during a replication and after cancel()', async (t) => {
  const { url } = await setupServer(t, { docs: 200 });
  const replication = createLocalDb(t, withWasm).replicate.from(url, {
    live: true,
    batch_size: 20,
  });
  assert.ok(replication.fastSync.stats, 'the statistics are available immediately');

  await waitForEvent(replication, 'change');
  assert.ok(replication.fastSync.stats.docsWritten >= 20);
  assert.ok(replication.fastSync.stats.bytes > 0);

  replication.cancel();
  await replication;
  assert.ok(replication.fastSync.stats.docsWritten >= 20);
});

test('the statistics of a sync are separate for each direction', async (t) => {
  const { url } = await setupServer(t, { docs: 40 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(7, 900));

  const sync = db.sync(url);
  await sync;

  const { push, pull } = sync.fastSync.stats;
  assert.deepEqual([push.docsWritten, pull.docsWritten], [7, 40]);
});

test('the statistics list revisions that the source omits', async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 10 });
  const lostDoc = makeReplicatedDoc('lost', [makeRev(2, 'l'), makeRev(1, 'l')]);
  database.bulkDocs([lostDoc], { new_edits: false });
  couch.faults.add({
    when: { path: /_bulk_get/ },
    times: Infinity,
    action: faults.mapJson(({ results }) => ({
      results: results.filter(({ id }) => id !== 'lost'),
    })),
  });

  const replication = createLocalDb(t, withWasm).replicate.from(url);
  await replication;

  assert.deepEqual(replication.fastSync.stats.goneRevisions, [`lost@${lostDoc._rev}`]);
});

test('the statistics explain why the WebAssembly engine was not used', async (t) => {
  const { url } = await setupServer(t, { docs: 10 });
  const remote = new withWasm(url);
  remote._remote = true;
  const originalBulkGet = remote.bulkGet;
  remote.bulkGet = (...args) => originalBulkGet.apply(remote, args);

  const replication = createLocalDb(t, withWasm).replicate.from(remote);

  assert.equal((await replication).docs_written, 10);
  assert.match(replication.fastSync.stats.withoutEngine, /bulkGet/);
});

for (const root of ['open', 'closed']) {
  test(`every change has \`pending\` with a password, a slow link and a root that is ${root}`, async (t) => {
    const users = { anna: { password: 'secret', roles: ['_admin'] } };
    const { couch } = await setupServer(t, { docs: 1_200, users });
    if (root === 'closed')
      couch.faults.add({ when: { path: /^\/$/ }, times: Infinity, action: faults.status(403) });
    const limits = { roundTripMs: 400, bytesPerSecond: 50_000 };
    const { origin } = await setupLink(t, couch.serve.bind(couch), limits);
    const url = `${origin.replace('//', '//anna:secret@')}/db`;

    const totals = new Set();
    const replication = createLocalDb(t, withWasm).replicate.from(url);
    await replication.on('change', ({ docs_written, pending }) =>
      totals.add(docs_written + pending),
    );

    assert.deepEqual(totals, new Set([1_200]));
  });
}
