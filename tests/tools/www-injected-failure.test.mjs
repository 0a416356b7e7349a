// Tests the web demo's option “Make one request fail”.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import {
  assertNoOverflow,
  assertStorageIsEmpty,
  getText,
  openWithDatabase,
  readResultTable,
  setupWebDemo,
  waitForStatus,
} from '../browser/support/web-demo.mjs';
import { setupServer } from '../support/fixtures.mjs';
import { waitFor } from '../support/record-events.mjs';

setupWebDemo();

test('reports how many documents the built-in replicator loses if one request fails', async (t) => {
  const { couch: server, url } = await setupServer(t, {
    docs: Array.from({ length: 1_000 }, (_, n) => ({ _id: `note-${n}` })),
  });
  delayBuiltinRetry(t, server, 1_000);
  const { page } = await openWithDatabase(t, url);
  await page.click('#inject-failure');
  await page.click('#run');
  await waitForStatus(page, /^Done/);
  const [plugin, , builtin] = (await readResultTable(page)).Documents;
  assert.equal(plugin, '1,000');
  // The exact number depends on which requests were in flight.
  const missing = 1_000 - Number(builtin);
  assert.ok(missing > 0);
  assert.match(
    await page.$eval('#summary', getText),
    new RegExp(`^${missing}documents are missing with PouchDB alone.*plugin received 1,000 `),
  );
  await assertNoOverflow(page, 'injected-failure');
  await assertStorageIsEmpty(page);
});

test('claims no failure if PouchDB finishes before the request that would fail', async (t) => {
  const { url } = await setupServer(t, { docs: 40 });
  const { page } = await openWithDatabase(t, url);
  await page.click('#inject-failure');
  await page.click('#run');
  await waitForStatus(page, /^Done/);
  assert.match(await page.$eval('#summary', getText), /^None of PouchDB’s requests failed/);
  const table = await readResultTable(page);
  assert.deepEqual(table.Documents, ['40', '40', '40']);
  assert.equal(table['Met the failure'][2], 'no');
  await assertNoOverflow(page, 'failure-not-met');
});

test('ends with the error if the server keeps failing', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 3 });
  const action = faults.status(500, { error: 'unknown_error', reason: 'broken for the test' });
  couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action });
  const { page } = await openWithDatabase(t, url);
  await page.click('#inject-failure');
  await page.click('#run');
  await waitForStatus(page, /^fast-sync.* failed: .*broken for the test/);
});

/**
 * The built-in replicator loses documents only if its failed attempt, which keeps running, writes a
 * checkpoint before the retry reads one. The backoff is random, so this makes the server hold the
 * retry's first request until that checkpoint has been written.
 *
 * @param {import('node:test').TestContext} t
 * @param {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} server
 * @param {number} lastSeq
 */
function delayBuiltinRetry(t, server, lastSeq) {
  // The seventh page is the last one before the failure in tools/demo/pull-modes.mjs. Only
  // the built-in replicator uses pages of 100 rows.
  const findSeventhPage = () =>
    server
      .findRequests(/_changes/)
      .find(({ query }) => query.limit === '100' && parseInt(query.since) === 600);
  const hasLastCheckpoint = () =>
    server
      .findRequests(/^PUT .*_local/)
      .some(
        ({ id, status, bodyJSON }) =>
          id > findSeventhPage().id && status === 201 && parseInt(bodyJSON.last_seq) === lastSeq,
      );
  server.faults.add({
    when: ({ method, path }) => method === 'GET' && path === '/' && findSeventhPage() !== undefined,
    action: { name: 'wait for the checkpoint', before: () => waitFor(t, hasLastCheckpoint) },
  });
}
