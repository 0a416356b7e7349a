// The endpoint `/{db}/{id}/{attachment}`: reads, adds and removes a single attachment.

import { createAttachment, getUncompressedBytes, validateAttachmentName } from '../attachments.mjs';
import { requireUndeletedWinner } from '../database.mjs';
import { validateDocId } from '../document.mjs';
import { conflict, methodNotAllowed, notFound } from '../errors.mjs';
import { parseRev } from '../revs.mjs';
import { writeEditOrThrow } from '../writes.mjs';
import { getRequestedRev } from './documents.mjs';

/** @import { Database } from '../database.mjs' */
/** @import { IncomingDoc } from '../document.mjs' */
/** @import { FakeResponse, Request } from '../http.mjs' */

/**
 * Handles a request for an attachment.
 *
 * @param {Database} db
 * @param {Request} request
 * @param {string} id The document's ID.
 * @param {string} name The attachment's name.
 * @returns {FakeResponse}
 */
export function handleAttachment(db, request, id, name) {
  validateDocId(id);
  const { method } = request;
  if (method === 'GET') return readAttachment(db, request, id, name);
  if (method === 'PUT' || method === 'DELETE') return updateAttachment(db, request, id, name);
  throw methodNotAllowed('DELETE,GET,HEAD,PUT');
}

/**
 * Sends an attachment. It is sent gzipped if it is stored that way and the client accepts gzip.
 * Of the forms of `Range`, only `bytes=N-` is supported.
 *
 * @param {Database} db
 * @param {Request} request
 * @param {string} id
 * @param {string} name
 * @returns {FakeResponse}
 */
function readAttachment(db, request, id, name) {
  const node = requireRevision(db, id, request.query.rev);
  const attachment = node.content.atts.find((candidate) => candidate.name === name);
  if (!attachment) throw notFound('Document is missing attachment');
  const isStoredGzipped = attachment.encoding === 'gzip';
  const acceptsGzip = /\bgzip\b/.test(String(request.headers['accept-encoding'] ?? ''));
  const isSentGzipped = isStoredGzipped && acceptsGzip;
  const headers = {
    ETag: `"${attachment.md5}"`,
    'Cache-Control': 'must-revalidate',
    'Content-Type': attachment.type,
    'Content-Security-Policy': 'sandbox',
    'Accept-Ranges': isStoredGzipped ? 'none' : 'bytes',
    ...(isSentGzipped && { 'Content-Encoding': 'gzip' }),
  };
  if (request.headers['if-none-match'] === headers.ETag) return { status: 304, headers };
  const body = isSentGzipped ? attachment.storedBytes : getUncompressedBytes(attachment);
  const start = Number(/^bytes=(\d+)-$/.exec(request.headers.range ?? '')?.[1] ?? 0);
  if (start === 0 || isStoredGzipped) return { status: 200, headers, body };
  if (start >= body.length) {
    const reason = 'Requested range not satisfiable';
    return { status: 416, headers: {}, body: { error: 'requested_range_not_satisfiable', reason } };
  }
  const range = `bytes ${start}-${body.length - 1}/${body.length}`;
  return {
    status: 206,
    headers: { ...headers, 'Content-Range': range },
    body: body.subarray(start),
  };
}

/**
 * Writes a new revision with the attachment (`PUT`) or without it (`DELETE`). A `PUT` without a
 * revision creates the document.
 *
 * @param {Database} db
 * @param {Request} request
 * @param {string} id
 * @param {string} name
 * @returns {FakeResponse}
 */
function updateAttachment(db, request, id, name) {
  const isUpload = request.method === 'PUT';
  const rev = getRequestedRev(request);
  const parent = isUpload && rev === undefined ? null : requireRevision(db, id, rev);
  const oldAttachments = parent?.content.atts ?? [];
  /** @type {IncomingDoc['atts']} */
  const attachments = oldAttachments
    .filter((attachment) => attachment.name !== name)
    .map((attachment) => ({ name: attachment.name, type: attachment.type, stub: true }));
  if (isUpload) {
    validateAttachmentName(name);
    attachments.unshift(
      createAttachment({
        name,
        type: request.headers['content-type'] ?? 'application/octet-stream',
        bytes: request.bytes(),
        encoding: request.headers['content-encoding'] === 'gzip' ? 'gzip' : 'identity',
      }),
    );
  } else if (attachments.length === oldAttachments.length) {
    throw notFound('Document is missing attachment');
  } else if (rev === undefined) {
    throw conflict();
  }

  const doc = {
    id,
    revs: parent ? { start: parent.pos, ids: [parent.id] } : { start: 0, ids: [] },
    deleted: parent?.content.deleted ?? false,
    body: parent?.content.body ?? {},
    atts: attachments,
  };
  const result = writeEditOrThrow(db, doc, request.user);
  if (!isUpload) return { status: 200, headers: {}, body: result };
  const path = [db.name, id, name].map(encodeURIComponent).join('/');
  return { status: 201, headers: { Location: `${request.origin}/${path}` }, body: result };
}

/**
 * Returns a revision whose body is stored, or throws 404.
 *
 * @param {Database} db
 * @param {string} id
 * @param {string | undefined} rev Default: the winning revision.
 */
function requireRevision(db, id, rev) {
  const doc = db.docs.get(id);
  const node = rev === undefined ? requireUndeletedWinner(doc) : doc?.tree.get(parseRev(rev).rev);
  if (!node?.content) throw notFound('missing');
  return node;
}
