// Tests the building blocks of the demos and the benchmark: traffic counting, the latency proxy,
// the sample notes, the embedded server and the terminal demo's child process.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { after, before, test } from 'node:test';
import fc from 'fast-check';
import { getLeafRevs } from '../../tools/bench/checks.mjs';
import { startLatencyProxy } from '../../tools/demo/latency-proxy.mjs';
import { fetchRemoteInfo, redactPassword } from '../../tools/demo/remote.mjs';
import { RequestParser } from '../../tools/demo/request-parser.mjs';
import { createSampleNotes } from '../../tools/demo/sample-notes.mjs';
import { startServer } from '../../tools/demo/server.mjs';
import { countTraffic } from '../../tools/demo/traffic.mjs';
import { withChild } from '../../tools/shared/child-process.js';
import { diffSnapshots, takeSnapshot } from '../../tools/shared/snapshot.js';
import { propertySettings } from '../support/property-settings.mjs';

const require = createRequire(import.meta.url);
const PouchDB = require('pouchdb').plugin(require('pouchdb-adapter-memory'));

/** @type {import('../../tools/demo/server.mjs').EmbeddedServer} */
let server;
/** @type {import('../../tools/demo/latency-proxy.mjs').LatencyProxy} */
let proxy;
let nextDbNumber = 1;

before(async () => {
  server = await startServer({ user: 'me', password: 'p@ss/w%rd' });
  proxy = await startLatencyProxy({ port: server.port });
});

after(async () => {
  await proxy.stop();
  await server.stop();
});

function createMemoryDb() {
  return new PouchDB(`demo-tools-${nextDbNumber++}`, { adapter: 'memory' });
}

/** @param {{ method: string, path: string, body: string, chunked: boolean }} request */
function serializeRequest({ method, path, body, chunked }) {
  const start = `${method} ${path} HTTP/1.1\r\nHost: x\r\n`;
  const length = Buffer.byteLength(body);
  if (!chunked) return `${start}Content-Length: ${length}\r\n\r\n${body}`;
  const chunks = length
    ? `${length.toString(16)};extension\r\n${body}\r\n0\r\nTrailer: x\r\n\r\n`
    : '0\r\n\r\n';
  return `${start}Transfer-Encoding: chunked\r\n\r\n${chunks}`;
}

test('parses requests however the stream is split, and ignores requests inside bodies', () => {
  const requestArbitrary = fc.record({
    method: fc.constantFrom('GET', 'POST', 'OPTIONS'),
    path: fc.constantFrom('/', '/db', '/db/_changes?since=0'),
    body: fc.constantFrom('', 'x', 'GET /in-body HTTP/1.1\r\n\r\n', '0\r\n\r\n', 'é€😀'),
    chunked: fc.boolean(),
  });
  const property = fc.property(
    fc.array(requestArbitrary, { maxLength: 6 }),
    fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 }),
    (requests, writeSizes) => {
      const parsed = [];
      const parser = new RequestParser((method, path) => parsed.push(`${method} ${path}`));
      let remaining = Buffer.from(requests.map(serializeRequest).join(''));
      for (let index = 0; remaining.length > 0; index++) {
        const size = writeSizes[index % writeSizes.length];
        parser.write(remaining.subarray(0, size));
        remaining = remaining.subarray(size);
      }
      assert.deepEqual(
        parsed,
        requests.map(({ method, path }) => `${method} ${path}`),
      );
    },
  );
  fc.assert(property, propertySettings(100));
});

test('the proxy and the in-process counter report the same traffic', async () => {
  const getTraffic = countTraffic();
  await proxy.resetCounters();
  const proxyUrl = server.url.replace(String(server.port), String(proxy.port));
  await PouchDB.replicate(`${proxyUrl}counting`, createMemoryDb());
  const { requests, bytes } = getTraffic();
  const counters = await proxy.getCounters();
  assert.equal(counters.requests, requests);
  assert.equal(counters.bytesUp + counters.bytesDown, bytes);
});

test('the proxy delays a request by at least the configured round-trip time', async () => {
  await proxy.setRtt(60);
  const startedAt = performance.now();
  const response = await fetch(`http://127.0.0.1:${proxy.port}/_up`);
  await response.text();
  // Timers can fire up to 2 ms early.
  assert.ok(performance.now() - startedAt > 58);
  await proxy.setRtt(0);
});

test('the sample notes are deterministic, and the embedded server stores them unchanged', async () => {
  const { leaves, counts } = await createSampleNotes(300);
  assert.deepEqual((await createSampleNotes(300)).leaves, leaves);
  assert.ok(counts.conflicts && counts.deleted && counts.attachments);

  const local = createMemoryDb();
  const remote = new PouchDB(`${server.url}sample-notes`);
  await local.bulkDocs(leaves, { new_edits: false });
  await remote.bulkDocs(leaves, { new_edits: false });
  const expected = await takeSnapshot(local);
  assert.deepEqual(diffSnapshots(expected, await takeSnapshot(remote)), []);

  const replica = createMemoryDb();
  await replica.replicate.from(remote);
  assert.deepEqual(diffSnapshots(expected, await takeSnapshot(replica)), []);
  assert.deepEqual(
    getLeafRevs(await local.changes({ style: 'all_docs' })),
    getLeafRevs(await replica.changes({ style: 'all_docs' })),
  );
});

test('the terminal demo counts a document with conflicts once', async () => {
  const { leaves, counts } = await createSampleNotes(60);
  assert.ok(leaves.length > counts.notes);
  const url = `${server.url}conflicts`;
  await new PouchDB(url).bulkDocs(leaves, { new_edits: false });
  const script = new URL('../../tools/demo/pull-child.mjs', import.meta.url);
  for (const params of [
    { variant: 'builtin', injectFailure: false },
    { variant: 'plugin', injectFailure: false },
    { variant: 'plugin', injectFailure: true },
  ]) {
    const { docs } = await withChild(script, (child) => child.call('pull', { ...params, url }));
    assert.equal(docs, counts.notes, JSON.stringify(params));
  }
});

test('the embedded server reports unknown revisions in _bulk_get as not_found', async () => {
  const db = new PouchDB(`${server.url}missing`);
  const { rev } = await db.put({ _id: 'a' });
  const docs = [
    { id: 'a', rev: '7-unknown' },
    { id: 'b', rev: '1-x' },
    { id: 'a', rev },
  ];
  for (const latest of [true, false]) {
    const { results } = await db.bulkGet({ docs, revs: true, latest });
    const outcomes = results.map(
      ({ docs: [{ ok, error }] }) => ok?._rev ?? error.error ?? error.name,
    );
    assert.deepEqual(outcomes, ['not_found', 'not_found', rev]);
  }
});

test('fetchRemoteInfo rejects invalid URLs without creating the database or showing the password', async () => {
  const { origin, url } = server;
  /** @type {[input: string, message: RegExp][]} */
  const cases = [
    ['notes', /not a URL/],
    ['ftp://h/x', /http or https/],
    [origin, /name of a database/],
    [`${origin}/x`, /requires a user/],
    [`${url.replace('me:', 'you:')}x`, /does not accept this user/],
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
