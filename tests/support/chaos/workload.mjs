// The writes that a scenario performs. Each works on a PouchDB instance and on a database of the
// fake server. As in a real app, a write may be denied or may conflict with a concurrent
// replication.

import { documentToJson } from '../../../tools/servers/fake-couchdb/document.mjs';
import { makeReplicatedDoc, makeRev } from '../fixtures.mjs';
import { sleep } from './runtime.mjs';
import { MAX_DOCUMENT_BYTES } from './server.mjs';

const LONG_HISTORY_REVISIONS = 30;

/**
 * The operations of an `edit` step. Each takes a database, the winning revision (or just `{ _id }`
 * if there is none), and a string that is unique in the scenario.
 */
const OPERATIONS = {
  update: (db, doc, tag) => put(db, { ...doc, text: tag, invalid: false }),
  delete: (db, { _id, _rev }) => put(db, { _id, ...(_rev && { _rev }), _deleted: true }),
  removeAttachments: (db, { _attachments, ...doc }) => put(db, doc),
  makeInvalid: (db, doc, tag) => put(db, { ...doc, text: tag, invalid: true }),
  makeOversized: (db, doc, tag) =>
    put(db, { ...doc, text: tag.padEnd(MAX_DOCUMENT_BYTES * 1.2, '.') }),
  conflict: (db, doc, tag) => putBranch(db, doc._id, getHistory(doc).slice(1), 1, { text: tag }),
  deletedConflict: (db, doc, tag) =>
    putBranch(db, doc._id, getHistory(doc).slice(1), 2, { text: tag, _deleted: true }),
  longHistory: (db, doc, tag) =>
    putBranch(db, doc._id, getHistory(doc), LONG_HISTORY_REVISIONS, { text: tag }),

  /** Edits a revision twice. The conflict has other data with the same names and `revpos`. */
  async attachmentConflict(db, doc, tag) {
    await OPERATIONS.update(db, doc, tag);
    const attachments = Object.entries(doc._attachments ?? {}).map(
      ([name, { content_type, length, revpos }]) => [
        name,
        { content_type, revpos, data: makeData(length, tag + name) },
      ],
    );
    const body = { text: tag, _attachments: Object.fromEntries(attachments) };
    await putBranch(db, doc._id, getHistory(doc), 1, body);
  },

  /**
   * Reverses the names of the attachments. PouchDB finds the data of a stub by its digest, and keeps
   * its `revpos`. CouchDB cannot rename a stub, so on the server this is only an update.
   */
  renameAttachments(db, doc, tag) {
    if (!db.adapter) return OPERATIONS.update(db, doc, tag);
    const stubs = Object.values(doc._attachments ?? {}).reverse();
    const renamed = Object.keys(doc._attachments ?? {}).map((name, index) => [name, stubs[index]]);
    return put(db, { ...doc, text: tag, _attachments: Object.fromEntries(renamed) });
  },

  /** PouchDB derives a revision from the content, so different devices can produce the same one. */
  async recreate(db, doc) {
    const original = { _id: doc._id, text: 'original' };
    if (!doc._rev) await put(db, original);
    await OPERATIONS.delete(db, await getWinner(db, doc._id));
    await put(db, original);
  },
};

/**
 * @param {any} db
 * @param {{ id: string, operation: string }} step
 * @param {string} tag
 */
export async function edit(db, { id, operation }, tag) {
  await OPERATIONS[operation](db, await getWinner(db, id), tag);
}

/**
 * @param {any} db
 * @param {{ id: string, names: string[], contentType: string, bytes: number }} step
 * @param {string} tag
 */
export async function attach(db, { id, names, contentType, bytes }, tag) {
  const doc = await getWinner(db, id);
  const added = names.map((name, index) => [
    name,
    { content_type: contentType, data: makeData(bytes, `${tag}.${index}`) },
  ]);
  await put(db, {
    ...doc,
    _attachments: { ...doc._attachments, ...Object.fromEntries(added) },
  });
}

/**
 * Creates a document with two leaves. The winner has a photo.
 *
 * @param {any} db
 * @param {object} step
 * @param {string} step.id
 * @param {number} step.photoBytes
 * @param {{ photoBytes?: number, isDeleted?: boolean }} step.loser
 * @param {string} tag
 */
