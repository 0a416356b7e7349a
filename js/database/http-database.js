// A database on a server as PouchDB's own adapter sees it, over a transport of ours:
// URLs, credentials, ids and the wording of errors are PouchDB's to the letter. Its
// constructor is called once more, on an object derived from the user's handle.
import { badShape, originOf, toError } from '../errors.js';
import { inNode, preconnect } from '../platform/environment.js';
import { isThrottled, parseRetryAfter, sleep, withRetries } from '../http/retry.js';
import { HandleSetup, runSetupOnly } from '../pouchdb/http-setup.js';
import { remoteIdentity } from '../util/url.js';
import { doubtConnections, unlessSilent } from '../http/idle-timeout.js';
import { inherited } from './pouch-database.js';
import { parseObject, STALL_MS, Transport } from '../http/client.js';
import { whyUnreachable } from '../http/why-unreachable.js';
import { unwrap, wrapped } from '../pouchdb/wrappers.js';

/**
 * What the servers of handles turned out to lack, and until when (ms, on the clock
 * of `performance`) that is believed: it is not asked for anew in every run.
 * @type {WeakMap<any, { singleUntil: number, piecewiseUntil: number }>}
 */
const lacking = new WeakMap();

/** Handles whose database was there. As with stock, they do not create it anew should it be deleted. @type {WeakSet<any>} */
const reached = new WeakSet();

/** How long a request that the replication can do without is retried. */
const OPTIONAL_RETRY_MS = 2_000;

export class Remote {
  /** `GET /` failed in a way that may pass, so the next attempt sends it again. */
  #hasGreetingFailed = false;
  /** @type {HandleSetup | undefined} */
  #handleSetup;

  /**
   * @param {any} handle
   * @param {any} PouchDB
   * @param {import('./database.js').Count} count
   * @param {number} [stallMs] how long an answer may take
   */
  constructor(handle, PouchDB, count, stallMs = STALL_MS) {
    this.handle = handle;
    /** @type {true} */
    this.isRemote = true;
    const node = inNode && typeof PouchDB.fetch === 'function' ? PouchDB.fetch : undefined;
    const opts = handle.__opts ?? {};
    this.transport = new Transport(opts.fetch, node, count, stallMs, (url) => {
      if (!url.startsWith(this.base)) return;
      reached.add(handle);
      this.#handleSetup?.start();
    });
    this.twin = Object.create(handle);
    /** Takes the adapter's requests. @type {import('../http/client.js').Fetch} */
    this.carry = this.transport.fetch;
    // The user's handle sets the database up, as it would without us.
    const own = {
      ...opts,
      fetch: (/** @type {string} */ url, /** @type {any} */ init) => this.carry(url, init),
      skip_setup: true,
    };
    PouchDB.adapters[handle.adapter].call(this.twin, own, () => {});
    this.base = '';
    /** @type {[string, string][]} */
    this.headers = [];
    /** What a GET is sent with; its headers are of the class that PouchDB uses here. @type {() => any} */
    this.getting = () => undefined;
    /** @type {Promise<any> | undefined} */
    this.information = undefined;
    /** What the server says of itself. @type {Promise<any> | undefined} */
    this.greeting = undefined;
    /** @type {Promise<string> | undefined} */
    this.name = undefined;
    /** What `id()` answered the last time, where the device knows. @type {string | undefined} */
    this.remembered = undefined;
  }

  /**
   * Learns where the database is, from a request of the adapter that does not leave, and asks for it.
   * @returns {Promise<boolean>} false where the adapter is not PouchDB's own, and hides its requests
   */
  async reach() {
    /** @type {{ url: string, headers: any } | null} */
    const seen = await new Promise((resolve) => {
      this.carry = async (url, { headers }) => resolve({ url, headers });
      this.twin.fetch('', {}).then(
        () => resolve(null),
        () => resolve(null),
      );
    });
    this.carry = this.transport.fetch;
    if (!seen) return false;
    this.base = seen.url;
    this.headers = [...seen.headers].filter(([name]) => !/^(accept|content-type)$/i.test(name));
    const Headers = seen.headers.constructor;
    this.getting = () => ({
      headers: new Headers([['accept', 'application/json'], ...this.headers]),
      credentials: 'include',
    });
    preconnect(this.base);
    return true;
  }

