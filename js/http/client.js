// Carries what PouchDB's HTTP adapter asks for: over connections that are kept, counted,
// and ended when the replication ends. A GET that is sure to be asked for can be sent
// ahead.
import { abortFailure, markAsNetworkError, noAnswer, toError } from '../errors.js';
import { binary, bodyOf, inNode, allowManyListeners } from '../platform/environment.js';
import { chunks, textOf } from './body.js';
import { parseRetryAfter, sleep } from './retry.js';
import { closeIdle, keptAgent } from './node-agent.js';
import { throughDoubt, unlessSilent, untilTried } from './idle-timeout.js';
import { LockoutGuard } from './lockout-guard.js';

/** @typedef {(url: string, init: any) => Promise<any>} Fetch */

/** CouchDB's reason for a failed login (couch_httpd_auth), the only 401 that counts towards a lockout. */
export const WRONG_PASSWORD = 'Name or password is incorrect.';
/** Delay of a request beyond the lockout limit. A call that the 401s end does so meanwhile. */
const REJECTED_DELAY_MS = 500;
/**
 * ms without a byte after which a request is given up. A connection that is silent for
 * longer is most likely gone, and a live replication has to notice within half a minute.
 */
export const STALL_MS = 20_000;
/** So many times as long a filter may take for a page. */
const FILTER_PATIENCE = 15;
/** The grace period of an aborted request, as a multiple of the stall timeout. */
const ABORT_GRACE_FACTOR = 8;
/** How long (ms) a checkpoint that is being written at the end may take. */
const LAST_WRITE_MS = 5_000;

export class Transport {
  #onSuccess;

  /**
   * @param {Fetch | undefined} own the `fetch` option of the user's handle
   * @param {Fetch | undefined} node PouchDB's fetch in Node, which holds its cookies
   * @param {import('../database/database.js').Count} count
   * @param {number} stallMs how long an answer may take
   * @param {(url: string) => void} [onSuccess] called for each 2xx response
   */
  constructor(own, node, count, stallMs, onSuccess) {
    this.#onSuccess = onSuccess;
    this.own = own;
    this.node = node;
    /** Without it, PouchDB's fetch opens a connection for every request. */
    this.agent = node && keptAgent();
    this.count = count;
    this.stallMs = stallMs;
    /** @type {Map<string, Promise<any>>} */
    this.early = new Map();
    this.lockout = new LockoutGuard(stallMs);
    this.hasResponded = false;
    /** A request got no response, or a server error. */
    this.hasFailed = false;
    /** What the user's own `fetch` threw last. @type {any} */
    this.thrown = undefined;
    this.fetch = this.fetch.bind(this);
    this.stopped = controller();
    this.ended = controller();
  }

  /** Every connection is gone: what is under way would be waited for in vain. */
  renew() {
    if (this.stopped.signal.aborted) return;
    this.stopped.abort();
    this.ended.abort();
    this.early.clear();
    this.stopped = controller();
    this.ended = controller();
  }

  /**
   * Requests go through the handle: its own `fetch`, or in Node PouchDB's, which is
   * loaded already and keeps the cookies. Elsewhere the engine sends its own.
   */
  get through() {
    return Boolean(this.own ?? this.node);
  }

  /**
   * How long a request that timed out may still deliver its response. An app's `fetch` may ignore the
   * signal, and a retry would then compete with the original for bandwidth.
   */
  get abortGraceMs() {
    return this.own ? this.stallMs * ABORT_GRACE_FACTOR : 0;
  }

  /** A body may be Node's stream: PouchDB's own fetch in Node takes one. */
  get streams() {
    return !this.own && Boolean(this.agent);
  }

  /** An app's `fetch` may transform JSON bodies, for example to encrypt them. Multipart would bypass that. */
  get allowsMultipart() {
    return !this.own;
  }

  /** Ends what is being read. A checkpoint may finish, within a few seconds. */
  stop() {
    if (this.stopped.signal.aborted) return;
    this.stopped.abort();
    // In Node it keeps nothing running by itself.
    /** @type {any} */ (setTimeout(() => this.ended.abort(), LAST_WRITE_MS)).unref?.();
  }

  /** For the adapter. `init.raw` are headers to set; whoever gives them counts the request. @type {Fetch} */
  async fetch(url, init) {
    const { raw, method = 'GET' } = init;
    const early = !raw && method === 'GET' && this.take(url);
    if (early) return early;
    // Of a feed's page, the adapter does not look whether bytes come either.
    const isWatched = init.signal && (raw || !/\/_changes\?/.test(url));
    return isWatched ? this.send(url, init, !raw) : this.whole(url, init);
  }

