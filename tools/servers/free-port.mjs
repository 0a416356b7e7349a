// Finds a port for programs that do not accept port 0, such as nginx.
import { once } from 'node:events';
import { createServer } from 'node:net';

/** Returns a port on the loopback interface that is unused at the moment. */
export async function findFreePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  await once(server.close(), 'close');
  return port;
}
