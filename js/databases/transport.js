// Carries what PouchDB's HTTP adapter asks for: over connections that are kept, counted,
// and ended when the replication ends. A GET that is sure to be asked for can be sent
// ahead. Credentials that were refused are not sent again.
import { noAnswer, originOf, withoutPassword } from '../errors.js';
import { binary, inNode, allowManyListeners } from '../platform.js';
import { pause } from '../pause.js';
import { chunks } from '../reading.js';
import { closeIdle, keptAgent } from './agent.js';
import { throughDoubt, unlessSilent, untilTried } from './idle.js';

/** @typedef {(url: string, init: any) => Promise<any>} Fetch */

/**
 * Requests that may wait for an answer at once, as all of them may be refused: CouchDB 3.5 locks an
 * account after five. Fewer while the server has never accepted the credentials.
 */
const MOST_AFTER_LOGIN = 4, MOST_BEFORE_LOGIN = 2;
/** Those with credentials that were not accepted yet, for all databases of a server together. @type {Map<string, Set<Promise<any>>>} */
const untried = new Map();
/**
 * What a server answered last to a password that it refused, and when: that holds for every
 * replication that had begun by then, with any of its databases.
 * @type {Map<string, { at: number, answer: Promise<any> }>}
 */
const refusals = new Map();
/**
 * ms after which a request counts no more that has no answer, once credentials were accepted: it
 * waits for changes, is a long upload, or is lost. No server takes that long to refuse.
 */
const ANSWERED_MS = 2_000;
/**
 * ms without a byte after which a request is given up. A connection that is silent for
 * longer is most likely gone, and a live replication has to notice within half a minute.
 */
export const STALL_MS = 20_000;
/** So many times as long a filter may take for a page; as src/planner/polls.rs. */
const FILTER_PATIENCE = 15;
/** The grace period of an aborted request, as a multiple of the stall timeout. */
const ABORT_GRACE_FACTOR = 8;
/** How long (ms) a checkpoint that is being written at the end may take. */
const LAST_WRITE_MS = 5_000;

