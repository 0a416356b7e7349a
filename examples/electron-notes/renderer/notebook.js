// The local database of one account, and its sync. This file has all calls to PouchDB.
//
// Each file is a document of its own, which is never edited. A revision is synced as a whole, so
// the text of a note would otherwise wait for its attachments.
import PouchDB from 'pouchdb-browser';
import fastSync, { pendingUploads, verify } from 'pouchdb-fast-sync';
import find from 'pouchdb-find';

PouchDB.plugin(fastSync);
PouchDB.plugin(find);

/** The name of the only attachment of a file's document. */
const CONTENT = 'content';

/**
 * How many of the most recently changed documents a new device fetches first. It is several times
 * the notes that fit into the window, because files count too, and shards make the order approximate.
 */
const FIRST_DOC_COUNT = 200;

/**
 * @typedef {{ url: string, name: string }} Account The URL of a database, and a user name.
 * @typedef {{ id: string, rev: string, name: string }} FileRef Refers to the document of a file.
 * @typedef {{ _id: string, _rev: string, files?: FileRef[], text: string, editedAt?: number }}
 *   Note One leaf revision of a document.
 */

/**
 * Returns the remote database, after checking that the user may read it. The password is sent with
 * each request, and is only kept in memory. A session cookie would be cross-site on `file://`.
 *
 * @param {Account} account
 * @param {string} password
 */
export async function connect({ url, name }, password) {
  const remote = new PouchDB(url, { skip_setup: true, auth: { username: name, password } });
  try {
    await remote.allDocs({ limit: 0 });
  } catch (error) {
    throw new Error(`Could not log in: ${error.message}`, { cause: error });
  }
  return remote;
}

export class Notebook {
  #db;
  #hasIndex = false;
  #remote;
  #sync;

  /** @param {Account} account */
  constructor({ url, name }) {
    // With a shared database, the next user would see these notes, and upload them.
    // The URL must be encoded, because PouchDB takes any name with `://` for a remote database.
    this.#db = new PouchDB(`notes ${encodeURIComponent(name)} ${encodeURIComponent(url)}`);
  }

  /** Identifies the account. */
  get id() {
    return this.#db.name;
  }

