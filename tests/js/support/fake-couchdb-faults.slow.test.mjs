// Tests the fake CouchDB's features that a real server lacks: fault injection, latency, simulated
// database conditions and the request log. The replication tests depend on these features.

import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults, startFakeCouchDB } from '../../../tools/servers/fake-couchdb/index.mjs';
import '../../support/virtual-time.mjs';

/**
 * Options for `fetch()`. With `json`, the request is a POST of that value.
 * @typedef {RequestInit & { json?: object }} RequestOptions
 */

/** @type {import('../../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} */
let couch;

/** Gives each test of the enclosing suite its own server in `couch`. */
function useServer() {
  beforeEach(async () => {
    couch = await startFakeCouchDB();
  });
  afterEach(() => couch.stop());
}

/**
 * Sends a request to the current test's server.
 * @param {string} path
 * @param {RequestOptions} [options]
 */
function request(path, { json, ...init } = {}) {
  if (json === undefined) return fetch(couch.url + path, init);
  return fetch(couch.url + path, {
    method: 'POST',
    body: JSON.stringify(json),
    ...init,
    headers: { 'Content-Type': 'application/json', Accept: 'application/json', ...init.headers },
  });
}

/**
 * Sends a request and parses the response body.
 * @param {string} path
 * @param {RequestOptions} [options]
 */
async function requestJson(path, options) {
  const response = await request(path, options);
  return response.json();
}

/**
 * Creates a database with the documents "n0", "n1" and so on.
 * @param {string} name
 * @param {number} [docCount]
 */
function createDatabase(name, docCount = 3) {
  const db = couch.db(name);
  db.bulkDocs(Array.from({ length: docCount }, (_, n) => ({ _id: `n${n}`, n })));
  return db;
}

/**
 * Builds a `_bulk_get` request body for the winning revisions of all documents.
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} db
 */
function buildBulkGetBody(db) {
  return { docs: [...db.docs.values()].map(({ id, tree }) => ({ id, rev: tree.winner().rev })) };
}

describe('fake CouchDB: fault injection', () => {
  useServer();

  test('status() skips `after` requests and then fails `times` requests', async () => {
    const fault = couch.faults.add({
      when: { method: 'GET', path: /_up/ },
      after: 1,
      times: 2,
      action: faults.status(503, { error: 'busy', reason: 'Try later.' }, { 'Retry-After': '2' }),
    });
    const statuses = [];
    for (let i = 0; i < 4; i += 1) statuses.push((await request('/_up')).status);
    const loggedFaults = couch.log.map((entry) => entry.fault);
    assert.deepEqual(statuses, [200, 503, 503, 200]);
    assert.equal(fault.hits, 2);
    assert.deepEqual(loggedFaults, [null, 'status 503', 'status 503', null]);

    // `when` can also be a predicate.
    couch.faults.add({
      when: (entry) => entry.path === '/_up',
      action: faults.status(429, {}, { 'Retry-After': '7' }),
    });
    const response = await request('/_up');
    assert.equal(response.headers.get('retry-after'), '7');
  });

  test('resets the connection before or after handling the request', async () => {
    const db = couch.db('resets');
    const writeDoc = () => request('/resets/_bulk_docs', { json: { docs: [{ _id: 'a' }] } });

    couch.faults.add({ when: { path: /resets/ }, action: faults.resetBeforeHandling() });
    await assert.rejects(writeDoc());
    assert.equal(db.docs.size, 0);

    couch.faults.add({ when: { path: /resets/ }, action: faults.resetAfterHandling() });
    await assert.rejects(writeDoc());
    assert.equal(db.docs.size, 1);

    const loggedStatuses = couch.log.map((entry) => entry.status);
    assert.deepEqual(loggedStatuses, [null, null]);
  });

  test('truncate() shortens the body, and optionally resets the connection', async () => {
    const db = createDatabase('truncated');
    const bulkGet = () => request('/truncated/_bulk_get', { json: buildBulkGetBody(db) });

    couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.truncate(60) });
    const truncatedResponse = await bulkGet();
    assert.equal(truncatedResponse.status, 200);
    assert.equal((await truncatedResponse.text()).length, 60);

    couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.truncate(60, { reset: true }) });
    const resetResponse = await bulkGet();
    await assert.rejects(resetResponse.text());
  });

  test('html() responds with an HTML page, by default with status 502', async () => {
    couch.faults.add({ when: { path: /_up/ }, action: faults.html(200) });
    couch.faults.add({ when: { path: /_up/ }, action: faults.html() });

    const firstResponse = await request('/_up');
    assert.deepEqual(
      [firstResponse.status, firstResponse.headers.get('content-type')],
      [200, 'text/html; charset=utf-8'],
    );
    assert.match(await firstResponse.text(), /^<!doctype html>/);

    const secondResponse = await request('/_up');
    assert.equal(secondResponse.status, 502);
  });

  test('hang() sends no response until the client aborts', async () => {
    couch.faults.add({ when: { path: /_up/ }, action: faults.hang() });
    const controller = new AbortController();
    setTimeout(() => controller.abort(), 10_000);

    await assert.rejects(request('/_up', { signal: controller.signal }), { name: 'AbortError' });
    assert.equal((await request('/_up')).status, 200);
  });

  test('delay() delays only the matching request', async () => {
    couch.faults.add({ when: { path: /slow/ }, action: faults.delay(60) });

    const [delayedEndTime, otherEndTime] = await Promise.all([
      request('/_up?slow').then(() => performance.now()),
      request('/_up').then(() => performance.now()),
    ]);

    assert.ok(otherEndTime < delayedEndTime);
  });

  test('truncateResults() removes _bulk_get results, and unexpectedResult() adds one', async () => {
    const db = createDatabase('results');
    const fetchResultIds = async () => {
      const { results } = await requestJson('/results/_bulk_get', { json: buildBulkGetBody(db) });
      return results.map(({ id }) => id);
    };

    couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.truncateResults(2) });
    assert.deepEqual(await fetchResultIds(), ['n0', 'n1']);

    couch.faults.add({
      when: { path: /_bulk_get/ },
      action: faults.unexpectedResult({ first: true }),
    });
    assert.deepEqual(await fetchResultIds(), ['unexpected', 'n0', 'n1', 'n2']);

    assert.deepEqual(await fetchResultIds(), ['n0', 'n1', 'n2']);
  });

  test('reportMissing() makes _bulk_get report a document as missing once', async () => {
    const db = createDatabase('missing');
    couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.reportMissing(['n1']) });
    const fetchRevisions = async () => {
      const { results } = await requestJson('/missing/_bulk_get', { json: buildBulkGetBody(db) });
      return results.map(({ docs: [{ ok, error }] }) => ok?._rev ?? `${error.rev} ${error.reason}`);
    };

    const withFault = await fetchRevisions();
    const withoutFault = await fetchRevisions();

    const expected = withoutFault.map((rev, index) => (index === 1 ? `${rev} missing` : rev));
    assert.deepEqual(withFault, expected);
  });

  test('rowsWithoutChanges() removes the changes field from selected feed rows', async () => {
    createDatabase('rows');
    couch.faults.add({
      when: { path: /_changes/ },
      action: faults.rowsWithoutChanges((_row, index) => index === 1),
    });

    const { results } = await requestJson('/rows/_changes');

    const hasChangesField = results.map((row) => 'changes' in row);
    assert.deepEqual(hasChangesField, [true, false, true]);
  });
});