export async function addConflict(db, { id, photoBytes, loser }, tag) {
  const ancestors = [makeRev(1, tag)];
  const loserTag = `${tag}.loser`;
  const loserBody = loser.isDeleted ? { _deleted: true } : makePhoto(loser.photoBytes, loserTag);
  await putBranch(db, id, ancestors, 2, { text: tag, ...makePhoto(photoBytes, tag) });
  await putBranch(db, id, ancestors, 1, { text: loserTag, ...loserBody });
}

/**
 * @param {number | undefined} bytes
 * @param {string} tag
 * @returns {object} The fields to add to a document. There are none without `bytes`.
 */
function makePhoto(bytes, tag) {
  if (!bytes) return {};
  const photo = { content_type: 'image/jpeg', revpos: 1, data: makeData(bytes, tag) };
  return { _attachments: { 'photo.jpg': photo } };
}

/**
 * Returns base64 of a pattern that resembles the start of a multipart boundary, and is not UTF-8.
 *
 * @param {number} bytes
 * @param {string} tag
 */
function makeData(bytes, tag) {
  return Buffer.alloc(bytes, `${tag}\r\n--\xff`, 'latin1').toString('base64');
}

/**
 * @param {any} db
 * @param {{ count: number, textBytes: number, prefix?: string, photoBytes?: number }} step
 * @param {string} tag
 */
export async function importDocs(db, { count, textBytes, prefix = '', photoBytes }, tag) {
  const docs = Array.from({ length: count }, (_, index) => ({
    _id: `${prefix}${tag}-${index}`,
    text: String(index).padEnd(textBytes, '.'),
    ...makePhoto(photoBytes, `${tag}.${index}`),
  }));
  await db.bulkDocs(docs);
}

/**
 * Deletes the documents whose IDs start with a prefix.
 *
 * @param {any} db A PouchDB instance.
 * @param {{ prefix: string }} step
 */
export async function deleteAll(db, { prefix }) {
  const { rows } = await db.allDocs({ startkey: prefix, endkey: `${prefix}\uffff` });
  await db.bulkDocs(rows.map(({ id, value }) => ({ _id: id, _rev: value.rev, _deleted: true })));
}

/**
 * Creates a document at regular intervals, and deletes each when the next one exists.
 *
 * @param {(write: (db: any) => Promise<void>) => Promise<void>} write Runs one write.
 * @param {{ count: number, intervalMs: number }} step
 * @param {string} tag
 */
export async function runOutbox(write, { count, intervalMs }, tag) {
  const editJob = (index, operation) =>
    write((db) => edit(db, { id: `${tag}-${index}`, operation }, tag));
  for (let index = 0; index < count; index++) {
    await editJob(index, 'update');
    await sleep(intervalMs / 2);
    if (index > 0) await editJob(index - 1, 'delete');
    await sleep(intervalMs / 2);
  }
}

/**
 * Saves the next version of a draft at regular intervals.
 *
 * @param {(write: (db: any) => Promise<void>) => Promise<void>} write Runs one write.
 * @param {{ id: string, count: number, intervalMs: number }} step
 * @param {string} tag
 */
export async function autosave(write, { id, count, intervalMs }, tag) {
  for (let index = 0; index < count; index++) {
    await write((db) => edit(db, { id, operation: 'update' }, `${tag}.${index}`));
    await sleep(intervalMs);
  }
}

/**
 * Returns the revisions of conflicts that one side has resolved in favor of its own version. The
 * other side still has the version that was deleted.
 *
 * @param {object} step
 * @param {string} step.prefix The start of the IDs.
 * @param {number} step.count
 * @param {number} step.textBytes
 * @param {number} [step.photoBytes] The size of a photo in the surviving version.
 * @param {boolean} [step.keepsLoser] Whether the deleted version would have won.
 * @param {string} tag
 * @returns {{ replaced: any[], resolved: any[] }} The leaves of the other side, and of this one.
 */
