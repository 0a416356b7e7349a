// Writes documents to a database. There are two kinds of write:
//
// - An edit (`new_edits: true`) adds a new revision on top of a leaf, or fails with a conflict.
// - A replicated write (`new_edits: false`) merges an existing revision and its history into the
//   tree, even if that creates a conflict.
//
// As in CouchDB, all documents of a request are validated first and then written in order of ID.
// An invalid attachment stub fails the entire request, as it does before CouchDB 3.5.4.

import { randomBytes } from 'node:crypto';
import { resolveStubs } from './attachments.mjs';
import { compareUtf8 } from './bytes.mjs';
import { badRequest, conflict, CouchError } from './errors.mjs';
import { computeRevId } from './rev-hash.mjs';
import { compareRevPaths, getAncestorRevs, getNewestRev, walkToRoot } from './rev-tree.mjs';
import { findValidationError, getValidators } from './validate.mjs';

/** @import { Attachment } from './attachments.mjs' */
/** @import { Database, UserContext } from './database.mjs' */
/** @import { IncomingDoc } from './document.mjs' */
/** @import { RevContent, RevNode, RevPath, RevTree } from './rev-tree.mjs' */

/**
 * A row of a `_bulk_docs` response. It has either `ok` and `rev`, or `error` and `reason`.
 *
 * @typedef {{ id: string, ok?: true, rev?: string, error?: string, reason?: string }} WriteResult
 */

/**
 * Writes documents with `new_edits: true`.
 *
 * @param {Database} db
 * @param {IncomingDoc[]} docs
 * @param {UserContext} user
 * @returns {WriteResult[]} One result per document, in the order of `docs`.
 * @throws 412 if an attachment stub is invalid.
 */
export function writeEdits(db, docs, user) {
  for (const doc of docs) {
    if (doc.id === '') doc.id = randomBytes(16).toString('hex');
  }
  const validators = getValidators(db);
  const shardsToValidate = findShardsToValidate(db, validators, docs);
  /** @type {Map<IncomingDoc, WriteResult>} */
  const results = new Map();
  const acceptedDocs = [];
  for (const doc of docs) {
    const needsValidation = !isLocalDoc(doc) && shardsToValidate.has(db.shardOf(doc.id));
    const error = needsValidation ? prepareEdit(db, validators, user, doc) : null;
    if (error) results.set(doc, toErrorResult(doc, error));
    else acceptedDocs.push(doc);
  }
  for (const doc of groupById(acceptedDocs).flat()) {
    results.set(doc, isLocalDoc(doc) ? writeLocalDoc(db, doc) : applyEdit(db, doc));
  }
  finishWrite(db, docs);
  return docs.map((doc) => results.get(doc));
}

/**
 * Writes one document with `new_edits: true`.
 *
 * @param {Database} db
 * @param {IncomingDoc} doc
 * @param {UserContext} user
 * @returns {WriteResult}
 * @throws 409 on a conflict, or 403 if the document fails validation.
 */
export function writeEditOrThrow(db, doc, user) {
  const [result] = writeEdits(db, [doc], user);
  const { error, reason } = result;
  if (error) throw new CouchError(error === 'conflict' ? 409 : 403, error, reason);
  return result;
}

/**
 * Checks an edit for conflicts, resolves its attachment stubs in place, and validates it.
 *
 * @param {Database} db
 * @param {Function[]} validators
 * @param {UserContext} user
 * @param {IncomingDoc} doc
 * @returns {CouchError | null} The error with which the edit is rejected, if any.
 */
function prepareEdit(db, validators, user, doc) {
  const tree = db.docs.get(doc.id)?.tree;
  let parent = null;
  if (hasRev(doc)) {
    parent = tree?.get(getNewestRev(doc.revs));
    if (!parent || parent.children) {
      // If the document does not exist, an invalid stub takes precedence over the conflict.
      if (!tree) resolveStubs(doc.id, doc.atts, []);
      return conflict();
    }
  } else if (tree && !tree.winner().content?.deleted) {
    return conflict();
  }
  doc.atts = resolveStubs(doc.id, doc.atts, parent?.content?.atts ?? [], doc.revs.start + 1);
  return findValidationError(db, validators, user, doc, parent);
}

/**
 * Adds the revision that an edit creates, unless the edit conflicts.
 *
 * @param {Database} db
 * @param {IncomingDoc} doc
 * @returns {WriteResult}
 */
