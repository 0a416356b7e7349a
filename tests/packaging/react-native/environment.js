// Adds the globals that React Native provides to the Hermes command-line runtime, which lacks them.
// Like React Native, it has no streaming `fetch`, no `structuredClone` and no `TextDecoder`.

import { Buffer } from 'buffer';
import { DOMException, Headers, Response } from 'whatwg-fetch';
import { AbortController, AbortSignal } from './abort-controller';
import { Blob, FileReader, createNativeBlob } from './blob';

/**
 * @typedef {object} Timer
 * @property {() => void} callback
 * @property {number} dueTime - When to call it next, in milliseconds since the epoch.
 * @property {number} [intervalMs] - Set for timers that repeat.
 */

/** The Hermes CLI's `setTimeout` ignores its delay, so the timers below poll the clock instead. */
const queueTask = globalThis.setTimeout;

/** @type {Map<number, Timer>} */
const timers = new Map();
let lastTimerId = 0;

/** @param {Timer} timer */
function addTimer(timer) {
  if (timers.size === 0) queueTask(runDueTimers, 0);
  lastTimerId += 1;
  timers.set(lastTimerId, timer);
  return lastTimerId;
}

/** @param {number} id */
function removeTimer(id) {
  timers.delete(id);
}

function runDueTimers() {
  for (const [id, timer] of timers) {
    if (timer.dueTime > Date.now()) continue;
    if (timer.intervalMs) timer.dueTime += timer.intervalMs;
    else timers.delete(id);
    timer.callback();
  }
  if (timers.size > 0) queueTask(runDueTimers, 0);
}

/**
 * Passes a request to the server that app.js creates (see server.js).
 *
 * @param {string} url
 * @param {{ method?: string, body?: string, signal?: AbortSignal }} [init]
 * @throws An `AbortError` if the signal is aborted before the server has responded.
 */
async function fetch(url, { method = 'GET', body, signal } = {}) {
  if (signal?.aborted) throw new DOMException('Aborted', 'AbortError');
  const request = { method, url, body: body && JSON.parse(body), signal };
  const { status, json, attachment } = await globalThis.server.handleRequest(request);
  if (signal?.aborted) throw new DOMException('Aborted', 'AbortError');
  if (!attachment) return new Response(JSON.stringify(json), { status, url });
  const { data, content_type: type } = attachment;
  const response = new Response('', { status, url, headers: { 'Content-Type': type } });
  response.blob = async () => createNativeBlob(Buffer.from(data, 'base64'), type);
  return response;
}

/** @param {Uint8Array} bytes */
function getRandomValues(bytes) {
  for (let index = 0; index < bytes.length; index += 1) bytes[index] = Math.random() * 256;
  return bytes;
}

const log = (...args) => globalThis.print(...args);

Object.assign(globalThis, {
  global: globalThis,
  window: globalThis,
  self: globalThis,
  console: { log, info: log, warn: log, error: log, debug: log },
  performance: { now: () => Date.now() },
  setTimeout: (callback, delayMs = 0, ...args) =>
    addTimer({ callback: () => callback(...args), dueTime: Date.now() + delayMs }),
  setInterval: (callback, intervalMs) =>
    addTimer({ callback, dueTime: Date.now() + intervalMs, intervalMs }),
  clearTimeout: removeTimer,
  clearInterval: removeTimer,
  btoa: (binary) => Buffer.from(binary, 'binary').toString('base64'),
  atob: (base64) => Buffer.from(base64, 'base64').toString('binary'),
  AbortController,
  AbortSignal,
  Blob,
  FileReader,
  Headers,
  fetch: Object.assign(fetch, { polyfill: true }),
});

// PouchDB also needs these. A real app gets them from the packages `buffer`, `process` and
// `react-native-get-random-values`.
Object.assign(globalThis, {
  Buffer,
  process: { env: {}, nextTick: (callback, ...args) => setImmediate(() => callback(...args)) },
  crypto: { getRandomValues },
});

// In this version of Hermes, the errors of PouchDB's memory adapter cause a hang if this exists.
Error.captureStackTrace = undefined;