describe('fake CouchDB: latency and idle timeout', () => {
  useServer();

  test('roundTripMs delays the response, and can be changed while the server runs', async () => {
    couch.roundTripMs = 40;
    await request('/_up');
    const [entry] = couch.log;
    assert.equal(entry.end - entry.start, 40);

    couch.roundTripMs = 0;
    await request('/_up');
  });

  test('without keepAlive, a response closes its connection', async () => {
    couch.keepAlive = false;

    const response = await request('/_up');

    assert.equal(response.headers.get('connection'), 'close');
  });

  test('idleTimeout closes idle connections', async () => {
    couch.idleTimeout = 20;

    await (await request('/_up')).text();
    await sleep(60);
    await (await request('/_up')).text();

    const [firstEntry, secondEntry] = couch.log;
    assert.notEqual(firstEntry.connection, secondEntry.connection);
  });
});

describe('fake CouchDB: database behavior', () => {
  useServer();

  test('simulateReplicaLag() hides documents only from reads with r=1', async () => {
    const db = createDatabase('lagging');
    db.simulateReplicaLag(['n1'], { times: 1 });
    const fetchMissingIds = async (extraQuery) => {
      const path = `/lagging/_bulk_get?revs=true${extraQuery}`;
      const { results } = await requestJson(path, { json: buildBulkGetBody(db) });
      return results.filter(({ docs }) => docs[0].error?.reason === 'missing').map(({ id }) => id);
    };

    assert.deepEqual(await fetchMissingIds(''), []);
    assert.deepEqual(await fetchMissingIds('&r=1'), ['n1']);
    assert.deepEqual(await fetchMissingIds('&r=1'), []);
  });

  test('compact() removes non-leaf revisions, and latest=true returns their leaf', async () => {
    const db = couch.db('compacted');
    const { rev: firstRev } = db.put({ _id: 'a', version: 1 });
    db.put({ _id: 'a', _rev: firstRev, version: 2 });
    const fetchFirstRevision = async (query) => {
      const json = { docs: [{ id: 'a', rev: firstRev }] };
      const { results } = await requestJson(`/compacted/_bulk_get?${query}`, { json });
      return results[0].docs[0];
    };

    assert.equal((await fetchFirstRevision('')).ok.version, 1);
    db.compact();
    assert.equal((await fetchFirstRevision('')).error.reason, 'missing');
    assert.equal((await fetchFirstRevision('latest=true')).ok.version, 2);
  });

  test('setRevsLimit() limits the length of revision histories', () => {
    const db = couch.db('stemmed');
    db.setRevsLimit(3);

    let { rev } = db.put({ _id: 'a' });
    for (let edit = 0; edit < 5; edit += 1) rev = db.put({ _id: 'a', _rev: rev, edit }).rev;

    const [{ doc }] = db.leaves('a');
    assert.equal(doc._revisions.start, 6);
    assert.equal(doc._revisions.ids.length, 3);
  });

  test('onRequest can edit the database between two requests of a client', async () => {
    const db = createDatabase('busy');
    db.onRequest = (entry) => {
      if (/_bulk_get/.test(entry.path)) db.put({ ...db.get('n0'), changed: true });
    };

    const feed = await requestJson('/busy/_changes');
    const { results } = await requestJson('/busy/_bulk_get', { json: buildBulkGetBody(db) });

    const revInFeed = feed.results[0].changes[0].rev;
    assert.equal(results[0].docs[0].ok._rev, revInFeed);
    assert.notEqual(db.get('n0')._rev, revInFeed);
  });

  test('seq_interval selects the rows that have a seq by the remaining limit', async () => {
    createDatabase('interval', 7);
    const fetchIndexesWithSeq = async (query) => {
      const { results } = await requestJson(`/interval/_changes?${query}`);
      return results.flatMap((row, index) => (row.seq === null ? [] : [index]));
    };

    assert.deepEqual(await fetchIndexesWithSeq('limit=7&seq_interval=3'), [1, 4]);
    assert.deepEqual(await fetchIndexesWithSeq('limit=5&seq_interval=5'), [0]);
    assert.deepEqual(await fetchIndexesWithSeq('limit=5&seq_interval=6'), []);
  });

  test('rejects documents and requests that exceed the size limits', async () => {
    const limitedCouch = await startFakeCouchDB({
      limits: { maxDocumentSize: 100, maxRequestSize: 1000 },
    });
    const writeDocOfSize = async (textLength) => {
      const response = await fetch(`${limitedCouch.url}/db/_bulk_docs`, {
        method: 'POST',
        headers: { 'Content-Type': 'application/json' },
        body: JSON.stringify({ docs: [{ text: 'x'.repeat(textLength) }] }),
      });
      return response.json();
    };
    try {
      limitedCouch.db('db');
      assert.deepEqual((await writeDocOfSize(10))[0].ok, true);
      assert.equal((await writeDocOfSize(200)).error, 'document_too_large');
      assert.equal((await writeDocOfSize(2000)).error, 'too_large');
    } finally {
      await limitedCouch.stop();
    }
  });
});

