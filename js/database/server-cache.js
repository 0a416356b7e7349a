// What a device knows of remote databases. PouchDB makes their ids of the server's uuid, which costs
// a request, and checkpoints are named after them: with this, they can be read offline.
import { remoteIdentity } from '../util/url.js';
import { readNote, updateNote } from './local-docs.js';

const NOTE = '_local/fast-sync-servers';

/**
 * @typedef {{ id?: string, isCouch?: boolean }} Server what `id()` of the remote database returned last, and whether it is on CouchDB
 */

/** With a custom `fetch`, two handles can have the same URL and lead to different servers. @type {WeakMap<any, Server>} */
const serversByHandle = new WeakMap();

/**
 * @param {any} db a local PouchDB
 * @param {any} remote a PouchDB or a URL
 * @returns {Promise<Server>} empty if `db` has never reached it
 */
export async function remembered(db, remote) {
  const stored = await readServer(db, remote);
  return stored ? (serversByHandle.get(remote) ?? stored) : {};
}

/**
 * @param {any} db @param {any} remote a PouchDB or a URL @param {string} id
 * @param {boolean} [isCouch] the server is CouchDB
 * @returns {Promise<string>} the id that is remembered now
 */
export async function remember(db, remote, id, isCouch = false) {
  const stored = await readServer(db, remote);
  // If `GET /` fails, PouchDB uses the URL as the id.
  if (stored?.id && id.includes('://')) return stored.id;
  if (typeof remote !== 'string') serversByHandle.set(remote, { id, isCouch });
  if (stored?.id !== id)
    await updateNote(db, NOTE, ({ servers }) => ({
      servers: { ...servers, [remoteIdentity(remote)]: { id, isCouch } },
    }));
  return id;
}

/** @param {any} db @param {any} remote @returns {Promise<Server | undefined>} */
async function readServer(db, remote) {
  const { servers = {} } = await readNote(db, NOTE);
  const identity = remoteIdentity(remote);
  return Object.hasOwn(servers, identity) ? servers[identity] : undefined;
}