  /**
   * An answer for somebody who waits until it is whole, and does not look whether its
   * bytes come.
   * @type {Fetch}
   */
  async whole(url, init) {
    const controller = new AbortController();
    const stop = () => controller.abort();
    // A checkpoint is let through: it is read, and then written.
    const { signal } = url.includes('/_local/') ? this.ended : this.stopped;
    const signals = [signal, init.signal].filter(Boolean);
    if (signals.some(({ aborted }) => aborted)) stop();
    for (const each of signals) each.addEventListener('abort', stop);
    const ms = init.ms ?? this.stallMs * (/[?&]filter=/.test(url) ? FILTER_PATIENCE : 1);
    try {
      return await unlessSilent(
        {
          doing: init.doing ?? 'Asking',
          url,
          ms,
          controller,
          graceMs: init.ms && this.abortGraceMs,
        },
        async (move) => {
          return read(
            await this.send(
              url,
              { ...init, signal: controller.signal, resetTimeout: move },
              !init.raw,
            ),
            () => move(),
          );
        },
      );
    } finally {
      for (const each of signals) each.removeEventListener('abort', stop);
    }
  }

  /**
   * What was sent ahead, for one who asks for it now.
   * @param {string} url
   */
  take(url) {
    const early = this.early.get(url);
    this.early.delete(url);
    return early;
  }

  /**
   * Keeps the answer to a GET that is going to be asked for.
   * @param {string} url
   * @param {Promise<any>} answer
   */
  keep(url, answer) {
    answer.catch(() => {});
    this.early.set(url, answer);
  }

  /**
   * @param {string} url
   * @param {any} init as for `fetch`. `resetTimeout` is the callback of `unlessSilent`; `isOptional` marks
   *   a request that the replication can do without
   * @param {boolean} counted
   * @returns {Promise<any>}
   */
  async send(url, init, counted) {
    if (!this.own || isWrite(url, init)) return this.#sendOnce(url, init, counted);
    // A copy, because the app's `fetch` may append to them.
    const headers = new init.headers.constructor(init.headers);
    const response = await this.#sendOnce(url, { ...init, headers }, counted);
    if (response.status !== 401) return response;
    const hasPassword =
      /^basic /i.test(headers.get('authorization')) || (await wrongPasswordError(response, url));
    // The app may renew its token on a 401. Stock's later requests use the new one, but ours have been sent already.
    return hasPassword ? response : this.#sendOnce(url, init, counted);
  }

  /** @param {string} url @param {any} init @param {boolean} counted @returns {Promise<any>} */
  async #sendOnce(url, { resetTimeout, ...init }, counted) {
    const { lockout } = this;
    const signal = init.signal ?? this.stopped.signal;
    // Like stock, many single documents and attachments are requested at once.
    const skipsQueue = lockout.isAccepted && !url.includes('/_');
    // Time in the queue is not a stall.
    resetTimeout?.(Infinity);
    const release = skipsQueue ? undefined : await lockout.acquire(signal);
    /** @type {import('./lockout-guard.js').Outcome} */
    const outcome = {};
    try {
      if (lockout.isExhausted) await sleep(REJECTED_DELAY_MS, this.stopped.signal);
      for (let trying; (trying = untilTried(url));) await trying;
      // A last checkpoint is not worth a locked account.
      if (signal.aborted || (this.stopped.signal.aborted && lockout.isExhausted))
        throw abortFailure();
      resetTimeout?.();
      const response = await this.request(url, init);
      resetTimeout?.();
      this.hasResponded = true;
      if (response.ok) this.#onSuccess?.(url);
      outcome.status = response.status;
      if (counted) {
        const sent = url.endsWith('/_bulk_docs') ? init.body.length : 0;
        this.count('other', Number(response.headers?.get?.('content-length')) || 0, sent);
      }
      if (response.status !== 401 || isWrite(url, init)) return response;
      const rejection = await read(response, () => {});
      if (!init.isOptional) outcome.wrongPassword = await wrongPasswordError(rejection, url);
      return rejection;
    } finally {
      this.hasFailed ||= outcome.status === undefined || outcome.status >= 500;
      release?.(outcome);
    }
  }

  /** @param {string} url @param {any} init @param {boolean} [isOptional] */
  async asUser(url, init, isOptional) {
    try {
      return await /** @type {Fetch} */ (this.own)(url, init);
    } catch (error) {
      if (!isOptional) this.thrown = error;
      // Our parallel requests may have hit a limit that PouchDB's would not. Before the first
      // response that is unlikely, and the error is reported at once, as by PouchDB.
      if (this.hasResponded) markAsNetworkError(error);
      throw error;
    }
  }

  /** @type {Fetch} */
  async request(url, { raw, ms, doing, isOptional, ...init }) {
    for (const [name, value] of Object.entries(raw ?? {})) init.headers.set(name, value);
    const signal = init.signal ?? this.stopped.signal;
    if (this.own) return this.asUser(url, { ...init, signal }, isOptional);
    // Without a body it would do nothing but force a preflight. That of a checkpoint's GET serves its PUT, too.
    if (!init.body && (inNode || !url.includes('/_local/'))) init.headers?.delete('content-type');
    init.signal?.addEventListener('abort', () => closeIdle(url), { once: true });
    const answer = this.node
      ? repeated(this.node, url, { ...init, signal, agent: this.agent })
      : throughDoubt(url, { ...init, signal }, (own) =>
          fetch(url, { ...own, headers: new Headers([...(init.headers ?? [])]) }),
        );
    return answer.catch((/** @type {any} */ error) => {
      throw noAnswer(error);
    });
  }
}

