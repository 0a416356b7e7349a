// Detects pending I/O: work in this process that will finish without any timer firing.
// virtual-time.mjs advances its clock only when there is none.

import { createHook } from 'node:async_hooks';
import { subscribe } from 'node:diagnostics_channel';
import zlib, { Gunzip, Gzip } from 'node:zlib';

/** @typedef {import('node:net').Socket} Socket */

/**
 * Matches the names that `process.getActiveResourcesInfo()` uses for immediates, child processes,
 * file operations and DNS lookups.
 */
const PENDING_RESOURCE = /^(Immediate|ProcessWrap|FSReq|CloseReq|GetAddrInfo)/;

/**
 * Work on other threads, which Node does not list as active resources.
 *
 * @type {Set<unknown>}
 */
const backgroundJobs = new Set();
/** @type {Set<Socket>} */
const openSockets = new Set();
/**
 * The other end of each connection that stays within this process.
 *
 * @type {WeakMap<Socket, Socket>}
 */
const peers = new WeakMap();
/**
 * Sockets whose other end has not been found yet, by `localPort:remotePort`.
 *
 * @type {Map<string, Socket>}
 */
const unpairedSockets = new Map();

/**
 * Returns whether any I/O is pending. A running child process and a connection to another process
 * always count as pending.
 */
export function hasPendingIO() {
  if (backgroundJobs.size > 0) return true;
  if (process.getActiveResourcesInfo().some((name) => PENDING_RESOURCE.test(name))) return true;
  return [...openSockets].some(expectsEvent);
}

/**
 * Returns whether a socket is about to connect, receive data or close.
 *
 * @param {Socket} socket
 */
function expectsEvent(socket) {
  const peer = peers.get(socket);
  if (!peer || socket.destroyed) return true;
  // A socket stops reading under backpressure. `isPaused()` cannot detect that, because it is also
  // true for a socket that is consumed through `readable` events.
  const isReading = /** @type {any} */ (socket)._handle.reading;
  // `readableEnded` stays false while a paused socket holds data that has arrived before the end.
  const hasReceivedEnd = /** @type {any} */ (socket)._readableState.ended;
  if (!isReading || hasReceivedEnd) return false;
  return peer.destroyed || peer.writableEnded || peer.bytesWritten > socket.bytesRead;
}

/** @param {{ socket: Socket }} message A message from a diagnostics channel. */
function trackSocket({ socket }) {
  openSockets.add(socket);
  socket.once('close', () => openSockets.delete(socket));
  if (socket.pending) socket.once('connect', () => pairSocket(socket));
  else pairSocket(socket);
}

/** @param {Socket} socket */
function pairSocket(socket) {
  const peer = unpairedSockets.get(`${socket.remotePort}:${socket.localPort}`);
  if (peer) {
    peers.set(socket, peer);
    peers.set(peer, socket);
    return;
  }
  const key = `${socket.localPort}:${socket.remotePort}`;
  unpairedSockets.set(key, socket);
  socket.once('close', () => unpairedSockets.delete(key));
}

subscribe('net.client.socket', trackSocket);
subscribe('net.server.socket', trackSocket);

// Track the output of a child process that has exited. On Windows, its pipes close later.
subscribe('child_process', ({ process: child }) => {
  child.once('exit', () => backgroundJobs.add(child));
  child.once('close', () => backgroundJobs.delete(child));
});

// Track LevelDB operations, which run on the thread pool.
createHook({
  init(id, type) {
    if (type.startsWith('leveldown.')) backgroundJobs.add(id);
  },
  destroy(id) {
    backgroundJobs.delete(id);
  },
}).enable();

// Track `readFile`, whose request is not listed as an active resource, unlike other file operations.
createHook({
  init(id, type) {
    if (type === 'FSREQCALLBACK') backgroundJobs.add(id);
  },
  after(id) {
    backgroundJobs.delete(id);
  },
}).enable();

// Track gzip compression and decompression, which also run on the thread pool.
for (const { prototype } of [Gzip, Gunzip]) {
  const { _transform: transform } = prototype;
  prototype._transform = function (chunk, encoding, callback) {
    const job = Symbol('zlib');
    const finish = () => backgroundJobs.delete(job);
    backgroundJobs.add(job);
    // Invalid input closes the stream without calling back.
    this.once('close', finish);
    transform.call(this, chunk, encoding, (...result) => {
      this.off('close', finish);
      finish();
      callback(...result);
    });
  };
}

// These two functions process their input in one step, without `_transform`.
for (const name of ['gzip', 'gunzip']) {
  const original = zlib[name];
  zlib[name] = (...args) => {
    const callback = args.pop();
    const job = Symbol('zlib');
    original(...args, (...result) => {
      backgroundJobs.delete(job);
      callback(...result);
    });
    backgroundJobs.add(job);
  };
}

// Track WebAssembly compilation, which the global `fetch` uses to load its HTTP parser.
for (const name of ['compile', 'instantiate']) {
  const original = WebAssembly[name];
  WebAssembly[name] = (...args) => {
    const job = original(...args);
    backgroundJobs.add(job);
    return job.finally(() => backgroundJobs.delete(job));
  };
}
