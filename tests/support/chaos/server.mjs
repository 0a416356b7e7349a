// The server side of a simulation: a fake CouchDB behind a gateway, and its faults.

import { EventEmitter } from 'node:events';
import { createServer } from 'node:http';
import { requestContains } from '../../../tools/servers/fake-couchdb/faults.mjs';
import { faults, StaleNode } from '../../../tools/servers/fake-couchdb/index.mjs';
import { Backend } from './backend.mjs';
import { FILTER_DESIGN_DOC } from './filters.mjs';
import {
  ERROR_ROWS,
  Gateway,
  isResetInBody,
  READ_ONLY_USER,
  REDIRECTED_PREFIX,
  REQUEST_FAULTS,
  resetInBody,
  getUserName,
} from './gateway.mjs';
import { Network, SENT_AT_HEADER } from './network.mjs';
import { createRefusalFaults, getUploadedDocs } from './refused-documents.mjs';
import { sleep } from './runtime.mjs';
import { DATABASE_NAMES } from './scenario.mjs';

/** The part of the password that URL encoding does not change. Leak checks search for it. */
export const SECRET = 'T0pSecret';
export const MAX_DOCUMENT_BYTES = 100_000;

const PASSWORD = `q8Zr/${SECRET}`;
const USERS = ['device0', READ_ONLY_USER];
const [MAIN_DATABASE] = DATABASE_NAMES;
/** An upper bound for what `_bulk_docs` adds around one document. */
const ENVELOPE_BYTES = 100;
/** The `_bulk_docs` body with which the plugin checks the quorum. No revision fits into it. */
const QUORUM_PROBE_BYTES = 60;
/**
 * A replicator cannot detect a restore that happens between its read and its write of a checkpoint.
 * The oracle tolerates that only if the write follows the read within this time.
 */
const CHECKPOINT_RACE_MS = 1000;
/** The time until a server that has crashed accepts connections again. */
const RESTART_MS = 3000;

/** @typedef {import('../../../tools/servers/fake-couchdb/database.mjs').Database} Database */
/** @typedef {import('./refused-documents.mjs').Refusal} Refusal */

/**
 * @typedef {object} RequestOrigin
 * @property {string} database Empty for `GET /`.
 * @property {number} sentAt When the app called `fetch`.
 */

/**
 * @typedef {object} RequestState
 * @property {string} method
 * @property {string} url
 * @property {import('node:http').IncomingHttpHeaders} headers
 * @property {boolean} isRootRejection Whether this is a `GET /` that always gets a 401.
 * @property {boolean} isUpload
 * @property {number} [refusalStatus] Set if the gateway refuses every request.
 * @property {() => boolean} isOpen Whether the client still waits for the response to start.
 */

/** @typedef {RequestOrigin & RequestState} ObservedRequest */

/** The server of one simulation. Its methods inject faults, and tell the oracle what to expect. */
export class Server {
  #deployment;
  #couch;
  #gateway;
  #network;
  /** Emits each `ObservedRequest` under the name of its user. */
  #requests = new EventEmitter();
  /** Emits each `Refusal` and its origin under the name of its user. */
  #refusals = new EventEmitter();
  /** Emits `update` when the main database has stored documents, also after a restore. */
  #mainDatabase = new EventEmitter();
  /** @type {Promise<unknown> | undefined} */
  #heldCheckpoint;
  #otherFaultsEndAt = 0;
  #staleNodeEndsAt = 0;
  #crashCount = 0;
  #backup;
  /** @type {Set<string>} */
  #corruptIds = new Set();
  #restoredAt = -Infinity;
  /**
   * When each checkpoint was last read, by URL.
   *
   * @type {Map<string, number>}
   */
  #checkpointReadAt = new Map();
  /** @type {Set<string>} */
  #writtenCheckpointUrls = new Set();
  /** @type {Map<string, number>} */
  #lastUploadAtByUser = new Map();
  /** @type {Set<string>} */
  #usersWhoRacedRestore = new Set();
  /** @type {Map<string, number>} */
  #lastRequestAtByUser = new Map();
  /** @type {Map<number, number>} */
  #refusalEndByStatus = new Map();

