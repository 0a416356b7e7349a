// Detects work in this process that will finish without the help of a timer.

import { createHook } from 'node:async_hooks';
import { subscribe } from 'node:diagnostics_channel';
import { Gunzip } from 'node:zlib';

/** @typedef {import('node:net').Socket} Socket */

/** Names in `process.getActiveResourcesInfo()`: immediates, child processes, file operations and DNS lookups. */
const PENDING_RESOURCE = /^(Immediate|ProcessWrap|FSReq|CloseReq|GetAddrInfo)/;

/** Work on other threads, which Node does not list as active resources. @type {Set<unknown>} */
const backgroundJobs = new Set();
/** @type {Set<Socket>} */
const openSockets = new Set();
/** The other end of each connection within this process. @type {WeakMap<Socket, Socket>} */
const peers = new WeakMap();
/** Sockets whose other end has not been seen yet, by "local port:remote port". @type {Map<string, Socket>} */
const unpaired = new Map();

/** A running child process and a connection to another process always count as pending. */
export function hasPendingIO() {
  if (backgroundJobs.size > 0) return true;
  if (process.getActiveResourcesInfo().some((name) => PENDING_RESOURCE.test(name))) return true;
  return [...openSockets].some(expectsEvent);
}

/** Whether a handshake, data or the end of the connection is on its way to a socket. @param {Socket} socket */
function expectsEvent(socket) {
  const peer = peers.get(socket);
  if (!peer || socket.destroyed) return true;
  // Backpressure. `isPaused()` would also be true of a socket that is consumed through `readable` events.
  const isReading = /** @type {any} */ (socket)._handle.reading;
  if (!isReading || socket.readableEnded) return false;
  return peer.destroyed || peer.writableEnded || peer.bytesWritten > socket.bytesRead;
}

/** @param {any} message of a diagnostics channel */
function trackSocket({ socket }) {
  openSockets.add(socket);
  socket.once('close', () => openSockets.delete(socket));
  if (socket.pending) socket.once('connect', () => pair(socket));
  else pair(socket);
}

/** @param {Socket} socket */
function pair(socket) {
  const peer = unpaired.get(`${socket.remotePort}:${socket.localPort}`);
  if (peer) {
    peers.set(socket, peer);
    peers.set(peer, socket);
    return;
  }
  const key = `${socket.localPort}:${socket.remotePort}`;
  unpaired.set(key, socket);
  socket.once('close', () => unpaired.delete(key));
}

subscribe('net.client.socket', trackSocket);
subscribe('net.server.socket', trackSocket);

createHook({
  init(id, type) {
    if (type.startsWith('leveldown.')) backgroundJobs.add(id);
  },
  destroy(id) {
    backgroundJobs.delete(id);
  },
}).enable();

const { _transform: inflate } = Gunzip.prototype;
Gunzip.prototype._transform = function (chunk, encoding, callback) {
  const job = Symbol('inflate');
  const finish = () => backgroundJobs.delete(job);
  backgroundJobs.add(job);
  // Invalid input closes the stream without calling back.
  this.once('close', finish);
  inflate.call(this, chunk, encoding, (...result) => {
    this.off('close', finish);
    finish();
    callback(...result);
  });
};

// The global `fetch` compiles its HTTP parser on first use.
for (const name of ['compile', 'instantiate']) {
  const original = WebAssembly[name];
  WebAssembly[name] = (...args) => {
    const job = original(...args);
    backgroundJobs.add(job);
    return job.finally(() => backgroundJobs.delete(job));
  };
}
