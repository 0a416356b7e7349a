// Tests that a response which never ends fails the call, and that large real ones do not.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request as forward } from 'node:http';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { test } from 'node:test';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor } from '../../support/record-events.mjs';

const { withWasm } = getPouchVariants(9);
const MIB = 1024 * 1024;
const FILLER = Buffer.alloc(MIB, 'x');

/** Keeps the test bounded if the plugin has no limit. */
const MAX_SENT_BYTES = 400 * MIB;

/**
 * @typedef {object} EndlessResponse
 * @property {RegExp} path Selects the requests that get it.
 * @property {string} start Is followed by filler.
 * @property {number} [status]
 * @property {string} [type]
 */

/**
 * Starts a gateway in front of a database. `completions` has an entry for each endless response:
 * `undefined` while it is open, and then whether the client has read all of it.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} databaseUrl
 * @param {EndlessResponse} endless
 */
async function startGateway(t, databaseUrl, { path, start, status = 200, type }) {
  const completions = [];
  function* generateBody() {
    yield Buffer.from(start);
    for (let sent = 0; sent < MAX_SENT_BYTES; sent += MIB) yield FILLER;
  }
  const server = createServer((request, response) => {
    const { method, headers, url = '' } = request;
    if (path.test(url)) {
      const index = completions.push(undefined) - 1;
      response.writeHead(status, { 'content-type': type ?? 'application/json' });
      pipeline(Readable.from(generateBody()), response).then(
        () => (completions[index] = true),
        () => (completions[index] = false),
      );
      return;
    }
    const upstream = forward(new URL(url, databaseUrl), { method, headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    request.pipe(upstream.on('error', () => response.destroy()));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  const url = new URL(databaseUrl);
  url.port = String(/** @type {import('node:net').AddressInfo} */ (server.address()).port);
  return { url: url.href, completions };
}

/** @param {number} byteCount */
function makePhotoDoc(byteCount, _id = 'photo') {
  const data = Buffer.alloc(byteCount, _id).toString('base64');
  return { _id, _attachments: { file: { content_type: 'image/jpeg', data } } };
}

const SMALL_PHOTOS = makeDocs(20).map(({ _id }) => makePhotoDoc(100, _id));
const MULTIPART_START =
  '--a\r\nContent-Type: multipart/related; boundary="b"\r\n\r\n' +
  '--b\r\nContent-Type: application/json\r\n\r\n{}\r\n' +
  '--b\r\nContent-Disposition: attachment; filename="file"\r\n\r\n';

/** @type {Record<string, EndlessResponse & { docs?: object[], isPush?: boolean }>} */
const RESPONSES = {
  'a web page in place of the feed': { path: /_changes/, start: '<html>', type: 'text/html' },
  'a row of the feed': { path: /_changes/, start: '{"results":[{"id":"' },
  'a document': { path: /_bulk_get/, start: '{"results":[{"id":"' },
  'an error page': { path: /_bulk_get/, start: '<html>', status: 502 },
  'a login page': { path: /_changes/, start: '<html>', status: 401 },
  'a checkpoint': { path: /_local/, start: '{"history":"' },
  'a diff': { path: /_revs_diff/, start: '{"', isPush: true },
  'the response to an upload': { path: /_bulk_docs/, start: '["', isPush: true },
  'an attachment': { path: /photo\/file/, start: '', docs: [makePhotoDoc(MIB)] },
  'an attachment in JSON': {
    path: /attachments=true/,
    start: '{"results":[{"id":"',
    docs: SMALL_PHOTOS,
  },
  'an attachment in a multipart response': {
    path: /attachments=true/,
    start: MULTIPART_START,
    type: 'multipart/mixed; boundary="a"',
    docs: SMALL_PHOTOS,
  },
};

for (const [name, { docs = makeDocs(20), isPush, ...endless }] of Object.entries(RESPONSES)) {
  test(`fails, and closes the connection, if ${name} never ends`, async (t) => {
    const server = await setupServer(t, { docs });
    const { url, completions } = await startGateway(t, server.url, endless);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(20, 100));

    const replication = isPush ? db.replicate.to(url) : db.replicate.from(url);

    await assert.rejects(Promise.resolve(replication), {
      code: 'fast_sync_response_too_large',
      message: /is larger than \d+ MiB/,
    });
    await waitFor(t, () => !completions.includes(undefined));
    assert.ok(!completions.includes(true), 'no response should be read to its end');
    // A request that PouchDB would not send may be followed by one that it would.
    assert.ok(completions.length <= 2, `${completions.length} requests`);
  });
}

test('pulls a document of 64 MiB', async (t) => {
  const text = 'x'.repeat(64 * MIB);
  const { url } = await setupServer(t, { docs: [{ _id: 'large', text }] });
  const db = createLocalDb(t, withWasm);

  await db.replicate.from(url);

  assert.ok((await db.get('large')).text === text);
});

test('pulls an attachment beyond the limit for documents, if its stub explains it', async (t) => {
  const server = await setupServer(t, { docs: [makePhotoDoc(20 * MIB)] });
  const db = createLocalDb(t, withWasm);
  const decodedBytes = 260 * MIB;
  const fetch = async (url, init) =>
    url.includes('photo/file')
      ? new Response(new Uint8Array(decodedBytes))
      : withWasm.fetch(url, init);

  await db.replicate.from(new withWasm(server.url, { fetch }));

  assert.equal((await db.get('photo'))._attachments.file.length, decodedBytes);
});