export function makeResolvedConflicts({ prefix, count, textBytes, photoBytes, keepsLoser }, tag) {
  const replaced = [];
  const resolved = [];
  for (let index = 0; index < count; index++) {
    const id = `${prefix}${tag}-${index}`;
    const root = [makeRev(1, id)];
    const theirs = extendHistory(root, keepsLoser ? 3 : 1, 'theirs');
    const body = { text: id.padEnd(textBytes, '.'), ...makePhoto(photoBytes, id) };
    replaced.push(makeReplicatedDoc(id, theirs, { text: 'theirs' }));
    resolved.push(
      makeReplicatedDoc(id, extendHistory(root, 2, 'mine'), body),
      makeReplicatedDoc(id, extendHistory(theirs, 1, 'deleted'), { _deleted: true }),
    );
  }
  return { replaced, resolved };
}

/**
 * Deletes the losers of a document's conflict, as an app does that sees one.
 *
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @param {any[]} leaves The revisions that the app has seen, with the winner first.
 */
export function deleteLosers(database, leaves) {
  const losers = leaves.slice(1).filter(({ _deleted }) => !_deleted);
  for (const loser of losers)
    putBranch(database, loser._id, getHistory(loser), 1, { text: 'loser', _deleted: true });
}

/**
 * Saves a copy of a document with its files, and deletes the original.
 *
 * @param {any} db
 * @param {object} step
 * @param {string} step.id
 * @param {string} step.newId
 * @param {boolean} [step.isOneCall]
 * @param {boolean} [step.keepsOriginal] The original then only loses its files.
 * @param {boolean} [step.removesFirst] The original then precedes its copy in the feed.
 */
export async function rename(db, { id, newId, isOneCall, keepsOriginal, removesFirst }) {
  const { _rev, ...original } = db.adapter
    ? await db.get(id, { attachments: true })
    : documentToJson(id, db.docs.get(id).tree.winner(), { includeData: true });
  const copy = { ...original, _id: newId };
  const removal = { _id: id, _rev, ...(!keepsOriginal && { _deleted: true }) };
  const docs = removesFirst ? [removal, copy] : [copy, removal];
  for (const call of isOneCall ? [docs] : docs.map((doc) => [doc])) await db.bulkDocs(call);
}

/**
 * Stores documents of the server as a replicator would, like an app that fetches them on demand.
 *
 * @param {any} db A PouchDB instance.
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @param {{ prefix: string }} step
 */
export async function download(db, database, { prefix }) {
  const stored = [...database.docs.values()].filter(({ id }) => id.startsWith(prefix));
  const docs = stored.map(({ id, tree }) =>
    documentToJson(id, tree.winner(), { revs: true, includeData: true }),
  );
  await putRevisions(db, docs);
}

/**
 * @param {any} db
 * @param {any[]} docs Revisions with their histories.
 */
export function putRevisions(db, docs) {
  // `isUserEdit` exempts the write from `App.failWrites()`.
  return db.bulkDocs(docs, { new_edits: false, isUserEdit: true });
}

/**
 * @param {any} db
 * @param {string} id
 */
async function getWinner(db, id) {
  const doc = db.adapter ? await db.get(id, { revs: true }).catch(ignoreNotFound) : db.get(id);
  return doc && !doc._deleted ? doc : { _id: id };
}

/** @param {any} error */
function ignoreNotFound(error) {
  if (error.status !== 404) throw error;
}

/**
 * @param {any} doc
 * @returns {string[]} The revision and its ancestors, newest first.
 */
function getHistory({ _revisions }) {
  return _revisions?.ids.map((hash, index) => `${_revisions.start - index}-${hash}`) ?? [];
}

/**
 * @param {any} db
 * @param {any} doc
 */
function put(db, { _revisions, ...doc }) {
  return db.bulkDocs([doc]);
}

/**
 * @param {any} db
 * @param {string} id
 * @param {string[]} ancestors Newest first.
 * @param {number} length The number of revisions to add.
 * @param {any} body
 */
function putBranch(db, id, ancestors, length, body) {
  return putRevisions(db, [
    makeReplicatedDoc(id, extendHistory(ancestors, length, body.text), body),
  ]);
}

/**
 * @param {string[]} ancestors Newest first.
 * @param {number} length The number of revisions to add.
 * @param {string} seed Determines their hashes.
 */
function extendHistory(ancestors, length, seed) {
  const generation = parseInt(ancestors[0] ?? '0', 10) + length;
  const revs = Array.from({ length }, (_, index) => makeRev(generation - index, seed));
  return [...revs, ...ancestors];
}
