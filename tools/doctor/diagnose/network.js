// What a request costs before the server has done anything, and what reading a
// checkpoint adds to that.
import { spread } from './spread.js';

const ROUND_TRIPS = 5;
const NEW_CONNECTIONS = 3;
const CHECKPOINTS = 3;

/**
 * @typedef {import('./spread.js').Spread} Spread
 * @typedef {object} Network
 * @property {string | null} version CouchDB's, null for other servers
 * @property {Spread} roundTrip ms of the smallest request, on an open connection
 * @property {Spread | null} newConnection ms of the same with a connection of its own; null in browsers
 * @property {boolean | null} keepAlive the server keeps connections open; null where it cannot be seen
 * @property {{ version: string, ms: number } | null} tls in Node
 * @property {boolean | null} http2 offered to browsers
 * @property {Spread} checkpoint ms to read a `_local` document, which asks several nodes of a cluster
 */

/** @param {import('./requests.js').Requests} requests @param {URL} url @returns {Promise<Network>} */
export async function askNetwork(requests, url) {
  const { connections } = requests;
  const welcome = await requests.ask('/');
  // A gateway may not let anybody at the server's root: then the database itself is the smallest request.
  const smallest = welcome.ok ? '/' : '';
  // Before the smallest: the first requests also pay for code that runs for the first time.
  const checkpoint = await times(
    CHECKPOINTS,
    async () => (await requests.ask('_local/pouchdb-fast-sync-diagnosis')).ms,
  );
  const before = connections?.opened ?? 0;
  const kept = await times(ROUND_TRIPS, async () => (await requests.ask(smallest)).ms);
  const reopened = (connections?.opened ?? 0) - before;
  const fresh = connections?.opened
    ? await times(NEW_CONNECTIONS, async () => (await requests.ask(smallest, { fresh: true })).ms)
    : [];
  return {
    version: welcome.json?.couchdb === 'Welcome' ? String(welcome.json.version) : null,
    roundTrip: spread(kept),
    newConnection: fresh.length ? spread(fresh) : null,
    keepAlive: connections?.opened ? reopened < ROUND_TRIPS - 1 : null,
    tls: connections?.tls ?? null,
    http2: connections?.opened ? await connections.offersHttp2(url) : null,
    checkpoint: spread(checkpoint),
  };
}

/** @template T @param {number} count @param {() => Promise<T>} ask @returns {Promise<T[]>} one after the other */
export async function times(count, ask) {
  const answers = [];
  for (let at = 0; at < count; at += 1) answers.push(await ask());
  return answers;
}