function applyEdit(db, doc) {
  const storedDoc = db.openForWrite(doc.id);
  const { tree } = storedDoc;
  /** @type {{ pos: number, id: string } | null} */
  let parent = null;
  if (tree.size === 0) {
    // If validation was skipped, CouchDB accepts a new document with an unknown `_rev`.
    if (hasRev(doc)) parent = { pos: doc.revs.start, id: doc.revs.ids[0] };
  } else if (tree.winner().content?.deleted) {
    // A deleted document can only be recreated without a `_rev`. It extends the winning branch.
    if (hasRev(doc) || doc.deleted) return toErrorResult(doc, conflict());
    parent = tree.winner();
  } else {
    // An earlier document in the same request may have extended the leaf since `prepareEdit`.
    const node = hasRev(doc) ? tree.get(getNewestRev(doc.revs)) : undefined;
    if (!node || node.children) return toErrorResult(doc, conflict());
    parent = node;
  }
  const content = toRevContent(doc);
  const revId = computeRevId(content, parent);
  const generation = (parent?.pos ?? 0) + 1;
  tree.merge({ start: generation, ids: parent ? [revId, parent.id] : [revId] }, content);
  tree.stem(db.revsLimit);
  db.recordUpdate(storedDoc);
  return { ok: true, id: doc.id, rev: `${generation}-${revId}` };
}

/**
 * Writes documents with `new_edits: false`.
 *
 * @param {Database} db
 * @param {IncomingDoc[]} docs
 * @param {UserContext} user
 * @returns {WriteResult[]} Results for the rejected documents only.
 * @throws 400 if a document has no revision, or 412 if an attachment stub is invalid.
 */
export function writeReplicatedDocs(db, docs, user) {
  if (!docs.every(hasRev)) {
    throw badRequest(
      'When `new_edits: false`, the document needs `_rev` or `_revisions` specified',
    );
  }
  const validators = getValidators(db);
  const shardsToValidate = findShardsToValidate(db, validators, docs);
  /** @type {WriteResult[]} */
  const rejections = [];
  const acceptedGroups = groupById(docs).map((group) => {
    const { id } = group[0];
    if (isLocalDoc(group[0]) || !shardsToValidate.has(db.shardOf(id))) return group;
    const tree = db.docs.get(id)?.tree;
    const acceptedDocs = [];
    for (const doc of selectNewLeaves(tree, group)) {
      const ancestor = findStoredAncestor(tree, doc.revs);
      doc.atts = resolveStubs(id, doc.atts, ancestor?.content.atts ?? []);
      const error = findValidationError(db, validators, user, doc, ancestor);
      if (error) rejections.push({ id, rev: getNewestRev(doc.revs), ...toErrorResult(doc, error) });
      else acceptedDocs.push(doc);
    }
    return acceptedDocs;
  });
  for (const group of acceptedGroups) mergeRevisions(db, group);
  finishWrite(db, docs);
  return rejections;
}

/**
 * Returns the revisions that would add a leaf to the tree: those that are not in it yet and are
 * not an ancestor of another revision in the group. CouchDB silently skips the others.
 *
 * @param {RevTree | undefined} tree
 * @param {IncomingDoc[]} group Revisions of one document.
 */
function selectNewLeaves(tree, group) {
  if (!tree) return group;
  const ancestorRevs = new Set(group.flatMap((doc) => getAncestorRevs(doc.revs)));
  return group.filter((doc) => {
    const rev = getNewestRev(doc.revs);
    const node = tree.get(rev);
    if (!node) return !ancestorRevs.has(rev);
    return node.children !== null && reconnectsStemmedBranch(tree, node, doc, group);
  });
}

/**
 * Returns whether the history of a known non-leaf revision extends past the root of its stemmed
 * branch and reaches another branch. CouchDB treats such a revision as new. The other branch may
 * be in the tree, or come from a revision of the same request that is merged earlier.
 *
 * @param {RevTree} tree
 * @param {RevNode} node The revision's node in the tree.
 * @param {IncomingDoc} doc The revision as it was received.
 * @param {IncomingDoc[]} group All revisions of this document in the request.
 */
function reconnectsStemmedBranch(tree, node, doc, group) {
  const root = [...walkToRoot(node)].at(-1);
  const revsBeforeRoot = getAncestorRevs(doc.revs).slice(node.pos - root.pos);
  const otherBranches = group
    .filter((other) => other !== doc && compareRevPaths(other.revs, doc.revs) < 0)
    .map((other) => [getNewestRev(other.revs), ...getAncestorRevs(other.revs)])
    .filter((branch) => !branch.includes(root.rev));
  return revsBeforeRoot.some(
    (rev) => tree.get(rev) || otherBranches.some((branch) => branch.includes(rev)),
  );
}

/**
 * Returns the nearest ancestor of a path's newest revision whose body is stored, if any.
 *
 * @param {RevTree | undefined} tree
 * @param {RevPath} path
 * @returns {RevNode | null}
 */
function findStoredAncestor(tree, path) {
  if (!tree) return null;
  const knownRev = getAncestorRevs(path).find((rev) => tree.get(rev));
  if (!knownRev) return null;
  for (const node of walkToRoot(tree.get(knownRev))) {
    if (node.content) return node;
  }
  return null;
}

