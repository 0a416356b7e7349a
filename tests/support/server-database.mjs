// A database on a real or a fake CouchDB, behind one interface, for the tests in tests/support/suites.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { basicAuthorization } from '../../scripts/lib/couchdb.mjs';
import { startFakeCouchDB } from './fake-couchdb/index.mjs';
import { takeServerSnapshot, takeSnapshot } from './snapshot.mjs';

/** A name for a database or user. Never reused: CouchDB can return 500 for a database that was just recreated. */
export const uniqueName = () => `fast-sync-test-${randomBytes(8).toString('hex')}`;

/**
 * Sends a request and returns the parsed response. Errors have the HTTP `status`.
 * @param {string} method
 * @param {string} href may contain credentials
 * @param {any} [body] bytes, or a value to send as JSON
 * @param {Record<string, string>} [headers]
 * @returns {Promise<any>}
 */
export async function requestJson(method, href, body, headers = {}) {
  const url = new URL(href);
  const response = await fetch(url.origin + url.pathname + url.search, {
    method,
    body: body instanceof Uint8Array ? /** @type {any} */ (body) : JSON.stringify(body),
    headers: {
      accept: 'application/json',
      'content-type': 'application/json',
      authorization: basicAuthorization(url),
      ...headers,
    },
  });
  const text = await response.text();
  if (!response.ok)
    throw Object.assign(new Error(`${method} ${url.pathname}: ${response.status} ${text}`), {
      status: response.status,
    });
  return JSON.parse(text);
}

export class ServerDatabase {
  /** @param {string} url */
  constructor(url) {
    this.url = url;
  }

  /** @param {string} method @param {string} path @param {any} [body] @param {Record<string, string>} [headers] */
  request(method, path, body, headers) {
    return requestJson(method, this.url + path, body, headers);
  }

  /** @param {string} id */
  get(id) {
    return this.request('GET', documentPath(id));
  }

  /** @param {any} doc @returns {Promise<string>} the new revision */
  async put(doc) {
    const { rev } = await this.request('PUT', documentPath(doc._id), doc);
    return rev;
  }

  /** @param {any} doc */
  async remove(doc) {
    await this.request('DELETE', `${documentPath(doc._id)}?rev=${doc._rev}`);
  }

  /**
   * Adds an attachment that the client has gzipped.
   * @param {string} id @param {string} rev @param {string} name @param {{ type: string, bytes: any }} file
   */
  async putCompressed(id, rev, name, { type, bytes }) {
    const path = `${documentPath(id)}/${name.split('/').map(encodeURIComponent).join('/')}?rev=${rev}`;
    await this.request('PUT', path, gzipSync(bytes), {
      'content-type': type,
      'content-encoding': 'gzip',
    });
  }

  /** @param {any[]} docs @param {{ new_edits?: boolean }} [options] */
  async bulkDocs(docs, options) {
    if (docs.length === 0) return;
    const rows = await this.request('POST', '/_bulk_docs', { docs, ...options });
    assert.deepEqual(
      rows.filter((row) => row.error),
      [],
    );
  }

  /** Stores documents with their own revisions, as a replicator does. @param {any[]} docs */
  async putRevisions(docs) {
    await this.bulkDocs(docs, { new_edits: false });
  }

  /** Adds a validation function. @param {string} condition JavaScript that may use `doc` and `user` */
  async rejectWrites(condition) {
    const validate = `function (doc, old, user) { if (${condition}) throw { forbidden: 'no' }; }`;
    await this.put({ _id: '_design/validation', validate_doc_update: validate });
  }

  /** Removes documents that have one leaf, without a tombstone. @param {string[]} ids */
  async purge(ids) {
    const { rows } = await this.request('POST', '/_all_docs', { keys: ids });
    await this.request(
      'POST',
      '/_purge',
      Object.fromEntries(rows.map(({ id, value }) => [id, [value.rev]])),
    );
  }

  /** @returns {Promise<number>} */
  async docCount() {
    const info = await this.request('GET', '');
    return info.doc_count;
  }

  /** @returns {Promise<any[]>} the checkpoint documents, without the `_local` documents of CouchDB itself */
  async checkpoints() {
    const { rows } = await this.request('GET', '/_local_docs?include_docs=true');
    return rows.map(({ doc }) => doc).filter((doc) => 'session_id' in doc);
  }

