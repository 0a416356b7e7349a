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

/** @param {string} text */
export function crc32(text) {
  // The demos run on this server, and `zlib.crc32` needs Node 20.15.
  const polynomial = 0xedb88320;
  let crc = ~0;
  for (const byte of Buffer.from(text)) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? polynomial : 0);
  }
  return ~crc >>> 0;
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