  /** Runs PouchDB's one-time setup of the handle as soon as a request to the database succeeds. */
  scheduleHandleSetup() {
    const run = () => (this.isUnmodified('fetch') ? runSetupOnly(this.handle) : this.handle.info());
    this.#handleSetup = new HandleSetup(run, this.transport.stallMs);
  }

  /** Resolves when the handle's setup, if one is running, has ended or timed out. */
  async handleSetupSettled() {
    await this.#handleSetup?.settled();
  }

  /** @throws the same error as PouchDB's methods (`adapterFun` in pouchdb-utils) if the app has closed the handle */
  assertOpen() {
    if (this.handle._closed) throw new Error('database is closed');
  }

  /** What `info()` answers, asked for once. */
  info() {
    if (!this.isUnmodified('info')) return this.handle.info();
    this.information ??= this.askInfo();
    const forget = () => {
      this.information = undefined;
    };
    // What a proxy answered in its place is no information.
    this.information.then((info) => info.update_seq ?? forget(), forget);
    return this.information;
  }

  /** Until the database is there. With `skip_setup`, PouchDB does not look, and a gateway may refuse it. */
  async ready() {
    await this.info().catch((/** @type {any} */ error) => {
      if (!this.handle.__opts?.skip_setup) throw error;
    });
  }

  async askInfo() {
    const doing = 'Asking for the database';
    const answer = await (this.handle.__opts?.skip_setup
      ? this.#getOptional(this.base, doing)
      : this.#get(this.base, { doing }));
    if (answer.ok) {
      return answer.json().catch(() => {
        const failure = {
          code: 'fast_sync_bad_json',
          kind: 'bad_json',
          status: answer.status,
          reason: 'the answer is no JSON',
        };
        throw toError(failure, doing, this.base);
      });
    }
    // A handle creates a missing database when it is first used, and only then.
    const isMissing =
      answer.status === 404 && !this.handle.__opts?.skip_setup && !reached.has(this.handle);
    const info = isMissing
      ? await unlessSilent({ doing, url: this.base, ms: this.transport.stallMs }, () =>
          this.handle.info(),
        )
      : await answer.json().catch(() => ({}));
    if (!info.error) return info;
    const failure = {
      code: 'fast_sync_status',
      kind: 'status',
      status: answer.status,
      reason: `${info.error}: ${info.reason}`,
    };
    throw toError(failure, doing, this.base);
  }

  /**
   * Sends a GET, and retries transient failures.
   * @param {string} url
   * @param {{ doing: string, isOptional?: boolean }} details
   * @param {AbortSignal} [signal] ends the retries
   * @returns {Promise<any>} the response, unless its status is transient
   */
  #get(url, details, signal = this.transport.stopped.signal) {
    return withRetries(async () => {
      const response = await this.transport.whole(url, { ...this.getting(), ...details });
      if (response.status >= 500 || isThrottled(response))
        throw responseError(response, await response.text(), details.doing, url);
      return response;
    }, signal);
  }