/** @param {string} url @param {{ method?: string }} init */
function isWrite(url, { method }) {
  return method === 'PUT' || url.endsWith('/_bulk_docs');
}

/** @param {any} response a 401, as `read` returns it @param {string} url */
async function wrongPasswordError(response, url) {
  const text = response.isBuffered ? await response.text() : '';
  if (!text.includes(WRONG_PASSWORD)) return undefined;
  return toError(
    {
      code: 'fast_sync_status',
      kind: 'status',
      status: 401,
      reason: `unauthorized: ${WRONG_PASSWORD}`,
    },
    'Logging in',
    url,
  );
}

function controller() {
  const made = new AbortController();
  allowManyListeners(made.signal);
  return made;
}

/**
 * Repeats a GET at once if the server has just closed its persistent connection. Other requests are
 * retried by their callers: the server may have been restored, so a checkpoint has to be read again first.
 * @param {Fetch} node
 * @param {string} url
 * @param {any} init
 */
function repeated(node, url, init) {
  const answer = node(url, init);
  if (!init.agent) return answer;
  return answer.catch((error) => {
    if (!/^(ECONNRESET|EPIPE)$/.test(error.code) || init.signal?.aborted) throw error;
    // The other idle connections may be closed too, and would fail the retries.
    closeIdle(url);
    if ((init.method ?? 'GET') !== 'GET') throw error;
    return node(url, { ...init, agent: undefined });
  });
}

/**
 * An answer that is there, and can be read again and again.
 * @param {any} answer
 * @param {(bytes: number) => void} move called as bytes arrive
 */
async function read(answer, move) {
  if (answer.isBuffered) return answer;
  const { ok, status, headers } = answer;
  const type = headers?.get?.('content-type') ?? '';
  // React Native answers when everything is there, as text or as a Blob only; a `fetch` of the
  // user's may answer with less than a Response.
  if (!bodyOf(answer)) {
    if (answer.blob && type && !/json|^text/.test(type)) return answer;
    const own = await textOf(answer);
    return {
      isBuffered: true,
      ok,
      status,
      headers,
      text: async () => own,
      json: async () => parse(own, answer),
      blob: async () => binary([own], type),
    };
  }
  const pieces = [];
  for await (const piece of chunks(answer)) {
    pieces.push(piece);
    move(piece.length);
  }
  const bytes = binary(pieces, type);
  const text = async () => (inNode ? bytes.toString() : bytes.text());
  return {
    isBuffered: true,
    ok,
    status,
    headers,
    text,
    json: async () => parse(await text(), answer),
    blob: async () => bytes,
    arrayBuffer: async () => (inNode ? bytes : bytes.arrayBuffer()),
    ...(inNode && { buffer: async () => bytes }),
  };
}

/**
 * Parses a body for PouchDB's adapter, which turns that of a failed request into its error. Either
 * way, the error has `status`, and `retryAfter` (ms) if the server named a time.
 * @param {string} text @param {any} response
 */
function parse(text, { ok, status, headers, url }) {
  const value = parseObject(text);
  if (ok && value) return value;
  const retryAfter = parseRetryAfter(headers);
  if (value) return Object.assign(value, retryAfter && { retryAfter });
  // A gateway's error page must not pass for a missing document or a conflict.
  const hasStatus = !ok && status !== 404 && status !== 409;
  const kind = hasStatus ? 'status' : 'bad_json';
  const failure = {
    code: `fast_sync_${kind}`,
    kind,
    status: hasStatus ? status : 0,
    reason: 'the server did not answer in JSON',
  };
  throw Object.assign(
    toError(failure, 'Reading a response', url || 'the server'),
    retryAfter && { retryAfter },
  );
}

/** @param {string} text @returns {any} undefined unless the text is a JSON object or array */
export function parseObject(text) {
  try {
    const value = JSON.parse(text);
    return value && typeof value === 'object' ? value : undefined;
  } catch {
    return undefined;
  }
}
