// The endpoint `/{db}/{id}`: reads, writes and deletes a single document. Reads may be multipart.
// This includes `_local` documents.

import { requireUndeletedWinner } from '../database.mjs';
import {
  documentFromJson,
  documentToJson,
  getRequestedFormat,
  getRequestedMeta,
  validateDocId,
} from '../document.mjs';
import { badRequest, CouchError, methodNotAllowed, notFound } from '../errors.mjs';
import { computeEtag } from '../http.mjs';
import { buildDocumentMultipart, buildOpenRevsMultipart } from '../multipart.mjs';
import { getNewestRev } from '../rev-tree.mjs';
import { compareRevs, parseRev, parseRevs } from '../revs.mjs';
import { writeEdits, writeLocalDoc, writeReplicatedDocs } from '../writes.mjs';

/** @import { Database } from '../database.mjs' */
/** @import { FakeResponse, Request } from '../http.mjs' */
/** @import { RevNode } from '../rev-tree.mjs' */
/** @import { Rev } from '../revs.mjs' */
/** @import { WriteResult } from '../writes.mjs' */

/** The methods that CouchDB lists in a 405 response. The fake does not implement all of them. */
const ALLOWED_METHODS = 'DELETE,GET,HEAD,POST,PUT,COPY';
const STATUS_BY_WRITE_ERROR = { conflict: 409, forbidden: 403, unauthorized: 401 };

/**
 * Handles a request for a document.
 *
 * @param {Database} db
 * @param {Request} request
 * @param {string} id
 * @returns {FakeResponse}
 */
export function handleDocument(db, request, id) {
  if (id.startsWith('_local/')) return handleLocalDocument(db, request, id);
  if (request.method === 'GET') return readDocument(db, request, id);
  validateDocId(id);
  if (request.method === 'PUT') return writeDocument(db, request, id);
  if (request.method === 'DELETE') return deleteDocument(db, request, id);
  throw methodNotAllowed(ALLOWED_METHODS);
}

/**
 * Returns the revision that a write specifies in its `rev` parameter or `If-Match` header.
 *
 * @param {Request} request
 * @returns {string | undefined}
 */
export function getRequestedRev({ query, headers }) {
  return query.rev ?? headers['if-match']?.replaceAll('"', '').trim();
}

/**
 * @param {Database} db
 * @param {Request} request
 * @param {string} id
 * @returns {FakeResponse}
 */
function readDocument(db, request, id) {
  const { query } = request;
  const attsSince = parseRevs(JSON.parse(query.atts_since ?? '[]'));
  const readQuorum = query.r === undefined ? undefined : Number(query.r);
  if (query.open_revs !== undefined) return readOpenRevs(db, request, id, attsSince, readQuorum);

  const exactRev = query.rev !== undefined && query.latest !== 'true' ? parseRev(query.rev) : null;
  const doc = db.openForRead(id, readQuorum);
  let node;
  if (exactRev) node = doc?.tree.get(exactRev.rev);
  else if (query.deleted === 'true') node = doc?.tree.winner();
  else node = requireUndeletedWinner(doc);
  if (!node?.content) throw notFound('missing');

  const meta = exactRev ? {} : getRequestedMeta(doc.tree, query);
  const format = { ...getRequestedFormat(db, query, node, attsSince), meta };
  // Fields such as `_conflicts` can change while the revision stays the same, so there is no ETag.
  const headers = Object.keys(meta).length === 0 ? { ETag: `"${node.rev}"` } : {};
  if (headers.ETag && request.headers['if-none-match'] === headers.ETag) {
    return { status: 304, headers };
  }
  if (format.includeData && node.content.atts.length > 0 && request.accepts('multipart/related')) {
    const response = buildDocumentMultipart(id, node, format);
    return { ...response, headers: { ...response.headers, ...headers } };
  }
  return { status: 200, headers, body: documentToJson(id, node, format) };
}

/**
 * Handles a read with the `open_revs` parameter.
 *
 * @param {Database} db
 * @param {Request} request
 * @param {string} id
 * @param {Rev[]} attsSince
 * @param {number | undefined} readQuorum
 * @returns {FakeResponse}
 */
