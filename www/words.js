// Who takes part, and how numbers and distances are put into words on the page.

import { formatKilobytes, formatMegabytes, formatSeconds } from '../tools/doctor/runner/format.js';

export { formatCount as count, pluralize as many } from '../tools/doctor/runner/format.js';
export { VARIANT_NAMES as WHO } from '../tools/doctor/runner/variants.js';
/** @typedef {import('../tools/doctor/runner/variants.js').Variant} Who */
/** @type {Record<Who, string>} */
export const NAMES = { builtin: 'PouchDB', tuned: 'batch_size 1000', plugin: 'fast-sync' };

/** @param {number} ms */
export const seconds = (ms) => formatSeconds(ms).replace(' ', '\u00a0');
/** @param {number} bytes */
export const weight = (bytes) => (bytes < 1e6 ? formatKilobytes(bytes) : formatMegabytes(bytes));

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
