// What a device knows of remote databases. PouchDB makes their ids of the server's uuid, which costs
// a request, and checkpoints are named after them: with this, they can be read offline.
import { remoteIdentity } from './identity.js';
import { readNote, updateNote } from './notes.js';

const NOTE = '_local/fast-sync-servers';

/**
 * @param {any} localHandle a PouchDB of this device
 * @param {string} remoteUrl
 * @returns {Promise<{ id?: string, isCouch?: boolean }>} what `id()` of the remote database answered last, and
 *   whether its server is CouchDB
 */
export async function remembered(localHandle, remoteUrl) {
  const { servers = {} } = await readNote(localHandle, NOTE);
  const name = key(remoteUrl);
  return Object.hasOwn(servers, name) ? servers[name] : {};
}

/**
 * @param {any} localHandle @param {string} remoteUrl @param {string} id
 * @param {boolean} [isCouch] the server is CouchDB
 * @returns {Promise<string>} the id that is remembered now
 */
export async function remember(localHandle, remoteUrl, id, isCouch = false) {
  const { id: before } = await remembered(localHandle, remoteUrl);
  // Where the server does not answer, PouchDB makes an id of the URL.
  if (before === id || (before && id.includes('://'))) return before;
  await updateNote(localHandle, NOTE, ({ servers }) => ({ servers: { ...servers, [key(remoteUrl)]: { id, isCouch } } }));
  return id;
}

/** One database has many spellings: with a user, or with a slash at its end. @param {string} url */
function key(url) {
  return remoteIdentity(url);
}
