// Who takes part, and how numbers and distances are put into words on the page.

/** In the order of the tables. */
export const WHO = /** @type {const} */ (['stock', 'tuned', 'fast']);
/** @typedef {typeof WHO[number]} Who */
/** @type {Record<Who, string>} */
export const NAMES = { stock: 'PouchDB', tuned: 'batch_size 1000', fast: 'fast-sync' };
/** What an informed user of PouchDB sets. */
export const TUNED = 1000;

/** @param {number} n */
export const count = (n) => n.toLocaleString('en');
/** @param {number} ms */
export const seconds = (ms) => `${(ms / 1000).toFixed(ms < 10_000 ? 2 : 1)}\u00a0s`;
/** @param {number} bytes */
export const weight = (bytes) =>
  bytes < 1e6 ? `${count(Math.round(bytes / 1000))} kB` : `${(bytes / 1e6).toFixed(1)} MB`;
/** @param {number} n @param {string} what in the singular */
export const many = (n, what) => `${count(n)} ${what}${n === 1 ? '' : 's'}`;

/** Round trips from here, roughly, up to so many ms. @type {[number, string][]} */
const DISTANCES = [
  [0, 'as on the same machine'],
  [10, 'as within a city'],
  [30, 'as within a country'],
  [70, 'as to a neighbouring country'],
  [120, 'as across a continent'],
  [220, 'as across an ocean'],
  [Infinity, 'as to the other side of the world'],
];

/** @param {number} rtt */
export const distance = (rtt) =>
  /** @type {[number, string]} */ (DISTANCES.find(([upTo]) => rtt <= upTo))[1];

/**
 * What ended a sync that had begun.
 * @param {import('./contestant.js').Failure} failure
 */
export function failure({ status, message }) {
  if (status === 401 || status === 403)
    return `the server refused access during the sync (${status}): ${message}`;
  if (status === 404) return 'the database no longer exists (404)';
  if (/fetch|network/i.test(message)) return 'the connection to the server was lost';
  if (/quota/i.test(message)) return 'the browser has no storage left for this page';
  return message;
}
