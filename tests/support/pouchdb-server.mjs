// An in-process express-pouchdb, as in PouchDB Server. Unlike the fake CouchDB, it does not
// claim to be CouchDB. Its `_bulk_get` only responds with JSON.

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import expressPouchDB from 'express-pouchdb';
import { loadFreshPouchDB } from './pouchdb.mjs';

/**
 * Starts a server with an empty database in memory. The server stops when the test ends.
 *
 * @param {import('node:test').TestContext} t
 * @param {{ roundTripMs?: number }} [options] `roundTripMs` is added to every request.
 * @returns {Promise<{ database: any, url: string, recreate: () => Promise<void> }>} A PouchDB
 *   instance that accesses the database without requests, and the database's URL. `recreate` replaces
 *   the database with an empty one, and `database` with its instance.
 */
export async function setupPouchDBServer(t, { roundTripMs = 0 } = {}) {
  const PouchDB = loadFreshPouchDB().defaults({ adapter: 'memory', prefix: `${randomUUID()}-` });
  const app = expressPouchDB(PouchDB, { mode: 'minimumForPouchDB' });
  const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    setTimeout(() => app(request, response), roundTripMs);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  const url = `http://127.0.0.1:${port}/db`;
  const send = async (method) => (await PouchDB.fetch(url, { method })).text();
  // The server only knows the databases that were created through it.
  await send('PUT');
  const peer = {
    database: new PouchDB('db'),
    url,
    async recreate() {
      await send('DELETE');
      await send('PUT');
      peer.database = new PouchDB('db');
    },
  };
  t.after(async () => {
    server.close();
    server.closeAllConnections();
    await peer.database.destroy();
  });
  return peer;
}
