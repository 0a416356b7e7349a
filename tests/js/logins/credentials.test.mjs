// Tests that credentials appear only in requests. They must not leak into stored documents, IDs or
// events, not even as a hash.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { createLocalDb, createPouchVariants } from '../../support/pouchdb.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = createPouchVariants();

/** Characters that have a special meaning in a URL, or that must be encoded there. */
const SPECIAL_CHARACTERS = [...'/?#:@%&=+\\ []ü'];

const SYNC_EVENTS = [
  'status',
  'change',
  'checkpoint',
  'paused',
  'denied',
  'requestError',
  'error',
  'complete',
];

/**
 * Generates a password with a distinctive part on each side of `separator`. Searching for the parts
 * finds a leak even if the password was split or encoded.
 *
 * @param {string} separator
 * @param {string} [seed]
 */
function generatePassword(separator, seed = '') {
  const hash = createHash('sha256')
    .update(separator + seed)
    .digest('hex');
  const parts = [`p${hash.slice(0, 12)}`, `q${hash.slice(12, 24)}`];
  return { password: parts.join(separator), parts };
}

/**
 * Inserts the user name `anna` and a password into a URL, without encoding the password.
 *
 * @param {string} url
 * @param {string} password
 */
function addCredentials(url, password) {
  return url.replace('://', `://anna:${password}@`);
}

/**
 * Returns an array that receives a copy of every `_local` document that is written to `db`.
 *
 * @param {{ _putLocal: Function }} db
 */
function recordLocalWrites(db) {
  /** @type {object[]} */
  const writtenDocs = [];
  const originalPutLocal = db._putLocal;
  db._putLocal = (doc, ...rest) => {
    writtenDocs.push(structuredClone(doc));
    return originalPutLocal.call(db, doc, ...rest);
  };
  return writtenDocs;
}

/**
 * Runs a sync and returns everything that an app can observe: event arguments, active tasks, the
 * status and the statistics.
 *
 * @param {ReturnType<typeof createLocalDb>} db
 * @param {string | PouchDB.Database} remote
 * @returns {Promise<unknown[]>}
 */
async function recordSync(db, remote) {
  const emitted = [];
  const sync = db.sync(remote);
  for (const emitter of [sync, sync.push, sync.pull]) {
    for (const eventName of SYNC_EVENTS) {
      emitter.on(eventName, (value) => emitted.push(value, structuredClone(db.activeTasks.list())));
    }
  }
  await sync;
  return [...emitted, sync.fastSync.status, sync.fastSync.stats];
}

/**
 * Returns the sorted IDs and property names that occur anywhere in the documents. Array indices and
 * `_rev` are left out, because they depend on how often a document was written.
 *
 * @param {object[]} docs
 * @returns {string[]}
 */
function listIdsAndKeys(docs) {
  const names = new Set();
  // The replacer function visits every nested property.
  JSON.stringify(docs, (key, value) => {
    const isIgnored = /^(\d{0,3}|_rev)$/.test(key);
    const holdsId = /^(_id|id|key)$/.test(key);
    if (!isIgnored) names.add(holdsId ? String(value) : key);
    return value;
  });
  return [...names].sort();
}

/**
 * Asserts that no secret occurs in `value`, including its nested and non-enumerable properties.
 *
 * @param {unknown} value
 * @param {string[]} secrets
 */
function assertNoSecrets(value, secrets) {
  const lines = inspect(value, {
    depth: null,
    showHidden: true,
    maxArrayLength: null,
    maxStringLength: null,
  }).split('\n');
  const leakingLines = lines.filter((line) => secrets.some((secret) => line.includes(secret)));
  assert.deepEqual(leakingLines, []);
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  describe(`credentials (${variant})`, { concurrency: 4, timeout: 120_000 }, () => {
    const passwordLocations = [
      {
        description: 'an unencoded password in the URL',
        separator: '/?#',
        createRemote: (server, password) => `${addCredentials(server, password)}/db`,
      },
      {
        description: 'an encoded password in the URL',
        separator: SPECIAL_CHARACTERS.join(''),
        createRemote: (server, password) =>
          `${addCredentials(server, encodeURIComponent(password))}/db`,
      },
      {
        description: 'a password in the `prefix` option',
        separator: '/',
        createRemote: (server, password) =>
          new PouchDB('db', { prefix: addCredentials(server, password) }),
      },
      {
        description: 'a password in the `auth` option',
        separator: ':@',
        createRemote: (server, password) =>
          new PouchDB(`${server}/db`, { auth: { username: 'anna', password } }),
      },
    ];

    for (const { description, separator, createRemote } of passwordLocations) {
      test(`neither stores nor emits ${description}`, async (t) => {
        const { password, parts } = generatePassword(separator);
        const { couch, database } = await setupServer(t, {
          docs: 3,
          users: { anna: { password, roles: ['_admin'] } },
        });
        const db = createLocalDb(t, PouchDB);
        const writtenDocs = recordLocalWrites(db);
        await db.put({ _id: 'local-doc' });

        // Record a successful sync, and then one with a 401 response for each of these endpoints.
        const emitted = [await recordSync(db, createRemote(couch.url, password))];
        assert.equal(database.docs.size, 4);
        for (const path of [/^\/$/, /_changes/, /_local/, /_bulk_docs/]) {
          const fault = couch.faults.add({
            when: { path },
            times: Infinity,
            action: faults.html(401),
          });
          await db.post({});
          emitted.push(await recordSync(db, createRemote(couch.url, password)));
          fault.remove();
        }

        const basicAuthToken = Buffer.from(`anna:${password}`).toString('base64');
        assertNoSecrets([writtenDocs, emitted, database], [...parts, basicAuthToken]);
      });
    }

    for (const separator of ['@', ':']) {
      test(`neither stores nor emits a password that PouchDB misparses because of "${separator}"`, async (t) => {
        const { password, parts } = generatePassword(separator);
        const db = createLocalDb(t, PouchDB);
        const writtenDocs = recordLocalWrites(db);

        // If the password contains a colon, PouchDB parses the user name as the host and the
        // password's leading digit as the port.
        const emitted = await recordSync(db, `http://localhost:1${password}@localhost:1/db`);

        assert.ok(emitted.some((value) => value instanceof Error));
        assertNoSecrets([writtenDocs, emitted], parts);
      });
    }

    test('stores IDs and keys that do not depend on the password', async (t) => {
      const { couch, url } = await setupServer(t, { docs: 3, users: {} });

      /** @param {string} seed */
      async function recordWritesWithNewPassword(seed) {
        const { password } = generatePassword('/', seed);
        couch.auth.users.anna = { password, roles: ['_admin'] };
        const db = createLocalDb(t, PouchDB);
        // Replication IDs depend on the database ID, so it must be the same in both runs.
        db.id = async () => 'fixed-database-id';
        const writtenDocs = recordLocalWrites(db);
        await recordSync(db, addCredentials(url, password));
        return writtenDocs;
      }

      const firstWrites = await recordWritesWithNewPassword('one');
      const secondWrites = await recordWritesWithNewPassword('two');
      // The status document, which holds the time of the last sync, is written after completion.
      const hasStatusDoc = (docs) => listIdsAndKeys(docs).some((name) => name.includes('status'));
      while (!hasStatusDoc(firstWrites) || !hasStatusDoc(secondWrites)) {
        await sleep(10, undefined, { signal: t.signal });
      }

      assert.deepEqual(listIdsAndKeys(firstWrites), listIdsAndKeys(secondWrites));
    });
  });
}
