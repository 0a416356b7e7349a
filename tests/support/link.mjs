// Puts an HTTP request listener behind the simulated link. Use it with virtual time.

import http from 'node:http';
import { HOST, listen } from '../../tools/servers/listen.mjs';
import { startLink } from '../../tools/servers/link.mjs';

/** @typedef {import('../../tools/servers/link.mjs').Exchange} Exchange */
/** @typedef {import('../../tools/servers/link.mjs').LinkLimits} LinkLimits */

export const TEST_LINK_OPTIONS = {
  // In Node, the built-in replicator opens a connection for each request, so handshakes would give
  // the plugin an advantage that it does not have in a browser.
  hasHandshake: false,
  // This saves CPU time. It is far below any timeout, so a slow transfer does not look stalled.
  maxPieceIntervalMs: 250,
  // Otherwise, results would depend on the sizes of the operating system's buffers.
  readAheadMs: Infinity,
};

/**
 * Serves a request listener behind a link, until the test ends.
 *
 * @param {import('node:test').TestContext} t
 * @param {http.RequestListener} listener
 * @param {LinkLimits} limits
 * @returns {Promise<{ origin: string, exchanges: Exchange[] }>}
 */
export async function setupLink(t, listener, limits) {
  const server = await listen(http.createServer({ keepAliveTimeout: 0 }, listener));
  const { port, close, exchanges } = await startLink(server, limits, TEST_LINK_OPTIONS);
  t.after(close);
  t.after(server.close);
  return { origin: `http://${HOST}:${port}`, exchanges };
}