  /**
   * @param {{ attachments: boolean }} options whether to include bytes instead of stubs
   * @returns {Promise<any[]>} every leaf, with its history
   */
  async leaves({ attachments }) {
    const changes = await this.request('GET', '/_changes?style=all_docs');
    const docs = changes.results.flatMap((row) =>
      row.changes.map(({ rev }) => ({ id: row.id, rev })),
    );
    if (docs.length === 0) return [];
    const { results } = await this.request(
      'POST',
      `/_bulk_get?revs=true&attachments=${attachments}`,
      { docs },
    );
    return results.map((result) => result.docs[0].ok);
  }

  /** Read without PouchDB, so that it is independent of the code under test. */
  async snapshot() {
    const leaves = await this.leaves({ attachments: true });
    return takeSnapshot({
      info: () => this.request('GET', ''),
      changes: () =>
        this.request('GET', '/_changes?style=all_docs&include_docs=true&conflicts=true'),
      get: (id) => leaves.filter((leaf) => leaf._id === id).map((leaf) => ({ ok: leaf })),
    });
  }

  async destroy() {
    await this.request('DELETE', '');
  }
}

/** Has a fake server to itself, and accesses its state directly where that is faster or there is no endpoint. */
export class FakeDatabase extends ServerDatabase {
  #couch;

  /** @param {import('./fake-couchdb/index.mjs').FakeCouchDB} couch */
  constructor(couch) {
    super(couch.dbUrl('db'));
    this.#couch = couch;
    this.state = couch.db('db');
  }

  /** @param {any[]} docs */
  async putRevisions(docs) {
    for (const doc of docs) this.state.bulkDocs([doc], { new_edits: false });
  }

  /** @param {string[]} ids */
  async purge(ids) {
    for (const id of ids) this.state.docs.delete(id);
  }

  async checkpoints() {
    return [...this.state.localDocs.keys()].map((id) => this.state.get(id));
  }

  async snapshot() {
    return takeServerSnapshot(this.state);
  }

  async destroy() {
    await this.#couch.stop();
  }
}

/**
 * What a shared test runs against.
 * @typedef {object} TestServer
 * @property {string} version of CouchDB
 * @property {() => Promise<ServerDatabase>} createDatabase the caller destroys it
 * @property {<T>(json: T) => T} toStorable replaces values that the server cannot store
 */

/** @type {TestServer} */
export const fakeServer = {
  version: '3.5.2',
  createDatabase: async () => new FakeDatabase(await startFakeCouchDB()),
  toStorable: (json) => json,
};

/**
 * @param {string} url of a real CouchDB, with an admin's credentials
 * @returns {Promise<TestServer & { url: string }>}
 */
export async function connectToRealServer(url) {
  const { version } = await requestJson('GET', url);
  return {
    url,
    version,
    async createDatabase() {
      const database = new ServerDatabase(`${url}/${uniqueName()}`);
      await database.request('PUT', '');
      return database;
    },
    // CouchDB rejects JSON with a lone surrogate. Encoding as UTF-8 replaces it.
    toStorable: (json) =>
      JSON.parse(JSON.stringify(json), (_key, value) =>
        typeof value === 'string' ? Buffer.from(value).toString() : value,
      ),
  };
}

/** @param {TestServer} server @param {string} minimum */
export function hasVersion({ version }, minimum) {
  return version.localeCompare(minimum, 'en', { numeric: true }) >= 0;
}

/**
 * A database that is destroyed when the test ends.
 * @param {import('node:test').TestContext} t
 * @param {TestServer} server
 * @param {any[]} [docs]
 */
export async function createTestDatabase(t, server, docs = []) {
  const database = await server.createDatabase();
  t.after(() => database.destroy());
  await database.bulkDocs(docs);
  return database;
}

/**
 * A database that is destroyed when `use` has settled.
 * @template T
 * @param {TestServer} server
 * @param {(database: ServerDatabase) => Promise<T>} use
 */
export async function withDatabase(server, use) {
  const database = await server.createDatabase();
  try {
    return await use(database);
  } finally {
    await database.destroy();
  }
}

/** @param {string} id */
function documentPath(id) {
  return `/${encodeURIComponent(id).replace(/^(_design|_local)%2F/, '$1/')}`;
}
