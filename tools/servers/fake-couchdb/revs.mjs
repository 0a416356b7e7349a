// Parses and compares revisions. CouchDB stores a revision ID of 32 hex digits as 16 bytes and any
// other ID as text, and compares the stored bytes. That order decides which leaf wins.

import { badRequest } from './errors.mjs';

/**
 * A parsed revision, such as `{ pos: 3, id: 'cafe', rev: '3-cafe' }`.
 *
 * @typedef {object} Rev
 * @property {number} pos The generation.
 * @property {string} id The revision ID, which is usually a hash.
 * @property {string} rev The full revision string.
 */

const MD5_HEX_LENGTH = 32;

/**
 * Validates and normalizes a revision ID, the part of a revision after the dash.
 *
 * @param {unknown} id
 * @returns {string}
 * @throws 400 if it is invalid.
 */
export function parseRevId(id) {
  if (typeof id !== 'string') throw badRequest('Invalid rev format');
  if (id.length !== MD5_HEX_LENGTH) return id;
  if (!/^[0-9a-f]+$/i.test(id)) throw badRequest('Invalid rev format');
  return id.toLowerCase();
}

/**
 * Parses a revision string such as `3-cafe`.
 *
 * @param {unknown} rev
 * @returns {Rev}
 * @throws 400 if it is invalid.
 */
export function parseRev(rev) {
  const match = typeof rev === 'string' ? /^(\d+)-(.*)$/s.exec(rev) : null;
  if (!match) throw badRequest('Invalid rev format');
  const id = parseRevId(match[2]);
  const pos = Number(match[1]);
  return { pos, id, rev: `${pos}-${id}` };
}

/**
 * Parses an array of revision strings.
 *
 * @param {unknown} revs
 * @returns {Rev[]}
 * @throws 400 if it is not an array of valid revisions.
 */
export function parseRevs(revs) {
  if (!Array.isArray(revs)) throw badRequest('Invalid list of revisions');
  return revs.map(parseRev);
}

/**
 * Returns the bytes that CouchDB stores for a revision ID.
 *
 * @param {string} id
 */
export function revIdToBytes(id) {
  return Buffer.from(id, id.length === MD5_HEX_LENGTH ? 'hex' : 'utf8');
}

/**
 * Compares two revision IDs by their stored bytes.
 *
 * @param {string} a
 * @param {string} b
 */
export function compareRevIds(a, b) {
  if (a === b) return 0;
  // Lowercase hex strings of equal length sort like their bytes, so they need no decoding.
  if (a.length === MD5_HEX_LENGTH && b.length === MD5_HEX_LENGTH) return a < b ? -1 : 1;
  return revIdToBytes(a).toString('latin1') < revIdToBytes(b).toString('latin1') ? -1 : 1;
}

/**
 * Compares two revisions by generation, then by revision ID.
 *
 * @param {{ pos: number, id: string }} a
 * @param {{ pos: number, id: string }} b
 */
export function compareRevs(a, b) {
  return a.pos - b.pos || compareRevIds(a.id, b.id);
}
