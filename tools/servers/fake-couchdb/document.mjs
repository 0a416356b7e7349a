// Converts documents between JSON and the fake server's representation, and rejects malformed
// ones. Permissions are checked in validate.mjs, and conflicts in writes.mjs.

import { attachmentFromJson, attachmentsToJson } from './attachments.mjs';
import { badRequest, CouchError } from './errors.mjs';
import { isJsonObject } from './http.mjs';
import { getRevPath, walkToRoot } from './rev-tree.mjs';
import { parseRev, parseRevId } from './revs.mjs';

/** @import { Attachment, AttachmentFormat, AttachmentStub } from './attachments.mjs' */
/** @import { RevNode, RevPath, RevTree } from './rev-tree.mjs' */
/** @import { Rev } from './revs.mjs' */

/**
 * A parsed document that is about to be written.
 *
 * @typedef {object} IncomingDoc
 * @property {string} id Empty if the server has to generate one.
 * @property {RevPath} revs From `_revisions` or `_rev`. `ids` is empty if both are absent.
 * @property {boolean} deleted
 * @property {Record<string, any>} body The document without CouchDB's special fields.
 * @property {(Attachment | AttachmentStub)[]} atts
 */

/**
 * What to include when a revision is converted to JSON. `revs` adds `_revisions`, with at most
 * `revsLimit` entries. `meta` holds additional fields, such as `_conflicts`.
 *
 * @typedef {{ revs?: boolean, revsLimit?: number, meta?: object } & AttachmentFormat} DocFormat
 */

/** Special fields that CouchDB accepts in a write but does not store. */
const IGNORED_FIELDS = new Set(['_revs_info', '_local_seq', '_conflicts', '_deleted_conflicts']);

/** Special fields that CouchDB stores in the body, mostly for documents in `_replicator`. */
const STORED_FIELDS = new Set([
  '_access',
  '_replication_state',
  '_replication_state_time',
  '_replication_state_reason',
  '_replication_id',
  '_replication_stats',
]);

/** @param {string} reason */
const illegalDocId = (reason) => new CouchError(400, 'illegal_docid', reason);

/** @param {string} reason */
const invalidDoc = (reason) => new CouchError(400, 'doc_validation', reason);

/**
 * Throws 400 unless the value is a valid document ID.
 *
 * @param {unknown} id
 */
export function validateDocId(id) {
  if (typeof id !== 'string') throw illegalDocId('Document id must be a string');
  if (id === '') throw illegalDocId('Document id must not be empty');
  if (id === '_design/' || id === '_local/') throw illegalDocId(`Illegal document id \`${id}\``);
  if (id.startsWith('_') && !id.startsWith('_design/') && !id.startsWith('_local/')) {
    throw illegalDocId('Only reserved document ids may start with underscore.');
  }
}

/**
 * Parses the JSON of a document.
 *
 * @param {any} json
 * @param {object} [options]
 * @param {string} [options.id] The ID from the URL, which takes precedence over `_id`.
 * @param {number} [options.maxBytes] The maximum size of the body as JSON.
 * @returns {IncomingDoc}
 * @throws 400 if the document is malformed, or 413 if it is too large.
 */
export function documentFromJson(json, { id, maxBytes = Infinity } = {}) {
  if (!isJsonObject(json)) throw badRequest('Document must be a JSON object');
  /** @type {IncomingDoc} */
  const doc = { id: id ?? '', revs: { start: 0, ids: [] }, deleted: false, body: {}, atts: [] };
  const bodyEntries = [];
  let hasRevisionsField = false;
  for (const [key, value] of Object.entries(json)) {
    if (key === '_id') {
      validateDocId(value);
      if (id === undefined) doc.id = value;
    } else if (key === '_rev') {
      // The revision of a `_local` document may be a plain number. `writeLocalDoc` validates it.
      const isLocal = (id ?? json._id ?? '').startsWith('_local/');
      const rev = isLocal && !/-/.test(value) ? { pos: 0, id: value } : parseRev(value);
      if (!hasRevisionsField) doc.revs = { start: rev.pos, ids: [rev.id] };
    } else if (key === '_revisions') {
      doc.revs = parseRevisionsField(value);
      hasRevisionsField = true;
    } else if (key === '_deleted' && typeof value === 'boolean') {
      doc.deleted = value;
    } else if (key === '_attachments') {
      doc.atts = Object.entries(value ?? {}).map(([name, attachmentJson]) =>
        attachmentFromJson(name, attachmentJson),
      );
    } else if (!key.startsWith('_') || STORED_FIELDS.has(key)) {
      bodyEntries.push([key, value]);
    } else if (!IGNORED_FIELDS.has(key)) {
      throw invalidDoc(`Bad special document member: ${key}`);
    }
  }
  doc.body = Object.fromEntries(bodyEntries);
  if (maxBytes < Infinity && Buffer.byteLength(JSON.stringify(doc.body)) > maxBytes) {
    throw new CouchError(413, 'document_too_large', doc.id);
  }
  return doc;
}

