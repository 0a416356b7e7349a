import { Told } from './told.js';

/** @typedef {{ json?: boolean, filter?: string, selector?: string }} Options of the command line */

/** What a replication takes of them. @param {Omit<Options, 'json'>} options */
export function replicationOptions({ filter, selector }) {
  return { ...(filter && { filter }), ...(selector && { selector: parsed(selector) }) };
}

/** @param {string} selector */
function parsed(selector) {
  try {
    return JSON.parse(selector);
  } catch {
    throw new Told('--selector expects JSON, such as \'{"type": "note"}\'', 2);
  }
}
