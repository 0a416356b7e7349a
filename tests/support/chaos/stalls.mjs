// PouchDB's requests have no timeout, so the plain route waits forever for a response that never
// ends. That only excuses the direction that has sent the request.

/** @import { Direction } from './oracle.mjs' */

/**
 * Returns whether each of the directions may be waiting for one of the requests.
 *
 * @param {Direction[]} directions
 * @param {string[]} paths The paths of the requests that are stalled.
 */
export function areAllStalled(directions, paths) {
  const senders = paths.map(getSender);
  if (senders.includes('both')) return true;
  const unexplained = directions.filter((direction) => !senders.includes(direction));
  return unexplained.length <= senders.filter((sender) => sender === 'either').length;
}

/**
 * @param {string} path
 * @returns {Direction | 'either' | 'both'}
 */
function getSender(path) {
  const endpoint = path.split('/')[2];
  // The directions share the requests for the server's ID and for the database's existence.
  if (!endpoint) return 'both';
  if (endpoint === '_local') return 'either';
  return ['_revs_diff', '_bulk_docs'].includes(endpoint) ? 'push' : 'pull';
}