/**
 * Merges replicated revisions into a document's tree.
 *
 * @param {Database} db
 * @param {IncomingDoc[]} group Revisions of one document.
 */
function mergeRevisions(db, group) {
  if (group.length === 0) return;
  if (isLocalDoc(group[0])) {
    for (const doc of group) writeLocalDoc(db, doc);
    return;
  }
  const storedDoc = db.openForWrite(group[0].id);
  const { tree } = storedDoc;
  const oldContents = new Map(tree.nodes().map(({ rev, content }) => [rev, content]));
  let hasMerged = false;
  for (const doc of group) {
    if (tree.merge(doc.revs, toRevContent(doc))) hasMerged = true;
  }
  if (!hasMerged) return;
  tree.stem(db.revsLimit);
  // Stemming may have removed everything that was merged. The document then keeps its sequence.
  const isUnchanged =
    oldContents.size === tree.size &&
    tree
      .nodes()
      .every(({ rev, content }) => oldContents.has(rev) && oldContents.get(rev) === content);
  if (!isUnchanged) db.recordUpdate(storedDoc);
}

/**
 * Writes or deletes a `_local` document. These have no history and never conflict: CouchDB accepts
 * an outdated or absent `_rev` and increments it.
 *
 * @param {Database} db
 * @param {IncomingDoc} doc
 * @returns {WriteResult}
 * @throws 500 if `_rev` is malformed.
 */
export function writeLocalDoc(db, doc) {
  if (doc.deleted) {
    db.localDocs.delete(doc.id);
    return { ok: true, id: doc.id, rev: '0-0' };
  }
  const oldRev = doc.revs.ids[0] ?? '0';
  if (doc.revs.start !== 0 || !/^\d+$/.test(oldRev)) {
    throw new CouchError(500, 'error', 'Invalid rev format');
  }
  const newRev = Number(oldRev) + 1;
  db.localDocs.set(doc.id, { rev: newRev, body: doc.body });
  return { ok: true, id: doc.id, rev: `0-${newRev}` };
}

/**
 * Returns the shards in which a request's documents are checked against the stored revision trees
 * before they are written.
 *
 * CouchDB skips this step unless the shard has validation functions, has not loaded them yet, or
 * receives a design document or an attachment. Clients can observe the difference: if a known
 * revision without a body is replicated again, its body is stored only if the step is skipped.
 *
 * @param {Database} db
 * @param {Function[]} validators
 * @param {IncomingDoc[]} docs
 * @returns {Set<number>}
 */
function findShardsToValidate(db, validators, docs) {
  const docsToValidate = docs.filter(
    (doc) =>
      validators.length > 0 ||
      doc.atts.length > 0 ||
      isDesignDoc(doc) ||
      !db.shardsWithLoadedValidators.has(db.shardOf(doc.id)),
  );
  return new Set(docsToValidate.map(({ id }) => db.shardOf(id)));
}

/**
 * Records which shards have loaded the validation functions, and notifies waiting changes feeds.
 *
 * @param {Database} db
 * @param {IncomingDoc[]} docs All documents of the request.
 */
function finishWrite(db, docs) {
  if (docs.some(isDesignDoc)) {
    // After a design document is written, every shard has to load the functions again.
    db.shardsWithLoadedValidators.clear();
  } else {
    for (const doc of docs) {
      if (!isLocalDoc(doc)) db.shardsWithLoadedValidators.add(db.shardOf(doc.id));
    }
  }
  db.events.emit('update');
}

/**
 * Groups documents by ID, and sorts the groups in the order in which CouchDB writes them.
 *
 * @param {IncomingDoc[]} docs
 * @returns {IncomingDoc[][]}
 */
function groupById(docs) {
  /** @type {Map<string, IncomingDoc[]>} */
  const groups = new Map();
  for (const doc of docs) {
    if (!groups.has(doc.id)) groups.set(doc.id, []);
    groups.get(doc.id).push(doc);
  }
  return [...groups.keys()].sort(compareUtf8).map((id) => groups.get(id));
}

/** @param {IncomingDoc} doc */
function hasRev(doc) {
  return doc.revs.ids.length > 0;
}

/** @param {IncomingDoc} doc */
function isLocalDoc(doc) {
  return doc.id.startsWith('_local/');
}

/** @param {IncomingDoc} doc */
function isDesignDoc(doc) {
  return doc.id.startsWith('_design/');
}

/**
 * @param {IncomingDoc} doc A document whose attachment stubs have been resolved.
 * @returns {RevContent}
 */
function toRevContent({ deleted, body, atts }) {
  return { deleted, body, atts: /** @type {Attachment[]} */ (atts) };
}

/**
 * @param {IncomingDoc} doc
 * @param {CouchError} error
 * @returns {WriteResult}
 */
function toErrorResult({ id }, { error, reason }) {
  return { id, error, reason };
}