  /** @param {string} url @param {string} doing @param {number} [retryMs] how long it is retried */
  async #getOptional(url, doing, retryMs = OPTIONAL_RETRY_MS) {
    const { signal: stopped } = this.transport.stopped;
    const deadline = new AbortController();
    const expire = () => deadline.abort();
    stopped.addEventListener('abort', expire);
    sleep(stopped.aborted ? 0 : retryMs, deadline.signal).then(expire);
    try {
      return await this.#get(url, { doing, isOptional: true }, deadline.signal);
    } finally {
      stopped.removeEventListener('abort', expire);
      expire();
    }
  }

  /** PouchDB takes part of the credentials for the host or path if they have an unescaped `:` or `@`. */
  get #hasCredentialsInBase() {
    return /:\/\/([^:/@]*:(?!\d+\/)[^:@]*:[^@]*@|[^@]*@[^/]*@)/.test(this.handle.__opts?.name);
  }

  /**
   * Adds to an error why there was no answer, as far as the page can find out: wrong CORS settings
   * look like no network at all.
   * @param {any} error
   */
  async explain(error) {
    const { transport, base, headers } = this;
    if (this.#hasCredentialsInBase && error?.url) {
      const url = remoteIdentity(this.handle);
      const message = `A request to ${url} failed. Percent-encode ":" and "@" in the user name and password`;
      Object.assign(error, { message, reason: message, stack: message, url, cause: undefined });
      return;
    }
    // It answered before, or this is no browser.
    if (error?.code !== 'fast_sync_network' || transport.hasResponded || transport.through) return;
    const reason = await whyUnreachable(base, { headers, signal: transport.stopped.signal });
    Object.assign(error, reason && { ...reason, reason: reason.message });
  }

  /** @param {string} url */
  ask(url) {
    return this.transport.whole(url, { ...this.getting(), isOptional: true });
  }

  /** For requests that are divided: how long an answer may take, and whether the server answers at all. */
  get patience() {
    return {
      stallMs: this.transport.stallMs,
      answers: () =>
        this.ask(this.base).then(
          ({ status }) => status < 500,
          () => false,
        ),
    };
  }

  /** The body of `GET /`, or null if there is none. Never rejects. */
  greet() {
    this.greeting ??= this.askGreeting();
    return this.greeting;
  }

  async askGreeting() {
    const root = this.base.replace(/[^/]+\/$/, '');
    // A failure costs the checkpoint, unless the device remembers the id.
    const pending = this.#getOptional(
      root,
      'Identifying the server',
      this.remembered ? 0 : OPTIONAL_RETRY_MS,
    );
    // The adapter makes the database's id of it.
    this.transport.keep(root, pending);
    try {
      const response = await pending;
      return response.ok ? await response.json() : null;
    } catch {
      this.#hasGreetingFailed = true;
      return null;
    }
  }

  /**
   * The server said that it is CouchDB: by the shards that it tells of a database, or
   * by its name. Couchbase's Sync Gateway greets with the same words.
   */
  async isCouch() {
    const info = await this.information?.catch(() => null);
    if (typeof info?.cluster?.q === 'number') return true;
    const greeting = await this.greet();
    return greeting?.couchdb === 'Welcome' && !/sync gateway/i.test(JSON.stringify(greeting));
  }

  /** What `id()` answers, asked for once. */
  id() {
    if (!this.isUnmodified('id')) return this.handle.id();
    if (this.#hasGreetingFailed) {
      this.#hasGreetingFailed = false;
      this.greeting = undefined;
      this.name = undefined;
    }
    this.name ??= this.#resolveId();
    return this.name;
  }

  /** @returns {Promise<string>} */
  async #resolveId() {
    const greeting = await this.greet();
    // Where it does not greet, it is still the one that it was.
    if (!greeting && this.remembered) return this.remembered;
    // Without a uuid, PouchDB uses the URL.
    if (!greeting?.uuid && this.#hasCredentialsInBase) return remoteIdentity(this.handle);
    return this.twin.id();
  }

  /** @param {string} id of a `_local` document */
  getLocal(id) {
    return this.through('get', this.own('get'))(id).catch(withCode);
  }

  /** @param {any} doc a `_local` document */
  putLocal(doc) {
    const put = (/** @type {any} */ own) =>
      new Promise((resolve, reject) => {
        const done = (/** @type {any} */ error, /** @type {any} */ result) =>
          error ? reject(error) : resolve(result);
        this.twin._put({ ...own }, {}, done);
      });
    return this.through('put', put)(doc).catch(withCode);
  }

  /**
   * @param {string} path below the database
   * @param {string} body JSON text
   * @param {{ doing: string, what: string, ms?: number, isOptional?: boolean }} how `doing` for messages, `what` for statistics; `ms` an answer may take
   * @returns {Promise<any>} what was answered
   * @throws what the server said, with its `status`, and `retryAfter` (ms) where it named a time
   */
  post(path, body, { ms, isOptional, ...how }) {
    const raw = { accept: 'application/json', 'content-type': 'application/json' };
    return this.request(path, { method: 'POST', body, raw, ms, isOptional }, how);
  }

  /** @param {string} path @param {any} init @param {{ doing: string, what: string }} how */
  async request(path, init, { doing, what }) {
    let bytes = -1;
    try {
      const answer = await this.twin.fetch(path, { ...init, doing });
      const text = await answer.text();
      const value = answerOf(answer, text, doing, this.base);
      bytes = text.length;
      return value;
    } finally {
      this.transport.count(what, bytes);
    }
  }

  /**
   * A browser asks a server of another origin for leave before each request to a URL that is new
   * to it. A request that does no work gets it ahead of time.
   * @param {string} path of a `_bulk_get`
   */
  warm(path) {
    const { origin } = globalThis;
    if (inNode || !origin || originOf(this.base) === origin) return;
    this.post(path, '{"docs":[]}', { doing: 'Asking', what: 'other', isOptional: true }).catch(
      () => {},
    );
  }

  /** How the engine reaches it. */
  endpoint() {
    return { base: this.base, headers: this.headers, through: this.transport.through };
  }

  /** What it is known to lack. */
  get missingFeatures() {
    return lacking.get(this.handle) ?? { singleUntil: 0, piecewiseUntil: 0 };
  }

  /** @param {{ singleUntil?: number, piecewiseUntil?: number }} missing */
  learn(missing) {
    lacking.set(this.handle, { ...this.missingFeatures, ...missing });
  }

  /** What the user's own `fetch` threw last. */
  get thrown() {
    return this.transport.thrown;
  }

  /** The network is another one: what is under way is asked anew. */
  renew() {
    doubtConnections(this.base);
    this.transport.renew();
    this.information = undefined;
    this.greeting = undefined;
    this.name = undefined;
  }

  /** PouchDB's own method, over our transport. @param {string} name @returns {(...args: any[]) => Promise<any>} */
  own(name) {
    return (...args) => this.twin[name](...args);
  }

  /**
   * `own` with what is wrapped around the method; or what somebody put in the method's place.
   * @param {string} name @param {(...args: any[]) => any} own
   * @returns {(...args: any[]) => any}
   */
  through(name, own) {
    return this.isUnmodified(name)
      ? wrapped(this.handle, name, own)
      : (...args) => this.handle[name](...args);
  }

  /** Ends every request. */
  close() {
    this.#handleSetup?.close();
    this.transport.stop();
  }

  /**
   * The method is the one that PouchDB put on the handle, wrapped or not: ours can be
   * wrapped as well. One that somebody replaced is theirs, and is called.
   * @param {string} name
   */
  isUnmodified(name) {
    const { handle, twin } = this;
    const reference = Object.hasOwn(twin, name) ? twin[name] : undefined;
    const { method: own } = unwrap(handle, name);
    if (!reference) return inherited(handle, name, own);
    // Two that one constructor made have the same text, bound or not.
    return (
      typeof own === 'function' &&
      String(own) === String(reference) &&
      own.name === reference.name &&
      own.length === reference.length
    );
  }
}

/** What PouchDB's adapter throws of an answer has a status, and no code. @param {any} error @returns {never} */
function withCode(error) {
  throw error.status && !error.code ? Object.assign(error, { code: 'fast_sync_status' }) : error;
}

/**
 * JSON that a server answered.
 * @param {any} answer its response @param {string} text @param {string} doing @param {string} url
 * @throws what it said, or that it is no JSON
 */
export function answerOf(answer, text, doing, url) {
  const value = answer.ok && parseObject(text);
  if (value) return value;
  if (answer.ok && text.trim() === 'null')
    throw toError(badShape('the response is null'), doing, url);
  throw responseError(answer, text, doing, url);
}

/** @param {any} response @param {string} text its body @param {string} doing @param {string} url */
function responseError({ ok, status, headers }, text, doing, url) {
  const value = parseObject(text);
  const kind = ok ? 'bad_json' : 'status';
  const reason = ok
    ? 'the answer is no JSON, or was cut short'
    : value?.error
      ? `${value.error}: ${value.reason}`
      : 'no answer of CouchDB';
  const retryAfter = parseRetryAfter(headers);
  return Object.assign(
    toError({ code: `fast_sync_${kind}`, kind, status, reason }, doing, url),
    retryAfter && { retryAfter },
  );
}
