// Stores attachments as CouchDB does, and converts them from and to JSON. In JSON, an attachment
// is a stub, has inline base64 `data`, or has `follows: true` and its bytes in a MIME part.

import { gunzip, gzip, md5 } from './bytes.mjs';
import { badRequest, CouchError } from './errors.mjs';

/**
 * @typedef {object} Attachment
 * @property {string} name
 * @property {string} type The content type.
 * @property {number} revpos The generation of the revision that added the attachment.
 * @property {'identity' | 'gzip'} encoding The encoding of `storedBytes`.
 * @property {Buffer} storedBytes
 * @property {number} length The uncompressed size in bytes.
 * @property {string} md5 The base64 digest of `storedBytes`. As in CouchDB, the digest of a
 *   compressed attachment is that of the compressed bytes.
 */

/** @typedef {{ name: string, type: string, revpos?: number, stub: true }} AttachmentStub */

/**
 * How attachments are converted to JSON. By default, they are stubs.
 *
 * @typedef {object} AttachmentFormat
 * @property {boolean} [includeData] Include the content.
 * @property {boolean} [isMultipart] Write `follows: true` instead of inline data.
 * @property {boolean} [includeEncodingInfo] Add `encoding` and `encoded_length` if compressed.
 * @property {number} [maxStubRevpos] Attachments up to this `revpos` remain stubs, because the
 *   client already has them.
 */

/** The default of CouchDB's `[attachments] compression_level`. */
const COMPRESSION_LEVEL = 8;

/** The default of CouchDB's `[attachments] compressible_types`. */
const COMPRESSIBLE_TYPES = /^\s*(text\/.+|application\/(javascript|json|xml))\s*(;.*)?$/i;

const BASE64_PATTERN = /^[A-Za-z0-9+/\s]*={0,2}\s*$/;

/**
 * Creates the stored form of an attachment. Compressible types are gzipped, unless the client has
 * already done so.
 *
 * @param {object} upload
 * @param {string} upload.name
 * @param {string} upload.type
 * @param {Buffer} upload.bytes
 * @param {number} [upload.revpos]
 * @param {'identity' | 'gzip'} [upload.encoding] The encoding of `bytes`.
 * @returns {Attachment}
 */
export function createAttachment({ name, type, bytes, revpos = 0, encoding = 'identity' }) {
  const isAlreadyGzipped = encoding === 'gzip';
  const shouldCompress = !isAlreadyGzipped && COMPRESSIBLE_TYPES.test(type);
  const storedBytes = shouldCompress ? gzip(bytes, COMPRESSION_LEVEL) : bytes;
  return {
    name,
    type,
    revpos,
    encoding: shouldCompress ? 'gzip' : encoding,
    storedBytes,
    length: bytes.length,
    md5: md5(storedBytes, 'base64'),
  };
}

/** @param {Attachment} attachment */
export function getUncompressedBytes({ encoding, storedBytes }) {
  return encoding === 'gzip' ? gunzip(storedBytes) : storedBytes;
}

/**
 * Throws 400 if the name starts with an underscore.
 *
 * @param {string} name
 */
export function validateAttachmentName(name) {
  if (name.startsWith('_')) {
    throw badRequest(`Attachment name '${name}' starts with prohibited character '_'`);
  }
}

/**
 * Parses an entry of `_attachments`.
 *
 * @param {string} name
 * @param {Record<string, any>} json
 * @returns {Attachment | AttachmentStub}
 * @throws 400 if the name or the data is invalid.
 */
export function attachmentFromJson(name, json) {
  validateAttachmentName(name);
  const type = json.content_type ?? 'application/octet-stream';
  const { revpos } = json;
  if (json.stub) return { name, type, revpos, stub: true };
  if (json.data == null || !BASE64_PATTERN.test(json.data)) {
    throw badRequest(`Invalid attachment data for ${name}`);
  }
  return createAttachment({ name, type, bytes: Buffer.from(json.data, 'base64'), revpos });
}

/**
 * Replaces stubs with the stored attachments that they refer to.
 *
 * @param {string} docId
 * @param {(Attachment | AttachmentStub)[]} attachments
 * @param {Attachment[]} ancestorAttachments From the nearest ancestor whose body is stored.
 * @param {number} [newRevpos] The `revpos` to give the new attachments of an edit. Omit it for a
 *   replicated revision, whose attachments keep theirs.
 * @returns {Attachment[]}
 * @throws 412 if a stub matches no attachment of the ancestor.
 */
export function resolveStubs(docId, attachments, ancestorAttachments, newRevpos) {
  return attachments.map((attachment) => {
    if (!('stub' in attachment)) {
      return newRevpos === undefined ? attachment : { ...attachment, revpos: newRevpos };
    }
    const { name, revpos } = attachment;
    const existing = ancestorAttachments.find((candidate) => candidate.name === name);
    if (existing && (revpos === undefined || revpos === existing.revpos)) return existing;
    throw new CouchError(412, 'missing_stub', `Invalid attachment stub in ${docId} for ${name}`);
  });
}

/**
 * Returns whether a response has only a stub for the attachment, without its content.
 *
 * @param {Attachment} attachment
 * @param {AttachmentFormat} format
 */
export function isSentAsStub({ revpos }, { includeData, maxStubRevpos }) {
  return !includeData || (maxStubRevpos !== undefined && revpos <= maxStubRevpos);
}

/**
 * Returns the value of a document's `_attachments` field.
 *
 * @param {Attachment[]} attachments
 * @param {AttachmentFormat} format
 */
export function attachmentsToJson(attachments, format) {
  return Object.fromEntries(
    attachments.map((attachment) => [attachment.name, attachmentToJson(attachment, format)]),
  );
}

/**
 * @param {Attachment} attachment
 * @param {AttachmentFormat} format
 */
function attachmentToJson(attachment, format) {
  const { type, revpos, length, encoding, storedBytes } = attachment;
  /** @type {Record<string, unknown>} */
  const json = { content_type: type, revpos, digest: `md5-${attachment.md5}` };
  if (isSentAsStub(attachment, format)) Object.assign(json, { length, stub: true });
  else if (format.isMultipart) Object.assign(json, { length, follows: true });
  else json.data = getUncompressedBytes(attachment).toString('base64');
  if (format.includeEncodingInfo && encoding === 'gzip') {
    Object.assign(json, { encoding, encoded_length: storedBytes.length });
  }
  return json;
}
