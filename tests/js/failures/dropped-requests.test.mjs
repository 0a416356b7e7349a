// Tests links that drop single requests. The app must not notice that. All times are virtual.

import assert from 'node:assert/strict';
import http from 'node:http';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { HOST, listen } from '../../../tools/servers/listen.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { recordEvents, waitForEvent } from '../../support/record-events.mjs';
import { collectEvents } from '../../support/replication.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);

const DROPS = {
  request: faults.resetBeforeHandling(),
  response: faults.resetAfterHandling(),
};

/** Returns a function that lists all errors of which a sync has told the app. */
function collectErrors(sync) {
  const events = [sync.push, sync.pull].flatMap((direction) =>
    ['paused', 'requestError'].map((name) => collectEvents(direction, name)),
  );
  const statuses = collectEvents(sync, 'status');
  return () => [...events.flat(), ...statuses.map(({ error }) => error)].filter(Boolean);
}

/** Syncs notes and files in both directions, and returns whether `fault` has applied. */
async function syncWithFault(t, fault, { hasSynced }) {
  const { couch, database, url } = await setupServer(t, { docs: 1, roundTripMs: 50 });
  const db = createLocalDb(t, withWasm);
  if (hasSynced) await db.sync(url);
  database.bulkDocs([...makeDocs(3, 100), makeFileDoc('icon', 100), makeFileDoc('photo', 300_000)]);
  await db.bulkDocs([...makeDocs(3, 200), makeFileDoc('scan', 100)]);
  const drop = couch.faults.add(fault);

  const sync = db.sync(url);
  const listErrors = collectErrors(sync);
  const { error } = await recordEvents(sync).ended;

  const dropped = couch.log.find((entry) => entry.fault);
  assert.deepEqual([error, ...listErrors()], [undefined], `${dropped?.method} ${dropped?.url}`);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  return drop.hits > 0;
}

describe('one dropped request neither fails a call nor reaches the app', () => {
  for (const [dropped, action] of Object.entries(DROPS)) {
    for (const hasSynced of [false, true]) {
      test(`any ${dropped} of a ${hasSynced ? 'later' : 'first'} sync`, async (t) => {
        let after = 0;
        while (await syncWithFault(t, { when: {}, after, action }, { hasSynced })) after += 1;

        assert.ok(after >= 10, `${after} requests`);
      });
    }
  }
});

/** Each function ends a response whose heartbeats the proxy has passed on. */
const CUTS = {
  resets: (response) => response.destroy(),
  truncates: (response) => response.socket?.end(),
};

for (const [how, cut] of Object.entries(CUTS)) {
  test(`a proxy that ${how} each long poll after a minute causes no error`, async (t) => {
    const { couch, database } = await setupServer(t, { docs: 5, roundTripMs: 50 });
    let longPollCount = 0;
    function serveThroughProxy(request, response) {
      if (request.url.includes('feed=longpoll')) {
        longPollCount += 1;
        const timer = setTimeout(cut, 60_000, response);
        response.on('close', () => clearTimeout(timer));
      }
      couch.serve(request, response);
    }
    const { port, close } = await listen(http.createServer(serveThroughProxy));
    t.after(close);
    const db = createLocalDb(t, withWasm);
    const sync = db.sync(`http://${HOST}:${port}/db`, { live: true });
    const record = recordEvents(sync);
    const listErrors = collectErrors(sync);
    await waitForEvent(sync, 'paused');

    await sleep(20 * 60_000 + 30_000);
    database.put({ _id: 'news' });
    await sleep(1_000);
    sync.cancel();

    await db.get('news');
    assert.deepEqual([record.error, ...listErrors()], [undefined]);
    assert.ok(longPollCount >= 20 && longPollCount <= 23, `${longPollCount} long polls`);
  });
}
