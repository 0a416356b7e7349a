// Counts this process's HTTP traffic, from both node:http (which PouchDB uses) and the global
// `fetch` (which the plugin uses). It subscribes to Node's diagnostics channels, so it adds almost
// no overhead and, unlike a proxy, also works with HTTPS.
import { subscribe } from 'node:diagnostics_channel';

/** @typedef {import('node:net').Socket} Socket */

/**
 * Starts counting.
 *
 * @returns {() => { requests: number, bytes: number }} Returns the totals so far. `bytes` includes
 *   both directions.
 */
export function countTraffic() {
  let requests = 0;
  let closedSocketBytes = 0;
  /** @type {Set<Socket>} */
  const openSockets = new Set();

  /** @param {Socket} socket */
  function trackSocket(socket) {
    // A keep-alive socket is reported once per request.
    if (openSockets.has(socket)) return;
    openSockets.add(socket);
    socket.once('close', () => {
      closedSocketBytes += getSocketBytes(socket);
      openSockets.delete(socket);
    });
  }

  subscribe('http.client.request.start', (/** @type {any} */ { request }) => {
    requests++;
    if (request.socket) trackSocket(request.socket);
    else request.once('socket', trackSocket);
  });
  subscribe('undici:request:create', () => {
    requests++;
  });
  subscribe('undici:client:connected', (/** @type {any} */ { socket }) => trackSocket(socket));

  return () => {
    let bytes = closedSocketBytes;
    for (const socket of openSockets) bytes += getSocketBytes(socket);
    return { requests, bytes };
  };
}

/** @param {Socket} socket */
function getSocketBytes(socket) {
  return socket.bytesRead + socket.bytesWritten;
}
