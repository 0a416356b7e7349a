// The fake CouchDB, with the traits of other servers that a deployment can have.

import { FakeCouchDB } from '../../../tools/servers/fake-couchdb/index.mjs';
import { encodeSeq } from '../../../tools/servers/fake-couchdb/seq.mjs';
import { sleep } from './runtime.mjs';
import { QUOTA_PREFIX } from './scenario.mjs';

/** @import { FakeResponse, Request } from '../../../tools/servers/fake-couchdb/http.mjs' */
/** @import { LogEntry } from '../../../tools/servers/fake-couchdb/request-log.mjs' */

/** A slow feed is sent in this many parts. One for each row would cost too many timers. */
const SLOW_FEED_PARTS = 20;
/** A sequence of CouchDB in JSON. With one shard, its number is the update counter. */
const OPAQUE_SEQ = /"(\d+)-g1AAA[^"]*"/g;

export class Backend extends FakeCouchDB {
  #deployment;
  #onCrash;

  /**
   * @param {import('../../../tools/servers/fake-couchdb/index.mjs').FakeCouchDBOptions} options
   * @param {object} deployment
   * @param {boolean} [deployment.isExpressPouchDB] It needs a single shard.
   * @param {number} [deployment.filterMs] The time that a filter takes for each change.
   * @param {boolean} [deployment.buffersFeeds] A proxy only forwards a feed once it has ended.
   * @param {boolean} [deployment.hasQuota] See `QUOTA_PREFIX`.
   * @param {() => void} onCrash
   */
  constructor(options, deployment, onCrash) {
    super(options);
    this.#deployment = deployment;
    this.#onCrash = onCrash;
  }

  /**
   * @param {Request} request
   * @param {boolean} isTooLarge
   * @param {LogEntry} entry
   */
  async handle(request, isTooLarge, entry) {
    const { isExpressPouchDB, filterMs, buffersFeeds, hasQuota } = this.#deployment;
    const database = this.databases.get(request.segments[0]);
    const searchedBefore = database?.searchedChangeCount;
    const isChecked = hasQuota && request.segments[1] === '_bulk_docs';
    const denials = isChecked ? removeDocsOverQuota(database, request) : [];
    let response = isExpressPouchDB
      ? await this.#handleLikeExpressPouchDB(request, entry)
      : await super.handle(request, isTooLarge, entry);
    if (denials.length > 0 && Array.isArray(response.body))
      return { ...response, body: [...response.body, ...denials] };
    if (request.segments[1] !== '_changes' || response.status !== 200) return response;
    if (filterMs && request.query.filter)
      response = slowDown(response, (database.searchedChangeCount - searchedBefore) * filterMs);
    // The fake collects a stream whose body has to be transformed.
    return buffersFeeds ? { ...response, transformBody: (text) => text } : response;
  }

  /**
   * express-pouchdb has integer sequences, no multipart `_bulk_get`, and no cluster.
   *
   * @param {Request} request
   * @param {LogEntry} entry
   * @returns {Promise<FakeResponse>}
   */
  async #handleLikeExpressPouchDB(request, entry) {
    const headers = { Server: '', 'X-Powered-By': 'Express' };
    const [name, endpoint] = request.segments;
    if (!name) {
      const vendor = { name: 'PouchDB authors', version: '4.2.0' };
      const body = { 'express-pouchdb': 'Welcome!', version: '4.2.0', vendor, uuid: this.uuid };
      return { status: 200, headers, body };
    }
    const database = this.db(name);
    if (endpoint === '_bulk_get' && asksForLatestOfUnknownRevision(database, entry)) {
      this.#onCrash();
      return { status: 0, headers, reset: true };
    }
    if (endpoint === '_bulk_get')
      request.headers = { ...request.headers, accept: 'application/json' };
    if (/^\d+$/.test(request.query.since))
      request.query.since = encodeSeq(database.uuid, [Number(request.query.since)]);

    const answer = await super.handle(request, false, entry);
    const response = { ...answer, headers: { ...answer.headers, ...headers } };
    if (response.status !== 200) return response;
    if (endpoint === '_changes')
      return mapText(response, (text) => text.replaceAll(OPAQUE_SEQ, '$1'));
    if (endpoint) return response;
    const { doc_count } = database.info();
    const body = { db_name: name, doc_count, update_seq: database.seqs[0], adapter: 'leveldb' };
    return { ...response, body };
  }
}

/**
 * Checks the documents of an upload one by one, as a gateway does, and takes those out of the request
 * that would exceed the quota.
 *
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @param {Request} request
 * @returns {object[]} Their rows in the response.
 */
function removeDocsOverQuota(database, request) {
  const countsForQuota = (/** @type {string} */ id) => id.startsWith(QUOTA_PREFIX);
  const storedIds = [...database.docs.keys()].filter(countsForQuota);
  const usedIds = new Set(storedIds.filter((id) => !database.get(id)._deleted));
  const body = request.jsonObject();
  const docs = [];
  const denials = [];
  for (const doc of body.docs) {
    const { _id: id, _rev: rev, _deleted: isDeleted } = doc;
    const needsRoom = countsForQuota(id) && !isDeleted && !usedIds.has(id);
    if (needsRoom && usedIds.size > 0) {
      denials.push({ id, rev, error: 'forbidden', reason: 'The quota is used up.' });
      continue;
    }
    if (needsRoom) usedIds.add(id);
    if (isDeleted) usedIds.delete(id);
    docs.push(doc);
  }
  request.jsonObject = () => ({ ...body, docs });
  return denials;
}

/**
 * PouchDB throws outside of any promise if a document exists, and lacks such a revision.
 *
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @param {LogEntry} request
 */
function asksForLatestOfUnknownRevision({ docs }, { query, bodyJSON }) {
  const isUnknown = ({ id, rev }) => rev && docs.has(id) && !docs.get(id).tree.get(rev);
  return query.latest === 'true' && bodyJSON.docs.some(isUnknown);
}

/**
 * @param {FakeResponse} response A feed.
 * @param {(text: string) => string} map
 * @returns {FakeResponse}
 */
function mapText({ body, stream, ...response }, map) {
  if (!stream) return { ...response, body: map(String(body)) };
  return { ...response, stream: (write, signal) => stream((text) => write(map(text)), signal) };
}

/**
 * Spreads the rows of a feed over a duration. A feed without rows only starts to wait afterwards.
 *
 * @param {FakeResponse} response
 * @param {number} durationMs
 * @returns {FakeResponse}
 */
function slowDown({ body = '', stream, ...response }, durationMs) {
  const lines = String(body).split(/(?<=\n)/);
  const partCount = Math.min(lines.length, SLOW_FEED_PARTS);
  const startOf = (/** @type {number} */ part) => Math.floor((lines.length * part) / partCount);
  return {
    ...response,
    async stream(write, signal) {
      for (let part = 0; part < partCount && !signal.aborted; part++) {
        await sleep(durationMs / partCount);
        write(lines.slice(startOf(part), startOf(part + 1)).join(''));
      }
      await stream?.(write, signal);
    },
  };
}