export class Transport {
  /**
   * @param {Fetch | undefined} own the `fetch` option of the user's handle
   * @param {Fetch | undefined} node PouchDB's fetch in Node, which holds its cookies
   * @param {import('./index.js').Count} count
   * @param {number} stallMs how long an answer may take
   */
  constructor(own, node, count, stallMs) {
    this.own = own;
    this.node = node;
    /** Without it, PouchDB's fetch opens a connection for every request. */
    this.agent = node && keptAgent();
    this.count = count;
    this.stallMs = stallMs;
    /** @type {Map<string, Promise<any>>} */
    this.early = new Map();
    /** Requests whose answer has not begun, once the credentials were accepted. @type {Set<Promise<any>>} */
    this.unanswered = new Set();
    this.isAccepted = false;
    this.began = performance.now();
    /** The server accepted this user another time. */
    this.isKnown = false;
    /** What the server said when it refused this user, who may have no password but a cookie. @type {Promise<any> | undefined} */
    this.refusal = undefined;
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
    this.unanswered.clear();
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
      return await unlessSilent({ doing: init.doing ?? 'Asking', url, ms, controller, graceMs: init.ms && this.abortGraceMs }, async (move) => {
        return read(await this.send(url, { ...init, signal: controller.signal }, !init.raw), () => move());
      });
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

  /** @param {string} url @param {any} init @param {boolean} counted @returns {Promise<any>} */
  async send(url, init, counted) {
    // Where there is no `_bulk_get`, documents are asked for one by one, and by many requests.
    const isSingle = this.isAccepted && !url.includes('/_');
    for (let all; !isSingle && (all = this.waiting(url)).size >= (this.isAccepted || this.isKnown ? MOST_AFTER_LOGIN : MOST_BEFORE_LOGIN);) await Promise.race(all);
    for (let trying; (trying = untilTried(url));) await trying;
    const password = init.headers?.get?.('authorization');
    const own = `${originOf(url)} ${password}`;
    const refused = password ? refusals.get(own) : undefined;
    if (refused && refused.at > this.began) return refused.answer;
    if (this.refusal) return this.refusal;
    const asked = this.request(url, init);
    if (!isSingle) this.hold(asked, this.waiting(url));
    const answer = await asked;
    if (counted) {
      const sent = url.endsWith('/_bulk_docs') ? init.body.length : 0;
      this.count('other', Number(answer.headers?.get?.('content-length')) || 0, sent);
    }
    // Somebody may be allowed to read, and not to write.
    if (answer.status !== 401 || init.method === 'PUT') return answer;
    const refusal = (this.refusal ??= read(answer, () => {}));
    const words = await refusal.then((own) => own.text(), () => '');
    // What a proxy or a gateway says in the database's place may pass.
    if (!/"error"\s*:\s*"unauthorized"/i.test(words)) this.refusal = undefined;
    else if (password) refusals.set(own, { at: performance.now(), answer: refusal });
    return refusal;
  }

  /** What others wait for. @param {string} url */
  waiting(url) {
    const origin = originOf(url);
    if (!untried.has(origin)) untried.set(origin, new Set());
    return this.isAccepted ? this.unanswered : /** @type {Set<Promise<any>>} */ (untried.get(origin));
  }

  /** Others wait for its answer. @param {Promise<any>} asked @param {Set<Promise<any>>} waiting */
  hold(asked, waiting) {
    /** @type {Promise<any>} */
    const held = pause(this.isAccepted ? ANSWERED_MS : this.stallMs, (end) => {
      asked.then(({ status }) => { this.isAccepted ||= status !== 401; }).then(end, end);
    }).then(() => waiting.delete(held));
    waiting.add(held);
  }

  /** @type {Fetch} */
  async asUser(url, init) {
    try {
      return await /** @type {Fetch} */ (this.own)(url, init);
    } catch (error) {
      this.thrown = error;
      throw error;
    }
  }

  /** @type {Fetch} */
  async request(url, { raw, ms, doing, ...init }) {
    for (const [name, value] of Object.entries(raw ?? {})) init.headers.set(name, value);
    const signal = init.signal ?? this.stopped.signal;
    if (this.own) return this.asUser(url, { ...init, signal });
    // Without a body it would do nothing but force a preflight. That of a checkpoint's GET serves its PUT, too.
    if (!init.body && (inNode || !url.includes('/_local/'))) init.headers?.delete('content-type');
    init.signal?.addEventListener('abort', () => closeIdle(url), { once: true });
    const answer = this.node ? repeated(this.node, url, { ...init, signal, agent: this.agent })
      : throughDoubt(url, { ...init, signal }, (own) => fetch(url, { ...own, headers: new Headers([...(init.headers ?? [])]) }));
    return answer.catch((/** @type {any} */ error) => { throw noAnswer(error); });
  }
}

function controller() {
  const made = new AbortController();
  allowManyListeners(made.signal);
  return made;
}

/**
 * A connection that was kept may turn out to be closed by the server just then:
 * what is read, or a `_local` document that is written, is repeated at once.
 * Documents are the engine's to repeat.
 * @param {Fetch} node
 * @param {string} url
 * @param {any} init
 */
function repeated(node, url, init) {
  const answer = node(url, init);
  if (!init.agent || init.method === 'POST' || init.body?.pipe) return answer;
  return answer.catch((error) => {
    if (!/^(ECONNRESET|EPIPE)$/.test(error.code) || init.signal?.aborted) throw error;
    // Others that were kept may be closed too: this one is new.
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
  if (!answer.body) {
    if (answer.blob && type && !/json|^text/.test(type)) return answer;
    const own = await answer.text();
    return { isBuffered: true, ok, status, headers, text: async () => own, json: async () => parse(own, answer), blob: async () => binary([own], type) };
  }
  const pieces = [];
  for await (const piece of chunks(answer)) {
    pieces.push(piece);
    move(piece.length);
  }
  const bytes = binary(pieces, type);
  const text = async () => (inNode ? bytes.toString() : bytes.text());
  return {
    isBuffered: true, ok, status, headers, text,
    json: async () => parse(await text(), answer),
    blob: async () => bytes,
    arrayBuffer: async () => (inNode ? bytes : bytes.arrayBuffer()),
    ...(inNode && { buffer: async () => bytes }),
  };
}

/**
 * A gateway's page says nothing but its status.
 * @param {string} text @param {any} answer
 */
function parse(text, { ok, status, url = 'the server' }) {
  try {
    return JSON.parse(text);
  } catch {
    const error = Object.assign(new Error(`${withoutPassword(url)} did not answer in JSON`), { name: 'fast_sync_error', code: ok ? 'fast_sync_bad_json' : 'fast_sync_status' });
    throw /^(400|413|5..)$/.test(String(status)) ? Object.assign(error, { status }) : error;
  }
}
