// The endpoints for multiple documents: `_bulk_get`, `_bulk_docs`, `_revs_diff` and `_all_docs`.
// An error that affects only one document is reported as a row of a successful response.

import {
  documentFromJson,
  documentToJson,
  getRequestedFormat,
  getRequestedMeta,
  validateDocId,
} from '../document.mjs';
import { badRequest, notFound } from '../errors.mjs';
import { isJsonObject } from '../http.mjs';
import { buildBulkGetMultipart } from '../multipart.mjs';
import { getNewestRev } from '../rev-tree.mjs';
import { compareRevs, parseRev, parseRevs } from '../revs.mjs';
import { writeEdits, writeReplicatedDocs } from '../writes.mjs';

/** @import { Database } from '../database.mjs' */
/** @import { DocFormat } from '../document.mjs' */
/** @import { FakeResponse, Request } from '../http.mjs' */
/** @import { RevNode, RevTree } from '../rev-tree.mjs' */
/** @import { Rev } from '../revs.mjs' */

/**
 * @typedef {object} BulkGetError
 * @property {string | null} id
 * @property {string | null} rev
 * @property {string} error
 * @property {string} reason
 */

/**
 * The result for one item of a `_bulk_get` request, before it is encoded as JSON or multipart.
 *
 * @typedef {object} BulkGetResult
 * @property {string | null} id
 * @property {({ node: RevNode, format: DocFormat } | BulkGetError)[]} docs
 */

const SHARD_TIMEOUT_ERROR = { error: 'internal_server_error', reason: 'timeout' };
const DISALLOWED_BULK_GET_PARAMETERS = ['open_revs', 'new_edits', 'w', 'rev', 'atts_since'];
const MULTIPART_TYPES = ['multipart/mixed', 'multipart/related'];

/**
 * Handles `POST /{db}/_bulk_get`. The response is multipart only if the client does not accept
 * JSON.
 *
 * @param {Database} db
 * @param {Request} request
 * @returns {FakeResponse}
 */
export function handleBulkGet(db, request) {
  const { docs: items } = request.jsonObject();
  if (!Array.isArray(items)) throw badRequest("Missing JSON list of 'docs'.");
  const { query } = request;
  for (const name of DISALLOWED_BULK_GET_PARAMETERS) {
    if (name in query) throw badRequest(`"${name}" query parameter is not acceptable`);
  }
  const results = items.map((item) => readBulkGetItem(db, query, item));
  const multipartType = MULTIPART_TYPES.find((type) => request.accepts(type));
  if (multipartType && !request.accepts('application/json')) {
    return buildBulkGetMultipart(results, multipartType);
  }
  return { status: 200, headers: {}, body: { results: results.map(bulkGetResultToJson) } };
}

/**
 * @param {Database} db
 * @param {Record<string, string>} query
 * @param {any} item An element of the request's `docs`: `{ id, rev, atts_since }` if it is valid.
 * @returns {BulkGetResult}
 */
function readBulkGetItem(db, query, item) {
  if (!isJsonObject(item) || Object.keys(item).length === 0) {
    return toErrorResult(null, null, badRequest('document must be a JSON object'));
  }
  const { id, rev, atts_since: attsSinceJson = [] } = item;
  if (!Array.isArray(attsSinceJson)) {
    return toErrorResult(id, attsSinceJson, badRequest('att_since value must be array of revs.'));
  }
  if (id === undefined) return toErrorResult(null, null, badRequest('document id missed'));
  try {
    validateDocId(id);
  } catch (error) {
    return toErrorResult(id, null, error);
  }
  /** @type {'all' | Rev[]} */
  let revs;
  let attsSince;
  try {
    revs = rev === undefined ? 'all' : [parseRev(rev)];
    attsSince = parseRevs(attsSinceJson);
  } catch (error) {
    return toErrorResult(id, rev ?? null, error);
  }
  if (db.isShardBusy?.(id)) return toErrorResult(id, rev ?? null, SHARD_TIMEOUT_ERROR);

  const nodes = db.openRevs(id, revs, {
    latest: query.latest === 'true',
    readQuorum: query.r === undefined ? undefined : Number(query.r),
  });
  // If no revision was specified, CouchDB reports the string "undefined" as the missing revision.
  if (nodes.length === 0) return toErrorResult(id, 'undefined', notFound('missing'));
  const docs = nodes.map((node) =>
    typeof node === 'string'
      ? { id, rev: node, error: 'not_found', reason: 'missing' }
      : { node, format: getRequestedFormat(db, query, node, attsSince) },
  );
  return { id, docs };
}

/**
 * @param {string | null} id
 * @param {string | null} rev
 * @param {{ error: string, reason: string }} error
 * @returns {BulkGetResult}
 */
function toErrorResult(id, rev, { error, reason }) {
  return { id, docs: [{ id, rev, error, reason }] };
}

/** @param {BulkGetResult} result */
function bulkGetResultToJson({ id, docs }) {
  return {
    id,
    docs: docs.map((revision) => {
      if ('node' in revision) return { ok: documentToJson(id, revision.node, revision.format) };
      const { rev, reason, error } = revision;
      return { error: { rev, reason, id, error } };
    }),
  };
}

/**
 * Handles `POST /{db}/_bulk_docs`.
 *
 * @param {Database} db
 * @param {Request} request
 * @returns {FakeResponse}
 */
