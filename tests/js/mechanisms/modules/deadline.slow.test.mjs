// Tests which traffic to a server keeps a request without a response from timing out.

import assert from 'node:assert/strict';
import http from 'node:http';
import { test } from 'node:test';
import { openDatabase } from '../../../../js/databases/open.ts';
import { StreamedRequest } from '../../../../js/databases/couch/streamed-request.ts';
import { PlannedRequest } from '../../../../js/databases/couch/planned-request.ts';
import { createDeferred } from '../../../../js/util/async.ts';
import { streamText } from '../../../../js/http/body.ts';
import { RequestFailures } from '../../../../js/http/request-failures.ts';
import fastSync from '../../../../js/index.ts';
import { Log } from '../../../../js/core/log.ts';
import { StatsCollector } from '../../../../js/core/stats.ts';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { startFaultProxy } from '../../../support/fault-proxy.mjs';
import { setupServer } from '../../../support/fixtures.mjs';
import { loadFreshPouchDB } from '../../../support/pouchdb.mjs';
import '../../../support/virtual-time.mjs';

/** @import { CouchDatabase } from '../../../../js/databases/couch/couch-database.ts' */

const PouchDB = loadFreshPouchDB().plugin(fastSync);
const STALLED = { code: 'fast_sync_stalled' };
const PHOTO = 'x'.repeat(100_000);

/** Opens a database twice, over a link on which its photo takes five times `stallTimeout`. */
async function setup(t) {
  const photo = { content_type: 'image/jpeg', data: btoa(PHOTO) };
  const { couch, url } = await setupServer(t, { docs: [{ _id: 'a', _attachments: { photo } }] });
  const proxy = await startFaultProxy(url, { bytesPerSecond: 1_000 });
  t.after(() => proxy.stop());
  const open = async () => {
    const options = { stats: new StatsCollector(), log: new Log() };
    const remote = await openDatabase(new PouchDB(proxy.url), options);
    t.after(() => remote.close());
    await remote.info();
    return /** @type {CouchDatabase} */ (remote);
  };
  return { couch, proxy, remote: await open(), other: await open() };
}

/** Makes requests wait for each other, as they do in a browser's full connection pool. */
function allowOneConnection(t) {
  const { maxSockets } = http.globalAgent;
  http.globalAgent.maxSockets = 1;
  t.after(() => {
    http.globalAgent.maxSockets = maxSockets;
  });
}

/** Resolves when the headers have arrived. */
async function startDownload(source, path = 'a/photo', isAttachment = true) {
  const controller = new AbortController();
  const headers = createDeferred();
  /** @type {any} */
  const plan = { timeoutMs: source.liveness.stallTimeoutMs };
  /** @type {any} */
  const channel = { server: source, signal: controller.signal, onProgress() {} };
  const planned = new PlannedRequest(plan, [path], channel);
  const request = new StreamedRequest('Testing', { source, planned, stats: new StatsCollector() });
  const body = request.send(path, { settings: { isAttachment } }, (response) => {
    headers.resolve();
    return request.read((onData) => streamText(response, onData));
  });
  await headers.promise;
  return { request: controller, body };
}

function postDiff(remote) {
  return remote.postJson('_revs_diff', '{}', { operation: 'Testing' });
}

/** Asserts that `request` times out while `download` is still receiving data. */
async function assertStallsDuring(request, download) {
  await assert.rejects(Promise.race([request, download.body]), STALLED);
  download.request.abort();
  await assert.rejects(download.body, /aborted/);
}

test('attachments wait for the connection of earlier ones', async (t) => {
  allowOneConnection(t);
  const { remote } = await setup(t);
  const download = async () => (await startDownload(remote)).body;

  assert.deepEqual(await Promise.all([download(), download(), download()]), [PHOTO, PHOTO, PHOTO]);
});

test('another replication waits for attachments, and reports no outage', async (t) => {
  allowOneConnection(t);
  const { remote, other } = await setup(t);
  const onOutage = t.mock.fn();
  const watching = new AbortController();
  const { liveness } = other;
  const failures = new RequestFailures({ retries: false, onLasting: onOutage, onRecovered() {} });
  liveness.watch(failures, t.signal);
  const { body } = await startDownload(remote);

  void liveness.watchForSilence(watching.signal);
  assert.deepEqual(await postDiff(other), {});
  watching.abort();

  assert.equal(await body, PHOTO);
  assert.equal(onOutage.mock.callCount(), 0);
});

test('a queued request times out if the attachment before it stalls', async (t) => {
  allowOneConnection(t);
  const { proxy, remote } = await setup(t);
  const { body } = await startDownload(remote);

  proxy.conditions.blockedDirection = 'down';

  await Promise.all([assert.rejects(postDiff(remote), STALLED), assert.rejects(body, STALLED)]);
});

test('heartbeats do not keep a request alive', async (t) => {
  const { couch, remote } = await setup(t);
  couch.faults.add({ when: { path: /_revs_diff/ }, action: faults.hang() });
  const feed = await startDownload(
    remote,
    '_changes?feed=longpoll&since=now&heartbeat=5000',
    false,
  );

  await assertStallsDuring(postDiff(remote), feed);
});

test('later attachments do not keep a request alive', async (t) => {
  const { couch, remote } = await setup(t);
  couch.faults.add({ when: { path: /_revs_diff/ }, action: faults.hang() });
  const diff = postDiff(remote);
  await remote.liveness.probe();

  await assertStallsDuring(diff, await startDownload(remote));
});

test('attachments from another server do not keep a request alive', async (t) => {
  const { couch, remote } = await setup(t);
  couch.faults.add({ when: { path: /_revs_diff/ }, action: faults.hang() });
  const download = await startDownload((await setup(t)).remote);

  await assertStallsDuring(postDiff(remote), download);
});
