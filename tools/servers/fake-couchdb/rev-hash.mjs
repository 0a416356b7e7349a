// Computes revision IDs as CouchDB does: the MD5 hash of the edit in Erlang's external term
// format. The same edit therefore gets the same revision on the fake and on a real server.
//
// Only the term types that occur in documents are implemented. Integers beyond the precision of a
// JavaScript number cannot be distinguished.
//
// See https://www.erlang.org/doc/apps/erts/erl_ext_dist.html.

import { concat, md5 } from './bytes.mjs';
import { revIdToBytes } from './revs.mjs';

/** The first byte of a serialized term. */
const FORMAT_VERSION = 131;

/** The byte that identifies the type of each term. */
const TAG = {
  NEW_FLOAT: 70,
  SMALL_INTEGER: 97,
  INTEGER: 98,
  ATOM: 100,
  SMALL_TUPLE: 104,
  NIL: 106,
  STRING: 107,
  LIST: 108,
  BINARY: 109,
  SMALL_BIG: 110,
};

/**
 * Returns the ID of the revision that an edit creates.
 *
 * @param {import('./rev-tree.mjs').RevContent} content
 * @param {{ pos: number, id: string } | null} parent `null` for the first revision.
 * @returns {string} 32 hex digits.
 */
export function computeRevId({ deleted, body, atts }, parent) {
  // CouchDB lists the attachments in reverse order.
  const attachments = atts.map(encodeAttachment).reverse();
  const term = encodeList([
    encodeAtom(String(deleted)),
    encodeNumber(parent ? parent.pos : 0),
    parent ? encodeBinary(revIdToBytes(parent.id)) : encodeNumber(0),
    encodeJson(body),
    encodeList(attachments),
  ]);
  return md5(concat([Buffer.from([FORMAT_VERSION]), term]), 'hex');
}

/** @param {import('./attachments.mjs').Attachment} attachment */
function encodeAttachment(attachment) {
  return encodeTuple([
    encodeBinary(Buffer.from(attachment.name)),
    encodeBinary(Buffer.from(attachment.type)),
    encodeBinary(Buffer.from(attachment.md5, 'base64')),
  ]);
}

/**
 * Encodes a JSON value. CouchDB represents an object as `{[{Key, Value}, ...]}`.
 *
 * @param {unknown} value
 * @returns {Buffer}
 */
function encodeJson(value) {
  if (value === null || typeof value === 'boolean') return encodeAtom(String(value));
  if (typeof value === 'number') return encodeNumber(value);
  if (typeof value === 'string') return encodeBinary(Buffer.from(value));
  if (Array.isArray(value)) return encodeList(value.map(encodeJson));
  const fields = Object.entries(value).map(([key, fieldValue]) =>
    encodeTuple([encodeBinary(Buffer.from(key)), encodeJson(fieldValue)]),
  );
  return encodeTuple([encodeList(fields)]);
}

/** @param {string} name */
function encodeAtom(name) {
  return concat([Buffer.from([TAG.ATOM, 0, name.length]), Buffer.from(name)]);
}

/** @param {Buffer} bytes */
function encodeBinary(bytes) {
  return concat([Buffer.from([TAG.BINARY]), encodeUint32(bytes.length), bytes]);
}

/** @param {Buffer[]} terms */
function encodeTuple(terms) {
  return concat([Buffer.from([TAG.SMALL_TUPLE, terms.length]), ...terms]);
}

/** @param {Buffer[]} terms */
function encodeList(terms) {
  const nil = Buffer.from([TAG.NIL]);
  if (terms.length === 0) return nil;
  // Erlang encodes a list of bytes as a string, if its length fits in 16 bits.
  if (terms.length < 2 ** 16 && terms.every((term) => term[0] === TAG.SMALL_INTEGER)) {
    const header = Buffer.from([TAG.STRING, terms.length >> 8, terms.length & 0xff]);
    return concat([header, ...terms.map((term) => term.subarray(1))]);
  }
  return concat([Buffer.from([TAG.LIST]), encodeUint32(terms.length), ...terms, nil]);
}

/** @param {number} value */
function encodeNumber(value) {
  if (!Number.isInteger(value)) {
    const bytes = Buffer.alloc(9);
    bytes[0] = TAG.NEW_FLOAT;
    bytes.writeDoubleBE(value, 1);
    return bytes;
  }
  if (value >= 0 && value < 256) return Buffer.from([TAG.SMALL_INTEGER, value]);
  if (value >= -(2 ** 31) && value < 2 ** 31) {
    return concat([Buffer.from([TAG.INTEGER]), encodeUint32(value)]);
  }
  const littleEndianBytes = [];
  for (let magnitude = BigInt(Math.abs(value)); magnitude > 0n; magnitude >>= 8n) {
    littleEndianBytes.push(Number(magnitude & 0xffn));
  }
  const sign = value < 0 ? 1 : 0;
  return Buffer.from([TAG.SMALL_BIG, littleEndianBytes.length, sign, ...littleEndianBytes]);
}

/** @param {number} value A negative value is written in two's complement. */
function encodeUint32(value) {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value >>> 0);
  return bytes;
}
