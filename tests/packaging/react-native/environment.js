// What React Native gives an app, and Hermes alone does not have. Nothing more: no streams
// in `fetch`, no structuredClone, no TextDecoder.
import { Buffer } from 'buffer';
import { Headers, Response } from 'whatwg-fetch';

const { setTimeout: soon } = globalThis;
const log = (/** @type {any[]} */ ...given) => globalThis.print(...given);

/** Timers of Hermes' own program do not wait. @type {Map<number, { call: () => void, due: number, every?: number }>} */
const timers = new Map();
let last = 0;

/** @param {{ call: () => void, due: number, every?: number }} timer */
function start(timer) {
  if (timers.size === 0) soon(turn, 0);
  last += 1;
  timers.set(last, timer);
  return last;
}

function turn() {
  for (const [id, timer] of timers) {
    if (timer.due > Date.now()) continue;
    if (timer.every) timer.due += timer.every;
    else timers.delete(id);
    timer.call();
  }
  if (timers.size > 0) soon(turn, 0);
}

Object.assign(globalThis, {
  global: globalThis,
  window: globalThis,
  self: globalThis,
  Headers,
  console: { log, info: log, warn: log, error: log, debug: log },
  performance: { now: () => Date.now() },
  setTimeout: (/** @type {any} */ call, ms = 0, /** @type {any[]} */ ...given) =>
    start({ call: () => call(...given), due: Date.now() + ms }),
  clearTimeout: (/** @type {number} */ id) => void timers.delete(id),
  setInterval: (/** @type {any} */ call, /** @type {number} */ ms) =>
    start({ call, due: Date.now() + ms, every: ms }),
  clearInterval: (/** @type {number} */ id) => void timers.delete(id),
  btoa: (/** @type {string} */ text) => Buffer.from(text, 'binary').toString('base64'),
  atob: (/** @type {string} */ text) => Buffer.from(text, 'base64').toString('binary'),
  AbortController: class {
    signal = { aborted: false, addEventListener() {}, removeEventListener() {} };

    abort() {
      this.signal.aborted = true;
    }
  },
  fetch: async (/** @type {string} */ url, /** @type {any} */ { method = 'GET', body } = {}) => {
    const { status, answer } = await globalThis.serve(method, url, body && JSON.parse(body));
    return new Response(JSON.stringify(answer), { status });
  },
  // These PouchDB needs, and an app brings: buffer, process, react-native-get-random-values.
  Buffer,
  process: {
    env: {},
    nextTick: (/** @type {any} */ call, /** @type {any[]} */ ...given) =>
      setImmediate(() => call(...given)),
  },
  crypto: {
    getRandomValues: (/** @type {Uint8Array} */ bytes) =>
      bytes.map((_, at) => (bytes[at] = Math.random() * 256)),
  },
});
// With it, the errors of PouchDB's adapter for memory never end in this version of Hermes.
Error.captureStackTrace = undefined;
