// Tests that sequences are treated as opaque: any JSON value that a server returns as a sequence
// must be sent back unchanged as `since`.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testParity, getPouchVariants } from '../../support/parity.mjs';
import { recordEvents } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

/**
 * @typedef {object} SequenceFormat
 * @property {(serverSeq: string) => unknown} encode - Converts a sequence of the fake server.
 * @property {(since: string) => string} decode - Converts a client's `since` parameter back.
 */

const SPECIAL_CHARACTERS = ' &=+%20"ü🍏';

/** @type {Map<number, string>} */
const serverSeqsByNumber = new Map();

/** @type {Record<string, SequenceFormat>} */
const SEQUENCE_FORMATS = {
  numbers: {
    encode(serverSeq) {
      const number = parseInt(serverSeq, 10);
      serverSeqsByNumber.set(number, serverSeq);
      return number;
    },
    decode: (since) => serverSeqsByNumber.get(Number(since)) ?? since,
  },
  arrays: {
    encode: (serverSeq) => [parseInt(serverSeq, 10), serverSeq],
    decode: (since) => (since === '0' ? '0' : JSON.parse(since)[1]),
  },
  'strings with special characters': {
    encode: (serverSeq) => `${serverSeq}${SPECIAL_CHARACTERS}`,
    decode: (since) => since.replace(SPECIAL_CHARACTERS, ''),
  },
};

/**
 * Opens a remote database whose `fetch` translates the fake server's sequences to another format.
 *
 * @param {import('../../support/parity.mjs').ParityContext['PouchDB']} PouchDB
 * @param {string} url
 * @param {SequenceFormat} format
 */
function openWithSequenceFormat(PouchDB, url, { encode, decode }) {
  return new PouchDB(url, {
    async fetch(requestUrl, options) {
      const serverUrl = requestUrl.replace(
        /([?&]since=)([^&]*)/,
        (_match, prefix, since) => prefix + encodeURIComponent(decode(decodeURIComponent(since))),
      );
      const response = await PouchDB.fetch(serverUrl, options);
      const containsSequences = /_changes|\/db\/$/.test(requestUrl);
      if (!containsSequences) return response;

      const body = await response.json();
      if (body.last_seq) body.last_seq = encode(body.last_seq);
      if (body.update_seq) body.update_seq = encode(body.update_seq);
      for (const row of body.results ?? []) {
        if (row.seq !== null) row.seq = encode(row.seq);
      }
      const text = JSON.stringify(body);
      return {
        ok: response.ok,
        status: response.status,
        headers: response.headers,
        json: async () => JSON.parse(text),
        text: async () => text,
      };
    },
  });
}

for (const [formatName, format] of Object.entries(SEQUENCE_FORMATS)) {
  for (const batchSize of [undefined, 7]) {
    testParity(
      `resumes from sequences that are ${formatName} (batch_size: ${batchSize ?? 'default'})`,
      async ({ PouchDB, db, url, database, couch }) => {
        const remote = openWithSequenceFormat(PouchDB, url, format);
        const pull = () => recordEvents(db.replicate.from(remote, { batch_size: batchSize })).ended;

        const firstPull = await pull();
        assert.equal(firstPull.error, undefined);
        database.bulkDocs(makeDocs(5, 500));
        couch.clearLog();
        const secondPull = await pull();
        assert.equal(secondPull.error, undefined);

        const [changesRequest] = couch.findRequests(/_changes/);
        return {
          docsWritten: [firstPull.result.docs_written, secondPull.result.docs_written],
          resumedAt: parseInt(changesRequest.query.since, 10),
          lastSeqType: typeof secondPull.result.last_seq,
          isArrayPerChangeEvent: firstPull.changes.map((change) => Array.isArray(change.last_seq)),
        };
      },
      {
        docs: 40,
        check({ docsWritten, resumedAt }) {
          assert.deepEqual({ docsWritten, resumedAt }, { docsWritten: [40, 5], resumedAt: 40 });
        },
      },
    );
  }
}

test('skips no documents if a checkpoint contains the literal sequence "now"', async (t) => {
  const { database, url } = await setupServer(t, { docs: 3 });
  const db = createLocalDb(t, getPouchVariants(9).withWasm);
  await db.replicate.from(url);
  // The built-in replicator stores `since: 'now'` literally until it has written a batch.
  for (const [id, { body }] of database.localDocs) {
    const checkpointAtNow = {
      last_seq: 'now',
      history: [{ session_id: body['session_id'], last_seq: 'now' }],
    };
    Object.assign(body, checkpointAtNow);
    await db.put({ ...(await db.get(id)), ...checkpointAtNow });
  }
  database.bulkDocs(makeDocs(2, 100));

  const result = await db.replicate.from(url);

  assert.equal(result.docs_written, 2);
});
