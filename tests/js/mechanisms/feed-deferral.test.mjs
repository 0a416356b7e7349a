// Tests the push of a new device's live sync, which opens its feed after the pull has caught up.
// tests/browser/catch-up-lock.slow.test.mjs tests that a waiting tab ends that deferral.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { makeFileDoc, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import { DOC_COUNT, startSlowSync } from '../../support/slow-first-sync.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm } = getPouchVariants(9);

const TEST_OPTIONS = { timeout: 60_000 };

test('the push sends no checkpoints or diffs during the pull', TEST_OPTIONS, async (t) => {
  const { couch, sync, waitForPull } = await startSlowSync(t);
  const earlierCount = couch.log.length;

  await waitForPull();

  const paths = couch.log.slice(earlierCount).map(({ path }) => path);
  assert.equal(new Set(paths.filter((path) => path.includes('_local'))).size, 1);
  assert.equal(couch.countRequests(/_revs_diff/), 0);
  await waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');
  assert.equal(sync.fastSync.status.pendingUploads, 0);
});

test('local changes are uploaded during the pull, without a live feed', TEST_OPTIONS, async (t) => {
  const { database, db, sync, waitForPull } = await startSlowSync(t, {}, [{ _id: 'settings' }]);
  const changes = t.mock.method(db, '_changes');
  const countLiveFeeds = () =>
    changes.mock.calls.filter((call) => call.arguments[0].continuous).length;

  for (const _id of ['first-edit', 'second-edit']) {
    await db.put({ _id });
    await waitFor(t, () => database.docs.has(_id));
  }

  assert.ok(database.docs.has('settings'));
  assert.ok(sync.fastSync.stats.pull.docsWritten < DOC_COUNT);
  assert.equal(countLiveFeeds(), 0);
  await waitForPull();
  await waitFor(t, () => countLiveFeeds() === 1);
});

test('the pull writes nothing while the push reads past its documents', TEST_OPTIONS, async (t) => {
  const { database, db, sync } = await startSlowSync(t);
  const { _changes } = db;
  const writtenCounts = [];
  const changes = t.mock.method(db, '_changes', (options) => {
    writtenCounts.push(sync.fastSync.stats.pull.docsWritten);
    setTimeout(() => _changes.call(db, options), 1_500);
  });

  await db.put({ _id: 'edit' });
  await waitFor(t, () => database.docs.has('edit'));
  changes.mock.restore();

  assert.ok(writtenCounts.length > 1, 'the push should need several queries');
  assert.equal(new Set(writtenCounts).size, 1);
});

test('with `filesLast`, files wait until the push has read the notes', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t, { docs: DOC_COUNT, roundTripMs: 20 });
  await new builtin(url).put(makeFileDoc('file', 300_000));
  couch.clearLog();
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(url, { live: true, fastSync: { filesLast: true } });
  t.after(() => sync.cancel());
  await waitForEvent(sync, 'change');
  const { _changes } = db;
  const downloadCounts = [];
  t.mock.method(db, '_changes', (options) => {
    if (options.continuous) return _changes.call(db, options);
    setTimeout(() => {
      downloadCounts.push(couch.countRequests(/\/file\//));
      _changes.call(db, options);
    }, 1_500);
  });

  await waitForEvent(sync.pull, 'change', ({ docs_written }) => docs_written > DOC_COUNT);

  assert.deepEqual(new Set(downloadCounts), new Set([0]));
  assert.equal(couch.countRequests(/\/file\//), 1);
});
