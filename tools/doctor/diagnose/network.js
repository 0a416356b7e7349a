// Measures the fixed cost of a request: the round trip, opening a connection, and reading a
// checkpoint.
import { summarize } from '../../shared/statistics.js';

const ROUND_TRIP_SAMPLES = 5;
const NEW_CONNECTION_SAMPLES = 3;
const CHECKPOINT_SAMPLES = 3;

/** @typedef {import('../../shared/statistics.js').Timing} Timing */

/**
 * @typedef {object} NetworkMeasurements
 * @property {string | null} version - The CouchDB version, or `null` for other servers.
 * @property {Timing} roundTrip - The cheapest request, on an open connection.
 * @property {Timing | null} newConnection - That request on a new connection. `null` in browsers.
 * @property {boolean | null} keepAlive - Whether connections stay open. `null` in browsers.
 * @property {{ version: string, ms: number } | null} tls - The TLS handshake. `null` in browsers.
 * @property {boolean | null} http2 - Whether the server offers HTTP/2. `null` if unknown.
 * @property {Timing} checkpoint - Reading a `_local` document. In a cluster, this involves several
 *   nodes.
 */

/**
 * @param {import('./timing-client.js').TimingClient} client
 * @param {URL} url
 * @returns {Promise<NetworkMeasurements>}
 */
export async function measureNetwork(client, url) {
  const serverInfo = await client.request('/');
  // A gateway may block the server's root. The database's info is then the cheapest request.
  const cheapestPath = serverInfo.ok ? '/' : '';

  // Measure checkpoints first, so that the round trips do not include the client's JIT warm-up.
  const checkpoint = await timeRequests(CHECKPOINT_SAMPLES, () =>
    client.request('_local/pouchdb-fast-sync-diagnosis'),
  );

  const { connections } = client;
  const openedBefore = connections?.openedCount ?? 0;
  const roundTrip = await timeRequests(ROUND_TRIP_SAMPLES, () => client.request(cheapestPath));
  const measurements = {
    version: serverInfo.json?.couchdb === 'Welcome' ? String(serverInfo.json.version) : null,
    roundTrip,
    newConnection: null,
    keepAlive: null,
    tls: null,
    http2: null,
    checkpoint,
  };
  // The count stays at zero if the app's custom `fetch` ignores the `agent` option.
  if (!connections?.openedCount) return measurements;

  const reconnects = connections.openedCount - openedBefore;
  const newConnection = await timeRequests(NEW_CONNECTION_SAMPLES, () =>
    client.request(cheapestPath, { newConnection: true }),
  );
  return {
    ...measurements,
    newConnection,
    keepAlive: reconnects < ROUND_TRIP_SAMPLES - 1,
    tls: connections.lastTlsHandshake,
    http2: await connections.detectHttp2(url),
  };
}

/**
 * Sends `count` requests sequentially and summarizes their durations.
 *
 * @param {number} count
 * @param {() => Promise<{ ms: number }>} send
 */
async function timeRequests(count, send) {
  const durationsMs = [];
  while (durationsMs.length < count) durationsMs.push((await send()).ms);
  return summarize(durationsMs);
}
