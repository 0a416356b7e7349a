// Idle connections. Where one fell silent without being closed,
// the others most likely did too, and what is asked next would wait on one of them.
import { abortFailure, isFailure, originOf, toError } from '../errors.js';
import { inNode } from '../platform/environment.js';
import { closeIdle } from './node-agent.js';

/** How many of a kind a browser keeps to a server (HTTP/1.1). It closes one whose request is given up. */
const CONNECTIONS = 6;
/** So long (ms) the first tries may take. With the last one, these are fewer requests than lock an account of CouchDB 3.5. */
const TRIES_MS = [500, 1_000, 2_000];

/**
 * Servers whose idle connections may be gone, and the request that finds it out, once there is one.
 * @type {Map<string, Promise<any> | null>}
 */
const doubted = new Map();

/**
 * What a request answers. Where no byte comes for so long, it is given up, and the other
 * silent connections are closed too.
 * @template T
 * @param {object} given
 * @param {string} given.doing what is being done, for the error's message
 * @param {string} given.url
 * @param {number} given.ms
 * @param {AbortController} [given.controller] ends the request
 * @param {number} [given.graceMs] how much longer to wait if the request ignores the abort after a timeout
 * @param {(move: (more?: number) => void) => Promise<T>} request calls `move` as bytes come, with
 *   the ms that the next ones may take longer; `Infinity` suspends the timeout
 * @returns {Promise<T>}
 */
export function unlessSilent({ doing, url, ms, controller, graceMs }, request) {
  return new Promise((resolve, reject) => {
    /** @type {any} */
    let watch;
    let isSettled = false;
    /** @type {object | undefined} */
    let timeout;
    const cleanUp = () => {
      isSettled = true;
      clearTimeout(watch);
      controller?.signal.removeEventListener('abort', onAbort);
    };
    const fail = (/** @type {any} */ error) => {
      cleanUp();
      reject(isFailure(error) ? toError(error, doing, url) : error);
    };
    // The app's `fetch` may ignore the signal.
    const onAbort = () => fail(abortFailure());
    const move = (more = 0) => {
      clearTimeout(watch);
      if (isSettled || ms + more === Infinity) return;
      watch = setTimeout(() => {
        timeout = {
          code: 'fast_sync_stalled',
          kind: 'stalled',
          status: 0,
          reason: `no answer in ${ms / 1000} s`,
        };
        if (graceMs) {
          controller?.signal.removeEventListener('abort', onAbort);
          watch = setTimeout(() => fail(timeout), graceMs);
          // It must not keep Node running after a cancel.
          watch.unref?.();
        } else {
          fail(timeout);
        }
        controller?.abort();
        doubtConnections(url);
      }, ms + more);
    };
    controller?.signal.addEventListener('abort', onAbort);
    move();
    request(move)
      .then(resolve)
      .then(cleanUp, (error) => fail(timeout ?? error));
  });
}

/**
 * The connections that nobody uses at the moment may be gone without a word. Node's are closed; of
 * those of a browser, the next request finds out.
 * @param {string} url of a request to that server
 */
export function doubtConnections(url) {
  if (inNode) {
    closeIdle(url);
    return;
  }
  const origin = originOf(url);
  if (doubted.has(origin)) return;
  doubted.set(origin, null);
  // Preflights go over connections of their own, without credentials.
  const controller = new AbortController();
  const init = /** @type {const} */ ({
    method: 'HEAD',
    mode: 'no-cors',
    credentials: 'omit',
    cache: 'no-store',
    signal: controller.signal,
  });
  for (let count = 0; count < CONNECTIONS; count++) fetch(url, init).catch(() => {});
  setTimeout(() => controller.abort(), TRIES_MS[0]);
}

/** Until it is known whether the server can be reached over the connections that are open. @param {string} url */
export function untilTried(url) {
  return doubted.get(originOf(url));
}

/**
 * Sends a request. In case of doubt, a GET is repeated on another connection if its answer does not
 * begin soon, while all others wait. They wait for the short tries only: a slow database must not
 * delay the others.
 * @param {string} url
 * @param {{ method?: string, signal?: AbortSignal }} init
 * @param {(init: any) => Promise<any>} send
 */
export function throughDoubt(url, init, send) {
  const origin = originOf(url);
  const isQuick = (init.method ?? 'GET') === 'GET' && !url.includes('feed=');
  if (!isQuick || doubted.get(origin) !== null) return send(init);
  const tried = tryEach(init, send);
  const forget = () => doubted.delete(origin);
  doubted.set(origin, tried.then(forget, forget));
  return tried.then((response) => response ?? send(init));
}

/** @param {any} init @param {(init: any) => Promise<any>} send @returns {Promise<any>} undefined if every try timed out */
async function tryEach({ signal, ...init }, send) {
  for (const ms of TRIES_MS) {
    const controller = new AbortController();
    const stop = () => controller.abort();
    // Its answer is read, and may be given up, later.
    signal?.addEventListener('abort', stop, { once: true });
    const timer = setTimeout(stop, ms);
    try {
      return await send({ ...init, signal: controller.signal });
    } catch (error) {
      if (signal?.aborted || !controller.signal.aborted) throw error;
    } finally {
      clearTimeout(timer);
    }
  }
  return undefined;
}
