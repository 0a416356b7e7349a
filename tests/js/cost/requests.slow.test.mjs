// The number of requests in a pull, and their headers and query parameters. A header or parameter
// that the built-in replicator does not send can break an existing server or CORS configuration.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { recordEvents } from '../../support/record-events.mjs';
import { createLocalDb, createPouchVariants } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

/** @typedef {import('../../../tools/servers/fake-couchdb/request-log.mjs').LogEntry} LogEntry */

const { builtin, withWasm } = createPouchVariants();

/** Headers that the HTTP client adds by itself, whichever replicator uses it. */
const HTTP_CLIENT_HEADERS = new Set([
  'host',
  'connection',
  'accept-encoding',
  'user-agent',
  'accept-language',
  'sec-fetch-mode',
  'content-length',
  'transfer-encoding',
  'keep-alive',
]);

/**
 * Pulls, asserts that the pull succeeded, and returns its result.
 * @param {PouchDB.Database} db
 * @param {PouchDB.Database | string} source
 * @param {PouchDB.Replication.ReplicateOptions} [options]
 */
async function pull(db, source, options) {
  const { result, error } = await recordEvents(db.replicate.from(source, options)).ended;
  assert.equal(error, undefined);
  return result;
}

/** @param {LogEntry} request */
function formatRequest({ method, url }) {
  return `${method} ${url}`;
}

/**
 * Returns the header names that the replicator chose to send.
 * @param {LogEntry} request
 */
function getReplicatorHeaders({ headers }) {
  return Object.keys(headers).filter((name) => !HTTP_CLIENT_HEADERS.has(name));
}

/**
 * Whether a request has a query parameter that the plugin sends only to CouchDB.
 * @param {LogEntry} request
 */
function hasCouchDBOnlyParam({ query }) {
  return 'seq_interval' in query || 'r' in query;
}

for (const hasAttachments of [false, true]) {
  const suffix = hasAttachments ? ', not counting attachments' : '';
  test(`an initial pull of 1,000 documents needs at most 10 requests${suffix}`, async (t) => {
    const docs = makeDocs(1000);
    if (hasAttachments) {
      for (const doc of docs.slice(0, 3)) {
        Object.assign(doc, { _attachments: { a: { content_type: 'image/png', data: 'AAAA' } } });
      }
    }
    const { couch, url } = await setupServer(t, { docs });

    const result = await pull(createLocalDb(t, withWasm), url);

    assert.equal(result.docs_written, 1000);
    // Attachments have URLs that start with /db/note, or are requested in bulk.
    const databaseRequestCount = couch.countRequests(/\/db\/(?!note|.*attachments=true)/);
    const serverInfoRequestCount = couch.countRequests(/ \/$/);
    assert.ok(
      databaseRequestCount + serverInfoRequestCount <= 10,
      couch.log.map(formatRequest).join('\n'),
    );
  });
}

for (const version of /** @type {const} */ ([8, 7])) {
  test(`an initial pull of 1,000 documents needs at most 10 requests, PouchDB ${version}`, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 1000 });

    const result = await pull(createLocalDb(t, createPouchVariants(version).withWasm), url);

    assert.equal(result.docs_written, 1000);
    assert.ok(couch.countRequests() <= 10, couch.log.map(formatRequest).join('\n'));
  });
}

test('reuses connections, unlike the built-in replicator', async (t) => {
  async function pullInSmallBatches(PouchDB) {
    const { couch, url } = await setupServer(t, { docs: 200 });
    await pull(createLocalDb(t, PouchDB), url, { batch_size: 10, batches_limit: 1 });
    const connectionIds = new Set(couch.log.map(({ connection }) => connection));
    return { requests: couch.log.length, connections: connectionIds.size };
  }

  const builtinCounts = await pullInSmallBatches(builtin);
  const pluginCounts = await pullInSmallBatches(withWasm);

  assert.equal(builtinCounts.connections, builtinCounts.requests);
  assert.ok(pluginCounts.connections < pluginCounts.requests / 2, JSON.stringify(pluginCounts));
});

test('an up-to-date pull needs no more requests than with the built-in replicator', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 20 });

  async function countSecondPullRequests(PouchDB) {
    const db = createLocalDb(t, PouchDB);
    await pull(db, url);
    couch.clearLog();
    await pull(db, url);
    return couch.countRequests();
  }

  const builtinCount = await countSecondPullRequests(builtin);
  const pluginCount = await countSecondPullRequests(withWasm);
  assert.ok(
    pluginCount <= builtinCount,
    `the plugin sent ${pluginCount} requests, the built-in replicator ${builtinCount}`,
  );
});

test('pulls from an empty database need no more requests than with the built-in replicator', async (t) => {
  async function countRequestsOfTwoPulls(PouchDB) {
    const { couch, url } = await setupServer(t);
    const db = createLocalDb(t, PouchDB);
    await pull(db, url);
    const first = couch.countRequests();
    await pull(db, url);
    return { first, second: couch.countRequests() - first };
  }

  const builtinCounts = await countRequestsOfTwoPulls(builtin);
  const pluginCounts = await countRequestsOfTwoPulls(withWasm);
  assert.ok(
    pluginCounts.first <= builtinCounts.first && pluginCounts.second <= builtinCounts.second,
    `request counts: ${JSON.stringify({ pluginCounts, builtinCounts })}`,
  );
});

