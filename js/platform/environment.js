// What the platform is, where that makes a difference. No built-in module of
// Node is named, so that bundlers add nothing.

/** @type {any} */
const { process, Buffer, document } = globalThis;

const hasNode = Boolean(process?.versions?.node) && !process.browser;

/** PouchDB's Node build is at work: its attachments are Buffers, and its fetch keeps cookies of its own. */
export let inNode = hasNode && !document;

/**
 * Which build of PouchDB this is. Tests with jsdom have a `document`, and run the Node build; a
 * window of Electron may run either. Only the Node build is made of Node's own EventEmitter, or
 * has no IndexedDB where a bundler left that to Node.
 * @param {any} PouchDB
 * @param {any} Emitter that it is made of
 */
export function recognize(PouchDB, Emitter) {
  inNode = hasNode && 'captureRejectionSymbol' in Emitter && !PouchDB.adapters?.idb;
}

/** React Native has none, nor an iPhone in Lockdown Mode. A page's policy may refuse it where it is. */
export const hasWebAssembly = typeof WebAssembly === 'object';

/** On a page, whose thread also draws and takes what a person types. */
export const inMainThread = typeof document === 'object' && typeof MessageChannel === 'function';

/**
 * One signal ends all requests of a replication; Node takes more than ten
 * listeners for a leak.
 * @param {AbortSignal} signal
 */
export function allowManyListeners(signal) {
  // jsdom's signals count no listeners, and Node throws at them.
  if (!document) builtin('events')?.setMaxListeners(0, signal);
}

/**
 * A module of Node's own, where Node hands them out this way.
 * @param {string} name
 * @returns {any}
 */
export function builtin(name) {
  return inNode ? process.getBuiltinModule?.(name) : undefined;
}

/**
 * What follows is a task of its own, so that a page gets to what waits. Not by `setTimeout`,
 * which browsers slow down in tabs that are not looked at.
 */
export async function yieldToEventLoop() {
  if (!inMainThread) return;
  const { port1, port2 } = new MessageChannel();
  await new Promise((resolve) => {
    port1.onmessage = resolve;
    port2.postMessage(null);
  });
  port1.close();
}

/**
 * Opens a connection to a server while a preflight goes over another: browsers use one for
 * requests with credentials, and one for those without.
 * @param {string} href
 */
export function preconnect(href) {
  if (!inMainThread) return;
  const link = Object.assign(document.createElement('link'), {
    rel: 'preconnect',
    crossOrigin: 'use-credentials',
    href,
  });
  document.head?.append(link);
  link.remove();
}

/**
 * The body stream of a response. Bun's node-fetch wraps it in a Node stream that causes an unhandled
 * rejection on abort (Bun 1.2 and 1.3), so the web stream underneath is used there.
 * @param {any} response
 */
export function bodyOf(response) {
  const native =
    process?.versions?.bun &&
    response instanceof Response &&
    Reflect.get(Response.prototype, 'body', response);
  return native && !native.locked ? native : response.body;
}

/** Jest's jsdom has none among its globals. @returns {TextDecoder} */
export function textDecoder() {
  return new (builtin('util') ?? globalThis).TextDecoder();
}

/** @param {string} text @returns {Uint8Array<ArrayBuffer>} as UTF-8 */
export function utf8(text) {
  return inNode ? Buffer.from(text) : new TextEncoder().encode(text);
}

/**
 * Room for bytes that come in pieces, where adapters want them in one.
 * @param {number} length
 * @returns {Uint8Array<ArrayBuffer> | undefined}
 */
export function allocate(length) {
  return inNode ? Buffer.allocUnsafe(length) : undefined;
}

/**
 * Attachment bytes as the adapter wants them: a Buffer in Node's, a Blob in a
 * browser's.
 * @param {any[]} pieces bytes; in browsers Blobs too. In Node, one Buffer is kept as it is.
 * @param {string} type
 */
export function binary(pieces, type) {
  if (inNode)
    return Object.assign(
      pieces.length === 1 && Buffer.isBuffer(pieces[0]) ? pieces[0] : Buffer.concat(pieces),
      { type },
    );
  return new Blob(pieces, { type });
}

/**
 * @param {any} data a Buffer or other bytes, or a Blob
 * @returns {Promise<string>}
 */
export async function base64(data) {
  const bytes = ArrayBuffer.isView(data)
    ? /** @type {Uint8Array} */ (data)
    : new Uint8Array(await data.arrayBuffer());
  if (inNode)
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64');
  let text = '';
  // As many arguments as every engine takes.
  for (let at = 0; at < bytes.length; at += 32_768)
    text += String.fromCharCode(...bytes.subarray(at, at + 32_768));
  return btoa(text);
}

/**
 * Bytes one after the other, without a copy of them all: as Node's stream, where
 * Node hands out its modules.
 * @param {Uint8Array<ArrayBuffer>[]} pieces
 */
export function stream(pieces) {
  return builtin('stream').Readable.from(pieces, { objectMode: false });
}