export function handleBulkDocs(db, request) {
  const { docs: docsJson, new_edits: newEdits = true } = request.jsonObject();
  if (docsJson === undefined) throw badRequest('POST body must include `docs` parameter.');
  if (!Array.isArray(docsJson)) throw badRequest('`docs` parameter must be an array.');
  if (typeof newEdits !== 'boolean') throw badRequest('`new_edits` parameter must be a boolean.');
  const maxBytes = db.limits.maxDocumentSize;
  const docs = docsJson.map((json) => documentFromJson(json, { maxBytes }));
  if (newEdits) return { status: 201, headers: {}, body: writeEdits(db, docs, request.user) };

  // Call `isShardBusy` only once per document, because its result may change during the write.
  const timedOutDocs = new Set(docs.filter(({ id }) => db.isShardBusy?.(id)));
  const writableDocs = docs.filter((doc) => !timedOutDocs.has(doc));
  const rejections = writeReplicatedDocs(db, writableDocs, request.user);
  const timeouts = [...timedOutDocs].map(({ id, revs }) => ({
    id,
    rev: getNewestRev(revs),
    ...SHARD_TIMEOUT_ERROR,
  }));
  return { status: 201, headers: {}, body: [...rejections, ...timeouts] };
}

/**
 * Handles `POST /{db}/_revs_diff`.
 *
 * @param {Database} db
 * @param {Request} request
 * @returns {FakeResponse}
 */
export function handleRevsDiff(db, request) {
  const diffs = [];
  for (const [id, revs] of Object.entries(request.jsonObject())) {
    const tree = db.docs.get(id)?.tree;
    const missingRevs = findMissingRevs(tree, parseRevs(revs));
    if (missingRevs.length === 0) continue;
    const maxGeneration = Math.max(...missingRevs.map(({ pos }) => pos));
    const olderLeaves = (tree?.rankedLeaves() ?? []).filter(({ pos }) => pos < maxGeneration);
    const diff = { missing: missingRevs.map(({ rev }) => rev) };
    if (olderLeaves.length > 0) diff.possible_ancestors = olderLeaves.map(({ rev }) => rev);
    diffs.push([id, diff]);
  }
  return { status: 200, headers: {}, body: Object.fromEntries(diffs) };
}

/**
 * Returns the revisions that are not in the tree. As in CouchDB, they are sorted only if the
 * document exists, and a revision that is listed twice counts as missing the second time.
 *
 * @param {RevTree | undefined} tree
 * @param {Rev[]} revs
 */
function findMissingRevs(tree, revs) {
  if (!tree) return revs;
  const foundRevs = new Set();
  const missingRevs = [];
  for (const revision of revs) {
    if (tree.get(revision.rev) && !foundRevs.has(revision.rev)) foundRevs.add(revision.rev);
    else missingRevs.push(revision);
  }
  return missingRevs.sort(compareRevs);
}

/**
 * Handles `GET` and `POST /{db}/_all_docs`.
 *
 * @param {Database} db
 * @param {Request} request
 * @returns {FakeResponse}
 */
export function handleAllDocs(db, request) {
  const { query } = request;
  const body = request.method === 'POST' ? request.jsonObject() : {};
  /** @param {string} name */
  const parseParameter = (name) => (name in query ? JSON.parse(query[name]) : undefined);
  const keys =
    body.keys ?? parseParameter('keys') ?? ('key' in query ? [parseParameter('key')] : undefined);
  const startKey = parseParameter('startkey') ?? parseParameter('start_key');
  const endKey = parseParameter('endkey') ?? parseParameter('end_key');
  const descending = query.descending === 'true' || body.descending === true;
  const includeDocs = query.include_docs === 'true' || body.include_docs === true;
  const skip = Number(query.skip ?? body.skip ?? 0);
  const limit = Number(query.limit ?? body.limit ?? Infinity);

  const undeletedIds = [...db.docs.values()]
    .filter(({ tree }) => !tree.winner().content?.deleted)
    .map(({ id }) => id)
    .sort();
  if (descending) undeletedIds.reverse();
  const [minId, maxId] = descending ? [endKey, startKey] : [startKey, endKey];
  /** @param {string} id */
  const isInRange = (id) =>
    (minId === undefined || id >= minId) && (maxId === undefined || id <= maxId);
  /** @type {string[]} */
  const ids = keys ?? undeletedIds.filter(isInRange);

  const totalRows = undeletedIds.length;
  let offset = keys ? null : undeletedIds.indexOf(ids[skip]);
  if (offset === -1) offset = totalRows;
  const rowsJson = ids
    .slice(skip, skip + limit)
    .map((id) => JSON.stringify(buildAllDocsRow(db, id, includeDocs, query)))
    .join(',\r\n');
  return {
    status: 200,
    headers: {},
    chunked: true,
    body: `{"total_rows":${totalRows},"offset":${offset},"rows":[\r\n${rowsJson}\r\n]}\n`,
  };
}

/**
 * @param {Database} db
 * @param {string} id
 * @param {boolean} includeDoc
 * @param {Record<string, string>} query
 */
function buildAllDocsRow(db, id, includeDoc, query) {
  const tree = db.docs.get(id)?.tree;
  const winner = tree?.winner();
  if (!winner) return { key: id, error: 'not_found' };
  const deleted = winner.content?.deleted;
  const row = { id, key: id, value: { rev: winner.rev, ...(deleted && { deleted }) } };
  if (!includeDoc) return row;
  if (deleted) return { ...row, doc: null };
  const format = { includeData: query.attachments === 'true', meta: getRequestedMeta(tree, query) };
  return { ...row, doc: documentToJson(id, winner, format) };
}
