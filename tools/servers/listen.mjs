// Runs the servers of tests and tools on loopback.
import { once } from 'node:events';
import { createServer } from 'node:net';

export const HOST = '127.0.0.1';

/**
 * @typedef {object} Listener
 * @property {number} port
 * @property {() => void} close Stops listening, and closes all connections.
 */

/**
 * Starts a TCP or HTTP server on a free port.
 *
 * @param {import('node:net').Server} server
 * @returns {Promise<Listener>}
 */
export async function listen(server) {
  /** @type {Set<import('node:net').Socket>} */
  const sockets = new Set();
  server.on('connection', (socket) => {
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket));
    // Peers are killed on purpose, which resets their connections.
    socket.on('error', () => socket.destroy());
  });
  await once(server.listen(0, HOST), 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  const close = () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  return { port, close };
}

/** Returns a port that is unused at the moment, for programs that do not accept 0, such as nginx. */
export async function findFreePort() {
  const server = createServer();
  const { port, close } = await listen(server);
  close();
  await once(server, 'close');
  return port;
}