  /**
   * @param {any} deployment
   * @param {(line: string) => void} log
   * @param {(violation: import('./oracle.mjs').Violation) => void} onViolation
   */
  constructor(deployment, log, onViolation) {
    this.#deployment = { ...deployment };
    const options = {
      version: deployment.version,
      q: deployment.shards,
      users: Object.fromEntries(USERS.map((name) => [name, PASSWORD])),
      limits: { maxDocumentSize: MAX_DOCUMENT_BYTES },
    };
    this.#couch = new Backend(options, deployment, () => {
      log('The server has crashed');
      this.#crashCount += 1;
      this.interrupt(RESTART_MS);
      this.recordOtherFault(RESTART_MS);
    });
    for (const name of DATABASE_NAMES) this.#createDatabase(name);
    this.#forwardUpdates();
    this.backUp();

    this.#gateway = new Gateway(this.#deployment, this.#couch);
    const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
      logRequest(request, response, log);
      if (!hasValidCredentials(request))
        onViolation({ kind: 'failed-login', detail: `${request.method} ${request.url}` });
      this.#lastRequestAtByUser.set(getUserName(request), Date.now());
      this.#trackCheckpoint(request);
      this.#emitRequest(request, response);
      this.#gateway.handle(request, response);
    });
    this.#network = new Network(server, deployment);
  }

  /**
   * @param {import('node:http').IncomingMessage} request
   * @param {import('node:http').ServerResponse} response
   */
  #emitRequest(request, response) {
    const { method, url, socket, headers } = request;
    if (url.startsWith(REDIRECTED_PREFIX)) return;
    const isQuorumProbe = Number(headers['content-length']) === QUORUM_PROBE_BYTES;
    const { refusalStatus, isThrottling } = this.#gateway;
    const reachesRoot = url === '/' && !refusalStatus && !isThrottling;
    this.#requests.emit(getUserName(request), {
      ...getOrigin(request),
      method,
      url,
      headers,
      isRootRejection: reachesRoot && this.#deployment.rootStatus === 401,
      isUpload: /\/_bulk_docs|new_edits=false/.test(url) && !isQuorumProbe,
      refusalStatus,
      isOpen: () => !response.headersSent && socket.readable,
    });
  }

  /** @param {import('node:http').IncomingMessage} request */
  #trackCheckpoint(request) {
    const { method, url } = request;
    const user = getUserName(request);
    if (url === `/${MAIN_DATABASE}/_bulk_docs`) this.#lastUploadAtByUser.set(user, Date.now());
    if (!url.startsWith(`/${MAIN_DATABASE}/_local/`)) return;
    if (method === 'GET') {
      this.#checkpointReadAt.set(url, Date.now());
      return;
    }
    const racesRestore = (time) =>
      time <= this.#restoredAt && Date.now() - time < CHECKPOINT_RACE_MS;
    // Before the first write, a read after the upload gets a 404 with or without a restore.
    const isFirstWrite = !this.#writtenCheckpointUrls.has(url);
    const racesUpload = isFirstWrite && racesRestore(this.#lastUploadAtByUser.get(user));
    if (racesUpload || racesRestore(this.#checkpointReadAt.get(url)))
      this.#usersWhoRacedRestore.add(user);
    this.#writtenCheckpointUrls.add(url);
  }

  /**
   * Returns whether no replicator could detect a restore from the user's checkpoints. That is the
   * case if they cannot be stored on the server, or if one was read just before a restore and
   * written just after it.
   *
   * @param {string} user
   */
  hidesRestoreFrom(user) {
    return this.readOnlyMode(user) === 'database' || this.#usersWhoRacedRestore.has(user);
  }

  /**
   * Returns the time at which the user's last request arrived, or `Infinity` if there was none.
   *
   * @param {string} user
   */
  lastRequestAt(user) {
    return this.#lastRequestAtByUser.get(user) ?? Infinity;
  }

  /**
   * Returns a database. Do not keep the result, because a restore replaces the main database.
   *
   * @param {string} [name]
   */
  database(name = MAIN_DATABASE) {
    return this.#couch.db(name);
  }

  /**
   * @param {string} name The name of a database.
   * @param {string} user
   * @param {string} [host] Every name leads to this server.
   */
  getUrl(name, user, host = 'couch.test') {
    const prefix = this.#deployment.redirectStatus ? REDIRECTED_PREFIX : '';
    return `http://${user}:${PASSWORD}@${host}${prefix}/${name}`;
  }

  /** What the clients have cost the server and its link so far. */
  get costs() {
    const { up, down } = this.#network.bytes;
    return {
      uploadedBytes: up,
      downloadedBytes: down,
      searchedChanges: this.database().searchedChangeCount,
      serverCrashes: this.#crashCount,
    };
  }

  /** When the first request arrived that a fault has affected, from `performance.now()`. */
  get firstFaultAt() {
    return this.#couch.log.find(({ fault }) => fault)?.start ?? Infinity;
  }

  /** Whether a fault has made the server fail a request, rather than only delay it. */
  get hasFailedRequest() {
    return this.#couch.log.some(({ fault }) => fault && !/^(delay|hold)/.test(fault));
  }

  /** Whether the gateway can make a request fail even after all transient faults have ended. */
  get hasRestrictiveGateway() {
    const { maxBodyBytes, rateLimit, decodesUrls } = this.#deployment;
    return Boolean(maxBodyBytes || rateLimit || decodesUrls);
  }

  /** Whether the gateway decodes paths, so that some attachments cannot be read with a GET. */
  get rewritesUrls() {
    return Boolean(this.#deployment.decodesUrls);
  }

  /** Lifts all limits, and repairs the gateway's paths and the corrupt documents. */
  removeObstacles() {
    delete this.#deployment.maxBodyBytes;
    delete this.#deployment.rateLimit;
    delete this.#deployment.decodesUrls;
    this.#couch.limits.maxDocumentSize = Infinity;
    this.#corruptIds.clear();
  }

  /**
   * Returns the paths of the requests for which PouchDB waits forever: those that hang, and those
   * whose connection was reset within the body, if its version of node-fetch has not noticed that.
   *
   * @param {{ user: string, database: string, app: import('./app.mjs').App }} sender
   * @param {number} sinceTime Requests that were sent earlier are ignored.
   */
  findStalledPaths({ user, database, app }, sinceTime) {
    const isStalled = (entry) =>
      isResetInBody(entry) ? app.awaitsBodyOf(entry) : entry.fault === 'hang' && entry.end === null;
    const isFromSender = (entry) => {
      const origin = getOrigin(entry);
      const isForDatabase = origin.database === '' || origin.database === database;
      return getUserName(entry) === user && isForDatabase && origin.sentAt >= sinceTime;
    };
    const stalled = this.#couch.log.filter((entry) => isStalled(entry) && isFromSender(entry));
    return stalled.map(({ path }) => path);
  }

  /**
   * Returns whether an attachment of a document was cut short in an otherwise valid response.
   *
   * @param {string} user
   * @param {string} id
   */
  hasTruncatedAttachment(user, id) {
    const truncated = this.#couch.log.filter(({ fault }) => fault?.startsWith('truncate'));
    return truncated.some(
      (entry) => getUserName(entry) === user && decodeURIComponent(entry.path).includes(`/${id}/`),
    );
  }

  /**
   * Serves a copy of a database while a task runs, and discards it afterwards.
   *
   * @template T
   * @param {string} name
   * @param {() => Promise<T>} task
   */
  async withCopyOf(name, task) {
    const original = this.database(name);
    this.#couch.databases.set(name, original.copy());
    try {
      return await task();
    } finally {
      this.#couch.databases.set(name, original);
    }
  }

  get isRateLimited() {
    return Boolean(this.#deployment.rateLimit);
  }

  /** @param {string} name The name of a database. */
  isAccessible(name) {
    return name === MAIN_DATABASE || !this.#deployment.secondDatabaseStatus;
  }

  /**
   * @param {string} user
   * @returns {'validation' | 'gateway' | 'database' | undefined} The layer that rejects the user's
   *   writes, if any.
   */
  readOnlyMode(user) {
    return user === READ_ONLY_USER ? this.#deployment.readOnly : undefined;
  }

  /**
   * @param {string} name The name of a database.
   * @param {string} id
   */
  isCorrupt(name, id) {
    return name === MAIN_DATABASE && this.#corruptIds.has(id);
  }

  /**
   * Returns whether a write is rejected for lack of permission.
   *
   * @param {string} user
   * @param {any} doc
   */
  denies(user, doc) {
    return Boolean(
      this.readOnlyMode(user) ||
      doc._id.startsWith('_design/') ||
      (this.#deployment.hasValidationFunction && doc.invalid),
    );
  }

  /**
   * Returns whether a `_bulk_docs` request with only these revisions may exceed a limit.
   *
   * @param {any[]} docs Revisions with attachment stubs.
   */
  isTooLarge(docs) {
    const { maxBodyBytes = Infinity } = this.#deployment;
    const jsonSizes = docs.map((doc) => Buffer.byteLength(JSON.stringify(doc)));
    const base64Sizes = docs
      .flatMap((doc) => Object.values(doc._attachments ?? {}))
      .map(({ length }) => Math.ceil(length / 3) * 4);
    const bodyBytes = [...jsonSizes, ...base64Sizes].reduce((sum, size) => sum + size, 0);
    return (
      Math.max(...jsonSizes) > this.#couch.limits.maxDocumentSize ||
      bodyBytes + ENVELOPE_BYTES > maxBodyBytes
    );
  }

  /**
   * @param {object} step
   * @param {string} step.fault A key of `REQUEST_FAULTS`.
   * @param {string} [step.endpoint]
   * @param {number} [step.minBytes] Requests with a smaller body are not affected.
   * @param {number} [step.every]
   * @param {number} step.durationMs
   * @param {boolean} [step.includesUnfinished] A request also fails if it only begins in that time.
   *   Otherwise, a long upload can get most of its body through before the fault ends.
   */
  failRequests({ fault, endpoint = '', minBytes = 0, every = 1, durationMs, includesUnfinished }) {
    const endsAt = performance.now() + durationMs;
    let matchCount = 0;
    const { remove } = this.#couch.faults.add({
      when: ({ path, bytesIn, start }) => {
        if (includesUnfinished && start >= endsAt) return false;
        if (!path.includes(endpoint) || bytesIn < minBytes) return false;
        matchCount += 1;
        return matchCount % every === 0;
      },
      times: Infinity,
      action: REQUEST_FAULTS[fault],
    });
    if (!includesUnfinished) setTimeout(remove, durationMs);
  }

  /**
   * Rejects large requests, as a proxy does until its admin raises the limit.
   *
   * @param {{ maxBytes: number, durationMs: number }} step
   */
  limitRequests({ maxBytes, durationMs }) {
    const { remove } = this.#couch.faults.add({
      when: ({ bytesIn }) => bytesIn > maxBytes,
      times: Infinity,
      action: faults.html(413),
    });
    setTimeout(remove, durationMs);
  }

  /**
   * Fails each request for the attachments of a document. Its body can still be read.
   *
   * @param {{ id: string, fault: string, durationMs: number }} step `fault` is a key of
   *   `REQUEST_FAULTS`.
   */
  failFiles({ id, fault, durationMs }) {
    const namesDocument = requestContains(id);
    const includesFiles = ({ url, headers }) =>
      url.includes('attachments=true') || headers.accept?.includes('multipart');
    const { remove } = this.#couch.faults.add({
      when: (request) =>
        request.path.includes(`/${id}/`) || (includesFiles(request) && namesDocument(request)),
      times: Infinity,
      action: REQUEST_FAULTS[fault],
    });
    setTimeout(remove, durationMs);
  }

  /**
   * Delays requests until the fault ends, as a gateway does while it builds an index.
   *
   * @param {{ endpoint?: string, durationMs: number }} step
   */
  holdRequests({ endpoint = '', durationMs }) {
    const end = sleep(durationMs);
    const before = ({ path }) => {
      if (path.includes('_local')) this.#heldCheckpoint = end;
      return end;
    };
    const { remove } = this.#couch.faults.add({
      when: ({ path }) => path.includes(endpoint),
      times: Infinity,
      action: { name: 'hold', before },
    });
    end.then(remove);
  }

  /** Resolves when the requests for checkpoints that are held now are released. */
  async waitForHeldCheckpoints() {
    await this.#heldCheckpoint;
  }

  /**
   * Closes the connection during each download of an attachment named `scan`.
   *
   * @param {{ afterBytes: number, durationMs: number }} step
   */
  breakDownloads({ afterBytes, durationMs }) {
    const { remove } = this.#couch.faults.add({
      when: { method: 'GET', path: /\/scan\?/ },
      times: Infinity,
      action: resetInBody(afterBytes),
    });
    setTimeout(remove, durationMs);
  }

  /**
   * Replaces the results of about a third of the documents in JSON responses of `_bulk_get`.
   *
   * @param {{ row: string, durationMs: number }} step `row` is a key of `ERROR_ROWS`.
   */
  failRows({ row, durationMs }) {
    const isAffected = (id) => id.charCodeAt(id.length - 1) % 3 === 2;
    const { remove } = this.#couch.faults.add({
      when: ({ path, headers, bodyJSON }) =>
        path.endsWith('/_bulk_get') &&
        !headers.accept?.includes('multipart') &&
        !bodyJSON.docs.some(({ id }) => this.#corruptIds.has(id)),
      times: Infinity,
      action: faults.mapJson((json, { bodyJSON }) => ({
        ...json,
        results: json.results?.map((result, index) => {
          const { id, rev } = bodyJSON.docs[index];
          return isAffected(id) ? ERROR_ROWS[row](id, rev) : result;
        }),
      })),
    });
    setTimeout(remove, durationMs);
  }

  /**
   * Returns whether the gateway has refused everything with this status since the given time.
   *
   * @param {number} status
   * @param {number} time
   */
  hasRefusedSince(status, time) {
    return this.#refusalEndByStatus.get(status) > time;
  }

  /** @param {Parameters<Gateway['refuse']>[0]} step */
  refuse(step) {
    this.#refusalEndByStatus.set(step.status, Date.now() + step.durationMs);
    this.#gateway.refuse(step);
  }

  /** @param {Parameters<typeof createRefusalFaults>[0]} step */
  refuseDocuments(step) {
    const added = createRefusalFaults(step, (request, refusal) => {
      this.#refusals.emit(getUserName(request), refusal, getOrigin(request));
    });
    for (const fault of added) setTimeout(this.#couch.faults.add(fault).remove, step.durationMs);
  }

  /**
   * @param {string} user
   * @param {(refusal: Refusal, origin: RequestOrigin) => void} listener
   */
  onRefusal(user, listener) {
    this.#refusals.on(user, listener);
  }

  /** @param {number} durationMs The duration of any fault except `refuseDocuments`. */
  recordOtherFault(durationMs) {
    this.#otherFaultsEndAt = Math.max(this.#otherFaultsEndAt, Date.now() + durationMs);
  }

  /** @param {number} time */
  hasOtherFaultsSince(time) {
    return this.isRateLimited || this.#otherFaultsEndAt >= time;
  }

  /** @param {number} time */
  hasStaleNodeSince(time) {
    return this.#staleNodeEndsAt >= time;
  }

  /**
   * Calls `listener` when the headers of a user's request reach the gateway, after any redirect.
   *
   * @param {string} user
   * @param {(request: ObservedRequest) => void} listener
   * @returns {() => void} Removes the listener.
   */
  onRequest(user, listener) {
    this.#requests.on(user, listener);
    return () => this.#requests.off(user, listener);
  }

  /**
   * Calls `listener` with the documents of each upload of a user that passes the gateway.
   *
   * @param {string} user
   * @param {(docs: any[], origin: RequestOrigin) => void} listener
   */
  onUpload(user, listener) {
    const observe = (request) => {
      if (getUserName(request) !== user) return false;
      const docs = getUploadedDocs(request);
      if (docs.length > 0) listener(docs, getOrigin(request));
      return false;
    };
    this.#couch.faults.add({ when: observe, times: Infinity, action: faults.hang() });
  }

  /**
   * Calls `listener` whenever the main database has stored new revisions of a user.
   *
   * @param {string} user
   * @param {(ids: string[]) => void} listener
   */
  onStored(user, listener) {
    const isStored = ({ _id, _rev }) => Boolean(this.database().docs.get(_id)?.tree.get(_rev));
    let unstored = [];
    this.onUpload(user, (docs) => {
      unstored = [...unstored, ...docs.filter((doc) => !isStored(doc))];
    });
    this.#mainDatabase.on('update', () => {
      const ids = new Set(unstored.filter(isStored).map(({ _id }) => _id));
      unstored = unstored.filter((doc) => !isStored(doc));
      if (ids.size > 0) listener([...ids]);
    });
  }

  /** @param {number} durationMs */
  interrupt(durationMs) {
    this.#network.interrupt(durationMs);
  }

  /**
   * Makes bulk requests report an error for each document in the first shard.
   *
   * @param {number} durationMs
   */
  makeShardBusy(durationMs) {
    const database = this.database();
    const until = Date.now() + durationMs;
    database.isShardBusy = (id) => Date.now() < until && database.shardOf(id) === 0;
  }

  /**
   * Makes a node answer from the current state of the main database.
   *
   * @param {{ staleness: any, endpoint?: string, every: number, durationMs: number }} step The node
   *   gets every nth request to the endpoint.
   */
  addStaleNode({ staleness, endpoint = '', every, durationMs }) {
    const database = this.database();
    let matchCount = 0;
    const node = new StaleNode(database, staleness, ({ path }) => {
      if (!path.includes(endpoint)) return false;
      matchCount += 1;
      return matchCount % every === 0;
    });
    database.staleNode = node;
    this.#staleNodeEndsAt = Date.now() + durationMs;
    setTimeout(() => {
      if (database.staleNode === node) database.staleNode = null;
    }, durationMs);
  }

  /**
   * Makes a document permanently unreadable.
   *
   * @param {{ id: string, failsAllResults?: boolean }} step With `failsAllResults`, every result of
   *   a `_bulk_get` request that includes the document is an error.
   */
  corruptDocument({ id, failsAllResults }) {
    this.#corruptIds.add(id);
    const isInBulkGet = ({ path, bodyJSON }) =>
      path === `/${MAIN_DATABASE}/_bulk_get` && bodyJSON.docs.some((doc) => doc.id === id);
    const isRequestedAlone = ({ method, path }) =>
      method === 'GET' && path === `/${MAIN_DATABASE}/${encodeURIComponent(id)}`;
    const failRows = faults.mapJson(({ results }, { bodyJSON }) => ({
      results: bodyJSON.docs.map((doc, index) =>
        failsAllResults || doc.id === id ? makeErrorRow(doc) : results[index],
      ),
    }));
    // A restore may remove the document.
    const exists = () => this.#corruptIds.has(id) && this.database().docs.has(id);
    this.#couch.faults.add({
      when: (request) =>
        exists() && isInBulkGet(request) && !request.headers.accept?.includes('multipart'),
      times: Infinity,
      action: failRows,
    });
    this.#couch.faults.add({
      when: (request) => exists() && (isInBulkGet(request) || isRequestedAlone(request)),
      times: Infinity,
      action: faults.status(500, { error: 'error', reason: 'badarg' }),
    });
  }

  backUp() {
    this.#backup = this.database().copy();
  }

  /**
   * Restarts the server with the files of the last backup, or with a new database.
   *
   * @param {{ isEmpty?: boolean, durationMs?: number }} step `durationMs` is the downtime.
   * @returns {Database} The database that was replaced.
   */
  restore({ isEmpty, durationMs = 0 }) {
    const replaced = this.database();
    this.#restoredAt = Date.now();
    this.#network.interrupt(durationMs);
    this.recordOtherFault(durationMs);
    this.#couch.databases.delete(MAIN_DATABASE);
    if (isEmpty) this.#createDatabase(MAIN_DATABASE);
    else this.#couch.databases.set(MAIN_DATABASE, this.#backup.copy());
    this.database().searchedChangeCount = replaced.searchedChangeCount;
    this.#forwardUpdates();
    return replaced;
  }

  #forwardUpdates() {
    this.database().events.on('update', () => this.#mainDatabase.emit('update'));
  }

  close() {
    this.#network.close();
  }

  /** @param {string} name */
  #createDatabase(name) {
    const database = this.#couch.db(name);
    if (this.#deployment.isCluster) database.replicaCount = 3;
    database.setSecurity({ members: { names: USERS } });
    if (this.#deployment.hasServerFilter) database.put(FILTER_DESIGN_DOC);
    const conditions = [];
    if (this.#deployment.hasValidationFunction) conditions.push('doc.invalid');
    if (this.#deployment.readOnly === 'validation')
      conditions.push(`user.name === '${READ_ONLY_USER}'`);
    if (conditions.length > 0) {
      const validate =
        `function (doc, old, user) { if (${conditions.join(' || ')}) ` +
        `throw { forbidden: 'not allowed' }; }`;
      database.put({ _id: '_design/rules', validate_doc_update: validate });
    }
    return database;
  }
}

/**
 * @param {{ url?: string, headers: import('node:http').IncomingHttpHeaders }} request
 * @returns {RequestOrigin}
 */
function getOrigin({ url, headers }) {
  return { database: url.split(/[/?]/)[1], sentAt: Number(headers[SENT_AT_HEADER]) };
}

/** @param {import('node:http').IncomingMessage} request */
function hasValidCredentials({ headers }) {
  return USERS.some((user) => headers.authorization === `Basic ${btoa(`${user}:${PASSWORD}`)}`);
}

/** @param {{ id: string, rev: string }} revision */
function makeErrorRow({ id, rev }) {
  return { id, docs: [{ error: { id, rev, error: 'internal_fabric_error', reason: 'badarg' } }] };
}

/**
 * @param {import('node:http').IncomingMessage} request
 * @param {import('node:http').ServerResponse} response
 * @param {(line: string) => void} log
 */
function logRequest(request, response, log) {
  const receivedAt = Date.now();
  const { url } = request;
  const isCompressed = 'content-encoding' in request.headers;
  response.on('close', () => {
    const status = response.writableEnded ? response.statusCode : 'closed';
    const requestBytes = request.headers['content-length'] ?? 0;
    const requestLine = `${getUserName(request)} ${request.method} ${url}`;
    const size = `${requestBytes} bytes${isCompressed ? ', gzip' : ''}`;
    log(`${requestLine} (${size}): ${status} after ${Date.now() - receivedAt} ms`);
  });
}
