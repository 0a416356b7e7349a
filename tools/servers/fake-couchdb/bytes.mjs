// Wrappers for Node's functions that take a `Buffer`. PouchDB's type declarations redeclare the
// global `Buffer` in a way that Node's own declarations reject, so these calls need casts.

import { createHash } from 'node:crypto';
import * as zlib from 'node:zlib';

/** @param {Buffer[]} buffers */
export function concat(buffers) {
  return Buffer.concat(/** @type {any} */ (buffers));
}

/**
 * @param {Buffer | string} data
 * @param {'hex' | 'base64'} encoding The encoding of the returned digest.
 */
export function md5(data, encoding) {
  return createHash('md5')
    .update(/** @type {any} */ (data))
    .digest(encoding);
}

/**
 * @param {Buffer} bytes
 * @param {number} level The compression level, from 0 to 9.
 */
export function gzip(bytes, level) {
  return zlib.gzipSync(/** @type {any} */ (bytes), { level });
}

/** @param {Buffer} bytes */
export function gunzip(bytes) {
  return zlib.gunzipSync(/** @type {any} */ (bytes));
}

/**
 * Compares two strings by their UTF-8 bytes. JavaScript's `<` compares UTF-16 code units, which
 * can give a different order.
 *
 * @param {string} a
 * @param {string} b
 */
export function compareUtf8(a, b) {
  return Buffer.compare(/** @type {any} */ (Buffer.from(a)), /** @type {any} */ (Buffer.from(b)));
}