describe('fake CouchDB: request log', () => {
  useServer();

  test('records requests, their sizes and the peak concurrency', async () => {
    couch.roundTripMs = 20;
    couch.db('logged');

    await Promise.all([
      request('/logged/_bulk_docs', { json: { docs: [{ _id: 'ü' }] } }),
      request('/logged/_changes?limit=2'),
      request('/logged'),
      request('/logged', {
        method: 'OPTIONS',
        headers: { Origin: 'http://a', 'Access-Control-Request-Method': 'GET' },
      }),
    ]);

    assert.equal(couch.countRequests(), 3);
    assert.equal(couch.countRequests(/^GET \/logged/), 2);
    assert.equal(couch.peakConcurrency(), 3);
    const [bulkDocsEntry] = couch.findRequests(/_bulk_docs/);
    assert.deepEqual(bulkDocsEntry.bodyJSON, { docs: [{ _id: 'ü' }] });
    assert.equal(bulkDocsEntry.bytesIn, Buffer.byteLength(JSON.stringify(bulkDocsEntry.bodyJSON)));
    assert.ok(bulkDocsEntry.bytesOut > 60);
    assert.deepEqual(couch.findRequests(/_changes/)[0].query, { limit: '2' });
  });

  test('counts CORS preflights separately, and accepts them only for allowed headers', async () => {
    const sendPreflight = (headerName) =>
      request('/_up', {
        method: 'OPTIONS',
        headers: {
          Origin: 'http://app',
          'Access-Control-Request-Method': 'POST',
          'Access-Control-Request-Headers': headerName,
        },
      });

    assert.equal((await sendPreflight('content-type')).status, 204);
    assert.equal((await sendPreflight('x-custom')).status, 405);
    assert.equal(couch.countRequests(), 0);
    assert.equal(couch.preflightCount, 2);

    const response = await request('/_up', { headers: { Origin: 'http://app' } });
    assert.equal(response.headers.get('access-control-allow-origin'), 'http://app');
  });
});