function readOpenRevs(db, request, id, attsSince, readQuorum) {
  const { query } = request;
  const revs = query.open_revs === 'all' ? 'all' : parseRevs(JSON.parse(query.open_revs));
  const nodes = db.openRevs(id, revs, { latest: query.latest === 'true', readQuorum });
  if (revs === 'all' && nodes.length === 0) throw notFound('missing');
  // Unlike `_bulk_get`, this endpoint sorts its results.
  const revisions = nodes.sort(compareOpenRevs).map((node) => ({
    node,
    format: typeof node === 'string' ? {} : getRequestedFormat(db, query, node, attsSince),
  }));
  if (request.accepts('multipart/mixed')) return buildOpenRevsMultipart(id, revisions);
  const body = revisions.map(({ node, format }) =>
    typeof node === 'string' ? { missing: node } : { ok: documentToJson(id, node, format) },
  );
  return { status: 200, headers: {}, chunked: true, body };
}

/**
 * Sorts the revisions that were found in ascending order, followed by the missing ones (strings).
 *
 * @param {RevNode | string} a
 * @param {RevNode | string} b
 */
function compareOpenRevs(a, b) {
  if (typeof a === 'string' || typeof b === 'string') {
    return Number(typeof a === 'string') - Number(typeof b === 'string');
  }
  return compareRevs(a, b);
}

/**
 * @param {Database} db
 * @param {Request} request
 * @param {string} id
 * @returns {FakeResponse}
 */
function writeDocument(db, request, id) {
  const doc = documentFromJson(request.json(), { id, maxBytes: db.limits.maxDocumentSize });
  const requestedRev = getRequestedRev(request);
  if (requestedRev !== undefined) {
    const parsedRev = parseRev(requestedRev);
    if (doc.revs.ids.length === 0) {
      doc.revs = { start: parsedRev.pos, ids: [parsedRev.id] };
    } else if (parsedRev.rev !== getNewestRev(doc.revs)) {
      throw badRequest('Document rev from request body and query string have different values');
    }
  }
  const write = request.query.new_edits === 'false' ? writeReplicatedDocs : writeEdits;
  // With `new_edits=false`, a successful write has no result.
  const [result] = write(db, [doc], request.user);
  if (result?.error) throw toWriteError(result);
  const rev = result?.rev ?? getNewestRev(doc.revs);
  return {
    status: doc.deleted ? 200 : 201,
    headers: { ETag: `"${rev}"`, Location: getDocumentUrl(db, request, id) },
    body: { ok: true, id, rev },
  };
}

/**
 * @param {Database} db
 * @param {Request} request
 * @param {string} id
 * @returns {FakeResponse}
 */
function deleteDocument(db, request, id) {
  requireUndeletedWinner(db.docs.get(id));
  const rev = getRequestedRev(request);
  const tombstone = { _deleted: true, ...(rev !== undefined && { _rev: rev }) };
  const [result] = writeEdits(db, [documentFromJson(tombstone, { id })], request.user);
  if (result.error) throw toWriteError(result);
  return { status: 200, headers: { ETag: `"${result.rev}"` }, body: result };
}

/**
 * @param {Database} db
 * @param {Request} request
 * @param {string} id
 * @returns {FakeResponse}
 */
function handleLocalDocument(db, request, id) {
  /** @param {object | null} json */
  const etagOf = (json) => computeEtag(JSON.stringify(json));
  if (request.method === 'GET') {
    const json = db.get(id);
    if (!json) throw notFound('missing');
    return { status: 200, headers: { ETag: etagOf(json) }, body: json };
  }
  if (request.method === 'DELETE') {
    if (!db.localDocs.has(id)) throw notFound('missing');
    const result = writeLocalDoc(db, documentFromJson({ _deleted: true }, { id }));
    return { status: 200, headers: { ETag: etagOf(null) }, body: result };
  }
  if (request.method !== 'PUT') throw methodNotAllowed(ALLOWED_METHODS);
  const doc = documentFromJson(request.json(), { id, maxBytes: db.limits.maxDocumentSize });
  const result = writeLocalDoc(db, doc);
  const headers = { ETag: etagOf(db.get(id)), Location: getDocumentUrl(db, request, id) };
  return { status: 201, headers, body: result };
}

/** @param {WriteResult} result The result of a rejected write. */
function toWriteError({ error, reason }) {
  return new CouchError(STATUS_BY_WRITE_ERROR[error] ?? 500, error, reason);
}

/**
 * @param {Database} db
 * @param {Request} request
 * @param {string} id
 */
function getDocumentUrl(db, request, id) {
  return `${request.origin}/${encodeURIComponent(db.name)}/${encodeURIComponent(id)}`;
}