/**
 * @param {any} revisions The value of `_revisions`.
 * @returns {RevPath}
 */
function parseRevisionsField(revisions) {
  if (!Number.isInteger(revisions.start)) throw invalidDoc("_revisions.start isn't an integer.");
  if (!Array.isArray(revisions.ids)) throw invalidDoc("_revisions.ids isn't a array.");
  const ids = revisions.ids.map((id) => {
    if (typeof id !== 'string') throw invalidDoc("RevId isn't a string");
    return parseRevId(id);
  });
  return { start: revisions.start, ids };
}

/**
 * Converts a revision to JSON, with its fields in the same order as in CouchDB.
 *
 * @param {string} id
 * @param {RevNode} node A revision whose body is stored.
 * @param {DocFormat} [format]
 */
export function documentToJson(id, node, format = {}) {
  const { body, deleted, atts } = node.content;
  return {
    _id: id,
    _rev: node.rev,
    ...body,
    ...(deleted && { _deleted: true }),
    ...(format.revs && { _revisions: getRevPath(node, format.revsLimit) }),
    ...format.meta,
    ...(atts.length > 0 && { _attachments: attachmentsToJson(atts, format) }),
  };
}

/**
 * Returns the format of the revision that a request asks for.
 *
 * @param {import('./database.mjs').Database} db
 * @param {Record<string, string>} query
 * @param {RevNode} node
 * @param {Rev[]} attsSince The request's `atts_since`, which implies `attachments=true`.
 * @returns {DocFormat}
 */
export function getRequestedFormat(db, query, node, attsSince) {
  return {
    revs: query.revs === 'true',
    revsLimit: db.revsLimit,
    includeData: query.attachments === 'true' || attsSince.length > 0,
    includeEncodingInfo: query.att_encoding_info === 'true',
    maxStubRevpos: attsSince.length > 0 ? findNewestSharedGeneration(node, attsSince) : undefined,
  };
}

/**
 * Returns the generation of the newest revision in a node's history that is also in `revs`, or 0
 * if there is none.
 *
 * @param {RevNode} node
 * @param {Rev[]} revs
 */
function findNewestSharedGeneration(node, revs) {
  const revStrings = new Set(revs.map(({ rev }) => rev));
  for (const ancestor of walkToRoot(node)) {
    if (revStrings.has(ancestor.rev)) return ancestor.pos;
  }
  return 0;
}

/**
 * Returns `_revs_info`, `_conflicts` and `_deleted_conflicts`, if the query asks for them.
 *
 * @param {RevTree} tree
 * @param {Record<string, string>} query
 */
export function getRequestedMeta(tree, query) {
  /** @param {string} parameter */
  const isRequested = (parameter) => query.meta === 'true' || query[parameter] === 'true';
  const meta = {};
  if (isRequested('revs_info')) {
    meta._revs_info = Array.from(walkToRoot(tree.winner()), (node) => ({
      rev: node.rev,
      status: getRevStatus(node),
    }));
  }
  const conflicts = tree.conflictRevs({ deleted: false });
  if (isRequested('conflicts') && conflicts.length > 0) meta._conflicts = conflicts;
  const deletedConflicts = tree.conflictRevs({ deleted: true });
  if (isRequested('deleted_conflicts') && deletedConflicts.length > 0) {
    meta._deleted_conflicts = deletedConflicts;
  }
  return meta;
}

/** @param {RevNode} node */
function getRevStatus({ content }) {
  if (!content) return 'missing';
  return content.deleted ? 'deleted' : 'available';
}
