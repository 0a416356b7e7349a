// A common interface for a database on a real or a fake CouchDB, so that the tests in
// tests/support/suites can run against both.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { basicAuthorization } from '../../tools/servers/couchdb.mjs';
import { startFakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs';
import { takeServerSnapshot, takeSnapshot } from './snapshot.mjs';

/**
 * Returns a unique name for a database or a user. Names are never reused, because CouchDB can
 * respond with 500 for a database that has just been recreated.
 */
export const uniqueName = () => `fast-sync-test-${randomBytes(8).toString('hex')}`;

/**
 * Sends a request and returns the parsed response body.
 *
 * @param {string} method
 * @param {string} href May contain credentials.
 * @param {unknown} [body] Bytes, or a value to send as JSON.
 * @param {Record<string, string>} [headers]
 * @returns {Promise<any>}
 * @throws An error with the HTTP `status` if the response is not successful.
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

/** A database that is accessed over HTTP, without PouchDB. */
export class ServerDatabase {
  /** @param {string} url */
  constructor(url) {
    this.url = url;
  }

  /**
   * Calls {@link requestJson} with a path relative to the database's URL.
   *
   * @param {string} method
   * @param {string} path
   * @param {unknown} [body]
   * @param {Record<string, string>} [headers]
   */
  request(method, path, body, headers) {
    return requestJson(method, this.url + path, body, headers);
  }

  /** @param {string} id */
  get(id) {
    return this.request('GET', documentPath(id));
  }

  /**
   * @param {Record<string, any>} doc
   * @returns {Promise<string>} The new revision.
   */
  async put(doc) {
    const { rev } = await this.request('PUT', documentPath(doc._id), doc);
    return rev;
  }

  /** @param {Record<string, any>} doc The document to delete, with `_id` and `_rev`. */
  async remove(doc) {
    await this.request('DELETE', `${documentPath(doc._id)}?rev=${doc._rev}`);
  }

  /**
   * Uploads an attachment with `Content-Encoding: gzip`.
   *
   * @param {string} id
   * @param {string} rev
   * @param {string} name
   * @param {{ type: string, bytes: any }} attachment `bytes` is the uncompressed content.
   */
  async putCompressed(id, rev, name, { type, bytes }) {
    const encodedName = name.split('/').map(encodeURIComponent).join('/');
    const path = `${documentPath(id)}/${encodedName}?rev=${rev}`;
    await this.request('PUT', path, gzipSync(bytes), {
      'content-type': type,
      'content-encoding': 'gzip',
    });
  }

  /**
   * Writes documents, and asserts that none is rejected.
   *
   * @param {object[]} docs
   * @param {{ new_edits?: boolean }} [options]
   */
  async bulkDocs(docs, options) {
    if (docs.length === 0) return;
    const rows = await this.request('POST', '/_bulk_docs', { docs, ...options });
    assert.deepEqual(
      rows.filter((row) => row.error),
      [],
    );
  }

  /**
   * Stores existing revisions with `new_edits: false`, as a replicator does.
   *
   * @param {object[]} docs
   */
  async putRevisions(docs) {
    await this.bulkDocs(docs, { new_edits: false });
  }

  /**
   * Adds a validation function that rejects writes with 403 if a condition holds.
   *
   * @param {string} condition A JavaScript expression that may use `doc` and `user`.
   */
  async rejectWrites(condition) {
    const validate = `function (doc, old, user) { if (${condition}) throw { forbidden: 'no' }; }`;
    await this.put({ _id: '_design/validation', validate_doc_update: validate });
  }

  /**
   * Removes documents without leaving tombstones. Each document must have only one leaf.
   *
   * @param {string[]} ids
   */
  async purge(ids) {
    const { rows } = await this.request('POST', '/_all_docs', { keys: ids });
    await this.request(
      'POST',
      '/_purge',
      Object.fromEntries(rows.map(({ id, value }) => [id, [value.rev]])),
    );
  }

  /** Starts a compaction, which removes the bodies of all revisions that are not leaves. */
  async compact() {
    await this.request('POST', '/_compact', {});
  }

  /** @returns {Promise<number>} */
  async docCount() {
    const info = await this.request('GET', '');
    return info.doc_count;
  }

  /**
   * Returns the replication checkpoints, ignoring CouchDB's internal `_local` documents.
   *
   * @returns {Promise<any[]>}
   */
  async checkpoints() {
    const { rows } = await this.request('GET', '/_local_docs?include_docs=true');
    return rows.map(({ doc }) => doc).filter((doc) => 'session_id' in doc);
  }

  /**
   * Returns every leaf revision in the database, with its history.
   *
   * @param {{ attachments: boolean }} options Whether to include attachment data instead of stubs.
   * @returns {Promise<any[]>}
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

  /** Takes a snapshot without using PouchDB, so that it is independent of the code under test. */
  async snapshot() {
    const leaves = await this.leaves({ attachments: true });
    return takeSnapshot({
      info: () => this.request('GET', ''),
      // A cluster may repeat rows on later pages, so the first one has all of them.
      changes: ({ since }) =>
        since
          ? { results: [] }
          : this.request('GET', '/_changes?style=all_docs&include_docs=true&conflicts=true'),
      get: (id) => leaves.filter((leaf) => leaf._id === id).map((leaf) => ({ ok: leaf })),
    });
  }

  async destroy() {
    await this.request('DELETE', '');
  }
}

/**
 * A database on a dedicated fake server. It accesses the server's `state` directly if that is
 * faster than HTTP, or if the fake lacks the endpoint.
 */
export class FakeDatabase extends ServerDatabase {
  #couch;

  /** @param {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} couch */
  constructor(couch) {
    super(couch.dbUrl('db'));
    this.#couch = couch;
    this.state = couch.db('db');
  }

  /** @param {object[]} docs */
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
 * The real or fake server against which a shared test suite runs.
 *
 * @typedef {object} TestServer
 * @property {string} version The CouchDB version.
 * @property {() => Promise<ServerDatabase>} createDatabase The caller must destroy the database.
 * @property {<T>(json: T) => T} toStorable Replaces JSON values that the server cannot store.
 */

/** @type {TestServer} */
export const fakeServer = {
  version: '3.5.2',
  createDatabase: async () => new FakeDatabase(await startFakeCouchDB()),
  toStorable: (json) => json,
};

/**
 * Returns a `TestServer` for a real CouchDB.
 *
 * @param {string} url The server's URL, with an admin's credentials.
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

/**
 * Returns whether the server's version is at least `minVersion`.
 *
 * @param {TestServer} server
 * @param {string} minVersion
 */
export function hasVersion({ version }, minVersion) {
  return version.localeCompare(minVersion, 'en', { numeric: true }) >= 0;
}

/**
 * Creates a database that is destroyed when the test ends.
 *
 * @param {import('node:test').TestContext} t
 * @param {TestServer} server
 * @param {object[]} [docs]
 */
export async function createTestDatabase(t, server, docs = []) {
  const database = await server.createDatabase();
  t.after(() => database.destroy());
  await database.bulkDocs(docs);
  return database;
}

/**
 * Calls `callback` with a new database, and destroys the database afterwards.
 *
 * @template T
 * @param {TestServer} server
 * @param {(database: ServerDatabase) => Promise<T>} callback
 */
export async function withDatabase(server, callback) {
  const database = await server.createDatabase();
  try {
    return await callback(database);
  } finally {
    await database.destroy();
  }
}

/** @param {string} id */
function documentPath(id) {
  return `/${encodeURIComponent(id).replace(/^(_design|_local)%2F/, '$1/')}`;
}