  /**
   * Returns the notes, most recently edited first. A document with conflicts has one entry for each
   * leaf, so that no edit is hidden.
   *
   * @returns {Promise<Note[]>}
   */
  async list() {
    // `find()` does not return conflicts.
    const keys = await this.#findNewestIds();
    const { rows } = await this.#db.allDocs({ keys, include_docs: true, conflicts: true });
    const notes = [];
    for (const { doc } of rows) {
      if (!doc) continue; // It has just been deleted.
      const { _conflicts = [], ...winner } = doc;
      const leaves = [winner];
      for (const rev of _conflicts) leaves.push(await this.#db.get(doc._id, { rev }));
      leaves.sort((a, b) => (b.editedAt ?? 0) - (a.editedAt ?? 0));
      notes.push(...leaves);
    }
    return notes.filter(({ text }) => typeof text === 'string');
  }

  async #findNewestIds() {
    if (!this.#hasIndex) await this.#db.createIndex({ index: { fields: ['editedAt'] } });
    this.#hasIndex = true;
    const { docs } = await this.#db.find({
      // In PouchDB, this includes the documents without the field.
      selector: { editedAt: { $gte: null } },
      sort: [{ editedAt: 'desc' }],
      fields: ['_id'],
      // Without this property, the limit is 25.
      limit: undefined,
    });
    return docs.map(({ _id }) => _id);
  }

  /**
   * Saves a note, and returns its new revision. If another device has changed the note since
   * `_rev`, `force` stores both edits as a conflict, instead of rejecting this one.
   *
   * @returns {Promise<Note>}
   */
  async save(note) {
    const { id, rev } = await this.#db.put({ ...note, editedAt: Date.now() }, { force: true });
    return this.#db.get(id, { rev });
  }

  /**
   * Deletes one leaf, and the files that no other version has. Edits that the user has not seen yet
   * are kept.
   */
  async remove({ _id, _rev, files = [] }) {
    await this.#removeLeaf(_id, _rev);
    const keptFiles = (await this.list()).flatMap((note) => note.files ?? []);
    for (const { id, rev } of files) {
      if (!keptFiles.some((file) => file.id === id)) await this.#removeLeaf(id, rev);
    }
  }

  /** With `force`, this also works for a file that is not downloaded yet. */
  async #removeLeaf(_id, _rev) {
    await this.#db.put({ _id, _rev, _deleted: true }, { force: true });
  }

  /**
   * @param {File} file
   * @returns {Promise<FileRef>}
   */
  async saveFile(file) {
    const content = { content_type: file.type || 'application/octet-stream', data: file };
    const doc = { _id: `file-${crypto.randomUUID()}`, _attachments: { [CONTENT]: content } };
    const { id, rev } = await this.#db.put(doc);
    return { id, rev, name: file.name };
  }

  /**
   * Adds the `state` of each file: `stored`, `waiting` for its download, or `deleted`.
   *
   * @param {FileRef[]} files
   */
  async withStates(files) {
    const { rows } = await this.#db.allDocs({ keys: files.map(({ id }) => id) });
    return files.map((file, index) => {
      const { value } = rows[index];
      if (!value) return { ...file, state: 'waiting' };
      return { ...file, state: value.deleted ? 'deleted' : 'stored' };
    });
  }

  /** @returns {Promise<Blob>} */
  readFile({ id, rev }) {
    return this.#db.getAttachment(id, CONTENT, { rev });
  }

  /** Returns a feed of the local and the downloaded changes, which the caller must cancel. */
  watch() {
    return this.#db.changes({ live: true, since: 'now', return_docs: false });
  }

  /**
   * Syncs until `stopSync()` is called. Rejects if the sync cannot continue by itself, for example
   * with status 401 after the password has changed.
   */
  async sync(remote, onStatus) {
    this.stopSync();
    this.#remote = remote;
    // `watch()` also reports the `first` documents, so the list needs no listener for that event.
    const options = { first: { limit: FIRST_DOC_COUNT }, filesLast: true };
    this.#sync = this.#db.sync(remote, { live: true, retry: true, fastSync: options });
    this.#sync.on('status', onStatus);
    await this.#sync;
  }

  stopSync() {
    this.#sync?.removeAllListeners('status');
    this.#sync?.cancel();
  }

  /** Uploads everything that the server lacks. Rejects unless the server then has every edit. */
  async uploadAll() {
    if (!this.#remote) throw new Error('Enter your password first.');
    // The empty `doc_ids` skips downloads.
    const options = { repair: true, pull: { doc_ids: [] } };
    const { missingOnRemote } = await verify(this.#db, this.#remote, options);
    await this.#throwIfAny(missingOnRemote);
  }

  /** Deletes the local database. Rejects instead unless `verify()` finds every edit on the server. */
  async destroy() {
    await this.uploadAll();
    // An edit may have been saved during that comparison.
    await this.#throwIfAny(await pendingUploads(this.#db, this.#remote));
    await this.#db.destroy();
  }

  async #throwIfAny(unconfirmedIds) {
    if (unconfirmedIds.length === 0) return;
    const isUnconfirmed = ({ _id, files = [] }) =>
      unconfirmedIds.includes(_id) || files.some(({ id }) => unconfirmedIds.includes(id));
    const note = (await this.list()).find(isUnconfirmed);
    const example = note ? `, including “${titleOf(note)}”` : '';
    throw new Error(
      `The server has not accepted ${countChanges(unconfirmedIds.length)}${example}.`,
    );
  }
}

export const titleOf = ({ text }) => text.trim().split('\n', 1)[0].slice(0, 80) || 'Empty note';

export const countChanges = (count) => (count === 1 ? '1 change' : `${count} changes`);
