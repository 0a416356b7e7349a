// Builds multipart responses with exactly the byte layout that CouchDB uses.

import { randomBytes } from 'node:crypto';
import { isSentAsStub } from './attachments.mjs';
import { concat } from './bytes.mjs';
import { documentToJson } from './document.mjs';

/** @import { DocFormat } from './document.mjs' */
/** @import { FakeResponse } from './http.mjs' */
/** @import { RevNode } from './rev-tree.mjs' */
/** @import { BulkGetError, BulkGetResult } from './routes/bulk.mjs' */

const CRLF = '\r\n';
const JSON_PART_HEADER = 'Content-Type: application/json';
const ERROR_PART_HEADER = 'Content-Type: application/json; error="true"';

/**
 * Builds the multipart response to `_bulk_get`.
 *
 * @param {BulkGetResult[]} results
 * @param {string} mediaType `multipart/mixed` or `multipart/related`.
 * @returns {FakeResponse}
 */
export function buildBulkGetMultipart(results, mediaType) {
  // For this endpoint only, CouchDB's boundaries themselves start with two dashes.
  const outerBoundary = `--${generateBoundary()}`;
  /** @type {Buffer[]} */
  const chunks = [];
  /**
   * @param {string} headers
   * @param {Buffer} body
   */
  function addPart(headers, body) {
    chunks.push(Buffer.from(`\r\n--${outerBoundary}\r\n${headers}\r\n\r\n`), body);
  }

  for (const { id, docs } of results) {
    for (const revision of docs) {
      if ('error' in revision) {
        addPart(ERROR_PART_HEADER, encodeBulkGetError(revision));
        continue;
      }
      const { node, format } = revision;
      const innerBoundary = `--${generateBoundary()}`;
      const { body, isMultipart } = encodeRevision(id, node, format, innerBoundary);
      const multipartHeaders = [
        `X-Doc-Id: ${id}`,
        `X-Rev-Id: ${node.rev}`,
        `Content-Type: multipart/related; boundary=${innerBoundary}`,
      ];
      addPart(isMultipart ? multipartHeaders.join(CRLF) : JSON_PART_HEADER, body);
    }
  }
  if (results.length > 0) chunks.push(Buffer.from(`\r\n--${outerBoundary}--\r\n`));
  const headers = { 'Content-Type': `${mediaType}; boundary="${outerBoundary}"` };
  return { status: 200, headers, chunked: true, body: concat(chunks) };
}

/**
 * CouchDB omits the document ID if a specific revision is missing, and includes it in all other
 * errors.
 *
 * @param {BulkGetError} bulkGetError
 */
function encodeBulkGetError({ id, rev, error, reason }) {
  const isMissingRevision = error === 'not_found' && rev !== 'undefined';
  const json = isMissingRevision ? { rev, error, reason } : { rev, reason, id, error };
  return Buffer.from(JSON.stringify(json));
}

/**
 * Builds the multipart response to `GET /{db}/{id}?open_revs=...`.
 *
 * @param {string} id
 * @param {{ node: RevNode | string, format: DocFormat }[]} revisions `node` is a revision string
 *   if the revision is missing.
 * @returns {FakeResponse}
 */
export function buildOpenRevsMultipart(id, revisions) {
  const outerBoundary = generateBoundary();
  const innerBoundary = generateBoundary();
  const chunks = [Buffer.from(`--${outerBoundary}`)];
  for (const { node, format } of revisions) {
    if (typeof node === 'string') {
      const json = JSON.stringify({ missing: node });
      chunks.push(Buffer.from(`\r\n${ERROR_PART_HEADER}\r\n\r\n${json}`));
    } else {
      const { body, contentType } = encodeRevision(id, node, format, innerBoundary);
      chunks.push(Buffer.from(`\r\nContent-Type: ${contentType}\r\n\r\n`), body);
    }
    chunks.push(Buffer.from(`\r\n--${outerBoundary}`));
  }
  chunks.push(Buffer.from('--'));
  const headers = { 'Content-Type': `multipart/mixed; boundary="${outerBoundary}"` };
  return { status: 200, headers, chunked: true, body: concat(chunks) };
}

/**
 * Builds the multipart response to `GET /{db}/{id}`.
 *
 * @param {string} id
 * @param {RevNode} node
 * @param {DocFormat} format
 * @returns {FakeResponse}
 */
export function buildDocumentMultipart(id, node, format) {
  const { body, contentType } = encodeRevision(id, node, format, generateBoundary());
  return { status: 200, headers: { 'Content-Type': contentType }, body };
}

/**
 * Encodes a revision as `multipart/related`, or as plain JSON if it has no attachments to send.
 *
 * @param {string} id
 * @param {RevNode} node
 * @param {DocFormat} requestedFormat
 * @param {string} boundary
 * @returns {{ body: Buffer, contentType: string, isMultipart: boolean }}
 */
function encodeRevision(id, node, requestedFormat, boundary) {
  // A multipart response includes the attachments even without `attachments=true`.
  const format = {
    ...requestedFormat,
    includeData: true,
    isMultipart: true,
    includeEncodingInfo: true,
  };
  const json = JSON.stringify(documentToJson(id, node, format));
  const attachments = node.content.atts.filter((attachment) => !isSentAsStub(attachment, format));
  if (attachments.length === 0) {
    return { body: Buffer.from(json), contentType: 'application/json', isMultipart: false };
  }

  const chunks = [Buffer.from(`--${boundary}\r\n${JSON_PART_HEADER}\r\n\r\n${json}`)];
  for (const { name, type, encoding, storedBytes } of attachments) {
    const headers = [
      // CouchDB sends the file name as unescaped UTF-8.
      `Content-Disposition: attachment; filename="${name}"`,
      `Content-Type: ${type}`,
      `Content-Length: ${storedBytes.length}`,
    ];
    if (encoding === 'gzip') headers.push('Content-Encoding: gzip');
    chunks.push(Buffer.from(`\r\n--${boundary}\r\n${headers.join(CRLF)}\r\n\r\n`), storedBytes);
  }
  chunks.push(Buffer.from(`\r\n--${boundary}--`));
  const contentType = `multipart/related; boundary="${boundary}"`;
  return { body: concat(chunks), contentType, isMultipart: true };
}

function generateBoundary() {
  return randomBytes(16).toString('hex');
}
