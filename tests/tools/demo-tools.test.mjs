// Tests the terminal demo, and the parts that it shares with the web demo and the benchmark.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createRequire } from 'node:module';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { startLinkProcess } from '../../tools/servers/link-process.mjs';
import { fetchRemoteInfo, redactPassword } from '../../tools/demo/remote.mjs';
import { createSampleNotes } from '../../tools/sample-data/sample-notes.mjs';
import { countTraffic } from '../../tools/demo/traffic.mjs';
import { withChild } from '../../tools/shared/child-process.js';
import { faults, startFakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../support/fixtures.mjs';

const require = createRequire(import.meta.url);
const PouchDB = require('pouchdb').plugin(require('pouchdb-adapter-memory'));

/** @type {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} */
let couch;

before(async () => {
  couch = await startFakeCouchDB({ users: { admin: 'p@ss/w%rd' } });
});
after(() => couch.stop());

/** @param {string[]} args */
function runDemo(...args) {
  const script = fileURLToPath(new URL('../../tools/demo/start.mjs', import.meta.url));
  return promisify(execFile)(process.execPath, [script, ...args]);
}

test('the terminal demo syncs both samples, and finds the databases equal', async () => {
  const { stdout } = await runDemo();
  assert.match(stdout, /^pouchdb-fast-sync +[\d.]+ s +\d+ +[\d.]+ MB +yes$/m);
  assert.match(stdout, /notes readable +everything stored/);
  assert.match(stdout, /^pouchdb-fast-sync +[\d.]+ s +[\d.]+ s +yes$/m);
});

test('--fail lets every variant meet the failure in the sample, and finish', async () => {
  const { stdout } = await runDemo('--fail');
  assert.match(stdout, /^PouchDB +yes +[\d,]+ +[\d,]+$/m);
  assert.match(stdout, /^PouchDB \(batch_size 1000\) +yes +[\d,]+ +[\d,]+$/m);
  assert.match(stdout, /^pouchdb-fast-sync +yes +3,000 +0$/m);
});

test('--fail claims no failure if PouchDB finishes before the request that would fail', async (t) => {
  const { url } = await setupServer(t, { docs: 40 });
  const { stdout } = await runDemo('--fail', url);
  assert.match(stdout, /^PouchDB +no +40 +0$/m);
  assert.match(stdout, /None of PouchDB's requests failed/);
  assert.doesNotMatch(stdout, /depends on timing/);
});

test('--fail prints the error of a sync that fails, and exits with 1', async (t) => {
  const { couch: server, url } = await setupServer(t, { docs: 3 });
  const action = faults.status(403, { error: 'forbidden', reason: 'broken for the test' });
  server.faults.add({ when: { path: /_changes/ }, times: Infinity, action });
  await assert.rejects(runDemo('--fail', url), {
    code: 1,
    stdout: /^pouchdb-fast-sync failed: .*broken for the test/m,
  });
});

test('the link, the server and the client count the same traffic', async (t) => {
  const link = await startLinkProcess(couch);
  t.after(link.stop);
  await link.reset({ roundTripMs: 5, bytesPerSecond: 1e6 });
  couch.db('counting').bulkDocs(makeDocs(250));
  couch.clearLog();
  const url = new URL(couch.dbUrl('counting', { user: 'admin' }));
  url.port = String(link.port);
  const getTraffic = countTraffic();

  await PouchDB.replicate(url.href, new PouchDB('counting', { adapter: 'memory' }));

  const { requests, bytesUp, bytesDown } = await link.getTraffic();
  assert.deepEqual({ requests, bytes: bytesUp + bytesDown }, getTraffic());
  assert.equal(requests, couch.log.length);
});

test('the sample notes are deterministic', async () => {
  const { leaves, counts } = await createSampleNotes(300);
  assert.deepEqual((await createSampleNotes(300)).leaves, leaves);
  assert.ok(counts.conflicts && counts.deleted && counts.attachments);
});

test('the terminal demo counts a document with conflicts once', async () => {
  const { leaves, counts } = await createSampleNotes(60);
  assert.ok(leaves.length > counts.notes);
  const url = couch.dbUrl('conflicts', { user: 'admin' });
  couch.db('conflicts').bulkDocs(leaves, { new_edits: false });
  const script = new URL('../../tools/demo/pull-child.mjs', import.meta.url);
  for (const params of [
    { variant: 'builtin', mode: 'normal' },
    { variant: 'plugin', mode: 'normal' },
    { variant: 'plugin', mode: 'failure' },
  ]) {
    const { docs } = await withChild(script, (child) => child.call('pull', { ...params, url }));
    assert.equal(docs, counts.notes, JSON.stringify(params));
  }
});

test('fetchRemoteInfo rejects invalid URLs without creating the database or showing the password', async () => {
  const origin = couch.url;
  const url = couch.dbUrl('', { user: 'admin' });
  couch.db('x');
  /** @type {[input: string, message: RegExp][]} */
  const cases = [
    ['notes', /not a URL/],
    ['ftp://h/x', /http or https/],
    [origin, /name of a database/],
    [`${origin}/x`, /requires a user/],
    [`${url.replace('admin:', 'you:')}x`, /does not accept this user/],
    [`${url}nowhere`, /There is no database at.*Nothing was created/],
    ['http://me:secret@127.0.0.1:9/x', /cannot be reached/],
  ];
  for (const [input, message] of cases) {
    await assert.rejects(fetchRemoteInfo(input), (/** @type {Error} */ error) => {
      assert.match(error.message, message);
      assert.doesNotMatch(error.message, /p@ss|p%40ss|secret/);
      return true;
    });
  }
  await assert.rejects(fetchRemoteInfo(`${url}nowhere`), /404/);
  assert.equal(redactPassword('p@ss/w%rd and p%40ss%2Fw%25rd', `${url}x`), '… and …');
});
