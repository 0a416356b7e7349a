// Sends the same random requests to the fake CouchDB and to a real one, and compares the responses.
// This covers cases that the recordings in tests/fixtures do not: unusual revision trees, stemmed
// histories, attachment stubs, tombstones and recreated documents.
//
// The environment variable SEED selects other requests, and ROUNDS sets the number of databases.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { basicAuthorization } from '../../tools/servers/couchdb.mjs';
import { sendRawRequest } from '../../tools/servers/fake-couchdb/raw-request.mjs';
import { startFakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs';
import { hasVersion, uniqueName } from '../support/server-database.mjs';
import { getDocPath, RequestGenerator, SeededRandom } from './support/request-generator.mjs';
import { server } from './support/server.mjs';

/** @typedef {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} FakeCouchDB */
/** @typedef {import('./support/request-generator.mjs').GeneratedRequest} GeneratedRequest */
/** @typedef {{ status: number, contentType: string, body: string }} TextResponse */

const SEED = Number(process.env.SEED ?? 1);
const ROUNDS = Number(process.env.ROUNDS ?? 12);
const REQUESTS_PER_ROUND = 14;

// If a replicated revision is already in the tree without a body, CouchDB's behavior depends on
// whether the database has validation functions, and it notices a changed design document only
// after a delay. A database therefore has either a validation function from the start, or never
// any design document.
const IDS_WITHOUT_DESIGN_DOC = ['a', 'b', 'c', 'ü/+'];
const IDS_WITH_DESIGN_DOC = ['a', 'b', '_design/d', 'ü/+'];
const VALIDATION_DOC = {
  validate_doc_update: 'function (doc) { if (doc.variant === 7) throw({forbidden: "rejected"}); }',
};

/** Before CouchDB 3.3, these endpoints respond differently than in 3.5, which the fake imitates. */
const ENDPOINTS_CHANGED_IN_3_3 = /_bulk_get|_revs_diff/;

/**
 * Sends a request to one server.
 * @param {string} serverUrl Includes an admin's credentials.
 * @param {GeneratedRequest} request
 * @returns {Promise<TextResponse>}
 */
async function sendRequest(serverUrl, { method, path, body, headers = {} }) {
  const url = new URL(serverUrl);
  const response = await sendRawRequest(url.origin, {
    method,
    path,
    headers: {
      accept: 'application/json',
      ...(body ? { 'content-type': 'application/json' } : {}),
      authorization: basicAuthorization(url),
      ...headers,
    },
    body: body ? JSON.stringify(body) : undefined,
  });
  return {
    status: response.status,
    contentType: response.headers['content-type'] ?? '',
    body: response.body.toString(),
  };
}

/**
 * Sends a request to both servers.
 * @param {FakeCouchDB} fakeCouch
 * @param {GeneratedRequest} request
 */
async function sendToBoth(fakeCouch, request) {
  const [realResponse, fakeResponse] = await Promise.all([
    sendRequest(server.url, request),
    sendRequest(`http://admin:secret@127.0.0.1:${fakeCouch.port}`, request),
  ]);
  return { realResponse, fakeResponse };
}

/**
 * Removes the parts of a response that may differ between two correct servers.
 * @param {string} path The path of the request.
 * @param {TextResponse} response
 */
function normalizeResponse(path, { status, contentType, body }) {
  if (status === 301) return { status };

  if (!contentType.startsWith('application/json')) {
    // Multipart boundaries are random.
    const boundary = /boundary="?([^"]*)/.exec(contentType)?.[1] ?? '';
    return {
      status,
      contentType: contentType.replace(boundary, 'OUTER'),
      body: body
        .replaceAll(boundary, 'OUTER')
        .replace(/(boundary=--|----)[0-9a-f]{32}/g, '$1INNER'),
    };
  }

  const json = JSON.parse(body);
  if (!path.includes('/_changes')) return { status, contentType, json };

  // Sequences are not compared, because their number also counts updates that changed nothing.
  const rows = json.results
    ?.map(({ seq: _seq, ...row }) => row)
    .sort((a, b) => (a.id < b.id ? -1 : 1));
  return { status, contentType, rows, pending: json.pending };
}

/**
 * Configures a new database on both servers, sends random requests, and compares the responses.
 * @param {FakeCouchDB} fakeCouch
 * @param {string} dbName
 * @param {number} seed
 */
async function compareRandomRequests(fakeCouch, dbName, seed) {
  const random = new SeededRandom(seed);

  const hasLowRevsLimit = random.chance(0.3);
  if (hasLowRevsLimit) {
    const revsLimit = 2 + random.integerBelow(4);
    await sendToBoth(fakeCouch, { method: 'PUT', path: `/${dbName}/_revs_limit`, body: revsLimit });
  }
  const docIds = random.chance(0.5) ? IDS_WITHOUT_DESIGN_DOC : IDS_WITH_DESIGN_DOC;
  if (docIds === IDS_WITH_DESIGN_DOC) {
    const path = getDocPath(dbName, '_design/v');
    await sendToBoth(fakeCouch, { method: 'PUT', path, body: VALIDATION_DOC });
  }
  // If a replicated history joins stemmed branches, the revisions that CouchDB keeps depend on the
  // order in which it repairs the tree. So only normal edits are made with a low `_revs_limit`.
  const allowReplicatedWrites = !hasLowRevsLimit;
  const generator = new RequestGenerator(random, { dbName, docIds, allowReplicatedWrites });

  /** @type {string[]} */
  const sentRequests = [];
  /** @param {GeneratedRequest} request */
  async function compareResponses(request) {
    if (!hasVersion(server, '3.3') && ENDPOINTS_CHANGED_IN_3_3.test(request.path)) return;
    sentRequests.push(JSON.stringify(request));
    const { realResponse, fakeResponse } = await sendToBoth(fakeCouch, request);
    assert.deepEqual(
      normalizeResponse(request.path, fakeResponse),
      normalizeResponse(request.path, realResponse),
      `with seed ${seed}, the responses to the last request differ:\n${sentRequests.join('\n')}`,
    );
  }

  for (let count = 0; count < REQUESTS_PER_ROUND; count += 1) {
    await compareResponses(generator.nextRequest());
    generator.pickLeaves(fakeCouch.db(dbName));
  }

  // Compare the final contents of the two databases.
  for (const id of docIds) {
    const path = `${getDocPath(dbName, id)}?open_revs=all&revs=true`;
    await compareResponses({ method: 'GET', path });
  }
  const changesPath = `/${dbName}/_changes?style=all_docs&include_docs=true`;
  await compareResponses({ method: 'GET', path: changesPath });
}

test('the fake CouchDB responds to random requests like a real one', async (t) => {
  const fakeCouch = await startFakeCouchDB({ users: { admin: 'secret' } });
  t.after(() => fakeCouch.stop());

  for (let round = 0; round < ROUNDS; round += 1) {
    const dbName = uniqueName();
    await sendToBoth(fakeCouch, { method: 'PUT', path: `/${dbName}` });
    try {
      await compareRandomRequests(fakeCouch, dbName, SEED + round);
    } finally {
      await sendToBoth(fakeCouch, { method: 'DELETE', path: `/${dbName}` });
    }
  }
});
