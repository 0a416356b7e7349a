// Requests through the handle's own `fetch`, so that its credentials, headers and
// agent apply, and what each of them cost. It does not know what they are for.
import { Connections } from './connections.js';

/** Longest wait (ms) for one answer. */
const LIMIT_MS = 30_000;
/** How often a request that the server's rate limit refused is made again, and the longest wait (ms) before. */
const AGAIN = 3;
const WAIT_MS = 5_000;

/**
 * @typedef {object} Answer
 * @property {number} status
 * @property {boolean} ok
 * @property {any} json undefined where the body is none
 * @property {number} ms from the question to the last byte
 * @property {number} bodyMs of these, after the head had come
 * @property {number} bytes of the text
 */

export class Requests {
  /** @param {any} db @param {AbortSignal} signal */
  constructor(db, signal) {
    this.db = db;
    this.signal = signal;
    this.count = 0;
    /** Answers that a proxy or the server compressed. */
    this.compressed = 0;
    this.connections = Connections.inNode();
    /** Each question's kind and time, until the first was refused. @type {{ kind: string, at: number }[]} */
    this.accepted = [];
    /** The server's limit, once it refused something. @type {{ count: number, perSecond: number } | null} */
    this.refused = null;
  }

  /**
   * @param {string} path below the database; from `/` on, below the server
   * @param {{ body?: any, fresh?: boolean, patient?: boolean }} [options] `body` makes it a POST; `fresh` takes a
   *   new connection; not `patient`: a refusal is an answer like others
   * @returns {Promise<Answer>}
   */
  async ask(path, { body, fresh = false, patient = true } = {}) {
    for (let tried = 0; ; tried += 1) {
      const { response, ...answer } = await this.once(path, body, fresh);
      if (answer.status !== 429) {
        if (!this.refused) this.accepted.push({ kind: path.split('?')[0], at: performance.now() });
        return answer;
      }
      this.wasRefused(path.split('?')[0]);
      if (!patient || tried === AGAIN) return answer;
      const seconds = Number(response.headers.get('retry-after')) || 1;
      await pause(Math.min(seconds * 1000, WAIT_MS), this.signal);
    }
  }

  /** @param {string} path @param {any} body @param {boolean} fresh */
  async once(path, body, fresh) {
    this.signal.throwIfAborted();
    this.count += 1;
    const limit = new AbortController();
    const stop = () => limit.abort(this.signal.reason);
    const timer = setTimeout(
      () => limit.abort(new Error(`no answer within ${LIMIT_MS / 1000} s`)),
      LIMIT_MS,
    );
    this.signal.addEventListener('abort', stop);
    try {
      const began = performance.now();
      const response = await this.db.fetch(path, {
        signal: limit.signal,
        headers: new Headers({
          accept: 'application/json',
          ...(body && { 'content-type': 'application/json' }),
        }),
        ...(body && { method: 'POST', body: JSON.stringify(body) }),
        ...(this.connections && { agent: this.connections.agent(fresh) }),
      });
      const head = performance.now();
      const text = await response.text();
      const end = performance.now();
      if (response.headers.get('content-encoding')) this.compressed += 1;
      return {
        response,
        status: response.status,
        ok: response.ok,
        json: parsed(text),
        ms: end - began,
        bodyMs: end - head,
        bytes: text.length,
      };
    } catch (error) {
      // What fetch says of an abort is not why it was aborted.
      throw limit.signal.aborted ? limit.signal.reason : error;
    } finally {
      clearTimeout(timer);
      this.signal.removeEventListener('abort', stop);
    }
  }

  /** @param {string} kind */
  wasRefused(kind) {
    const since = performance.now() - 1000;
    this.refused ??= {
      count: 0,
      perSecond: Math.max(
        1,
        this.accepted.filter((one) => one.kind === kind && one.at > since).length,
      ),
    };
    this.refused.count += 1;
  }

  close() {
    this.connections?.close();
  }
}

/** @param {string} text */
function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** @param {number} ms @param {AbortSignal} signal */
function pause(ms, signal) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, ms);
    signal.addEventListener(
      'abort',
      () => {
        clearTimeout(timer);
        reject(signal.reason);
      },
      { once: true },
    );
  });
}