test('sends no header that the built-in replicator does not, and no Content-Type with GET', async (t) => {
  const docs = makeDocs(50);
  Object.assign(docs[0], {
    _attachments: { 'a.txt': { content_type: 'text/plain', data: 'aGk=' } },
  });

  /** Pulls from a new server with credentials and a custom header, and returns that server. */
  async function pullFromNewServer(PouchDB, options) {
    const { couch } = await setupServer(t, { docs, users: { admin: 'secret' } });
    const remote = new PouchDB(couch.dbUrl('db', { user: 'admin' }), {
      headers: { 'X-Custom': 'yes' },
    });
    await pull(createLocalDb(t, PouchDB), remote, { ...options });
    return couch;
  }

  for (const options of [{}, { doc_ids: ['note-00003'] }, { selector: { text: 'number 4' } }]) {
    const builtinServer = await pullFromNewServer(builtin, options);
    const pluginServer = await pullFromNewServer(withWasm, options);

    const getUrlsWithContentType = pluginServer
      .findRequests(/^GET/)
      .filter(({ headers }) => headers['content-type'])
      .map(({ url }) => url);
    assert.deepEqual(getUrlsWithContentType, []);

    for (const request of [...builtinServer.log, ...pluginServer.log]) {
      assert.equal(request.headers['x-custom'], 'yes', formatRequest(request));
      assert.ok(request.headers.authorization, formatRequest(request));
    }

    const builtinHeaders = new Set(builtinServer.log.flatMap(getReplicatorHeaders));
    const pluginHeaders = new Set(pluginServer.log.flatMap(getReplicatorHeaders));
    const extraHeaders = [...pluginHeaders].filter((name) => !builtinHeaders.has(name));
    assert.deepEqual(extraHeaders, []);
  }
});

test('sends seq_interval and r only after identifying the server as CouchDB', async (t) => {
  // The first page of the feed has 1,000 rows, and is requested before the server is identified.
  const { couch, url, database } = await setupServer(t, { docs: 1500, roundTripMs: 10 });
  await pull(createLocalDb(t, withWasm), url);

  // Either response identifies CouchDB: `GET /` by the server's name, and `GET /db/` by the shard
  // information in `cluster`, which no other server has.
  const infoRequests = couch.findRequests(/^GET \/(db\/)?$/);
  const identifiedAt = Math.min(...infoRequests.map((request) => request.end));
  const couchDBOnlyRequests = couch.log.filter(hasCouchDBOnlyParam);
  assert.ok(couchDBOnlyRequests.some(({ query }) => 'seq_interval' in query));
  for (const request of couchDBOnlyRequests) {
    assert.ok(
      request.start >= identifiedAt,
      `${request.url} was sent before the server was identified`,
    );
  }

  // A server without either characteristic never gets these parameters.
  couch.faults.add({
    when: { path: /^\/$/ },
    times: Infinity,
    action: faults.mapJson(({ version }) => ({ server: 'other', version })),
  });
  couch.faults.add({
    when: { path: /^\/db\/$/ },
    times: Infinity,
    action: faults.mapJson(({ cluster: _cluster, ...info }) => info),
  });
  database.bulkDocs(makeDocs(300, 2000));
  couch.clearLog();

  const result = await pull(createLocalDb(t, withWasm), url);

  assert.equal(result.docs_written, 1800);
  assert.deepEqual(couch.log.filter(hasCouchDBOnlyParam).map(formatRequest), []);
});

test('does not send seq_interval with a filter', async (t) => {
  for (const filterOptions of [
    { doc_ids: makeDocs(40).map(({ _id }) => _id) },
    { selector: { text: { $gt: 'number 5' } } },
  ]) {
    const { couch, url } = await setupServer(t, { docs: 200 });

    await pull(createLocalDb(t, withWasm), url, { ...filterOptions, batch_size: 10 });

    const sentSeqInterval = couch.log.some(({ query }) => 'seq_interval' in query);
    assert.equal(sentSeqInterval, false);
  }
});

test('requests each revision and each URL only once', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 700 });

  await pull(createLocalDb(t, withWasm), url);

  const requestedRevisions = couch
    .findRequests(/_bulk_get/)
    .flatMap(({ bodyJSON }) => bodyJSON.docs)
    .map(({ id, rev }) => `${id} ${rev}`);
  assert.equal(new Set(requestedRevisions).size, requestedRevisions.length);
  assert.equal(requestedRevisions.length, 700);

  const reads = couch.findRequests(/^GET .*(_local|_changes|\/db\/$| \/$)/).map(formatRequest);
  const repeatedReads = reads.filter((read, index) => reads.indexOf(read) !== index);
  assert.deepEqual(repeatedReads, [], 'a URL was requested more than once');
});
