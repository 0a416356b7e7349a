// Runs the simulated link in a child process, where no other work can delay its timers. A new
// connection costs a round trip.
import { fileURLToPath } from 'node:url';
import { startLink } from './link.mjs';
import { serveParent, startChild } from '../shared/child-process.js';

/** @typedef {import('./link.mjs').LinkLimits} LinkLimits */

/**
 * @typedef {object} Traffic
 * @property {number} bytesUp - From clients to the server.
 * @property {number} bytesDown - From the server to clients.
 * @property {number} requests - Including CORS preflights. Only meaningful without TLS.
 * @property {number} preflights
 */

/**
 * @typedef {object} LinkProcess
 * @property {number} port - On 127.0.0.1.
 * @property {(limits: LinkLimits) => Promise<void>} reset - Replaces the limits, of which there are
 *   none at first, and forgets the traffic.
 * @property {() => Promise<Traffic>} getTraffic - Returns the totals since the last reset.
 * @property {() => Promise<void>} stop
 */

/**
 * @param {{ host?: string, port: number }} target - The server to forward to.
 * @returns {Promise<LinkProcess>}
 */
export async function startLinkProcess({ host, port }) {
  const child = startChild(new URL(import.meta.url));
  return {
    port: await child.call('listen', { host, port }),
    reset: (limits) => child.call('reset', limits),
    getTraffic: () => child.call('getTraffic'),
    stop: child.stop,
  };
}

/** The child process's side of {@link startLinkProcess}. */
function serveLink() {
  /** @type {LinkLimits} */
  const limits = {};
  /** @type {import('./link.mjs').Exchange[]} */
  let exchanges;

  serveParent({
    async listen(target) {
      const link = await startLink(target, limits, { hasHandshake: true });
      exchanges = link.exchanges;
      return link.port;
    },
    reset(newLimits) {
      for (const name of Object.keys(limits)) delete limits[name];
      Object.assign(limits, newLimits);
      exchanges.length = 0;
    },
    getTraffic: () => ({
      bytesUp: exchanges.reduce((sum, { sentBytes }) => sum + sentBytes, 0),
      bytesDown: exchanges.reduce((sum, { receivedBytes }) => sum + receivedBytes, 0),
      requests: exchanges.length,
      preflights: exchanges.filter(({ request }) => request.startsWith('OPTIONS ')).length,
    }),
  });
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  // Ctrl-C reaches the whole process group. Keep running so that the parent can clean up first.
  process.on('SIGINT', () => {});
  serveLink();
}
