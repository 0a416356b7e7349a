// The notes and files of one account, in its local database.
//
// Each file is a document of its own, which is never edited. A revision is synced as a whole, so
// the text of a note would otherwise wait for its attachments.
import PouchDB from 'pouchdb-browser';
import { ancestryAfter, ancestryOfSave, isForgottenAncestor } from './ancestry.js';
import { createQueue } from './queue.js';
import { Sync } from './sync.js';

/** The name of the only attachment of a file's document. */
const CONTENT = 'content';

/** A first sync brings thousands of changes in a few seconds, too many to read one by one. */
const READ_DELAY_MS = 200;

/**
 * @typedef {{ id: string, rev: string, name: string }} FileRef Refers to the document of a file.
 * @typedef {{ _id: string, _rev: string, files?: FileRef[], text: string, editedAt?: number }}
 *   Note One version of a note: a leaf revision of its document.
 */

/** Keeps the notes in memory, so that showing one never waits for the database. Emits `change`. */
export class Notebook extends EventTarget {
  /** @type {Sync} */
  sync;

  #db;
  #controller = new AbortController();
  #feed;
  #readTimer;
  #enqueueRead = createQueue();
  #lastSeq = 0;

  /** @type {Map<string, Note[]>} */
  #versionsById = new Map();

  /** The revisions that this window has saved, and not edited since. */
  #ownRevs = new Set();

  /** @param {import('./server.js').Account} account */
  constructor(account) {
    super();
    // With a shared database, the next user would see these notes, and upload them.
    // The URL must be encoded, because PouchDB takes any name with `://` for a remote database.
    const { name, url } = account;
    this.#db = new PouchDB(`notes ${encodeURIComponent(name)} ${encodeURIComponent(url)}`);
    this.sync = new Sync(this.#db, account);
  }

  /** Identifies the account. */
  get id() {
    return this.#db.name;
  }

  /** Aborts when the notebook is closed. */
  get signal() {
    return this.#controller.signal;
  }

  /** Reads the notes, and follows the local and the downloaded changes until `close()`. */
  async open(onError) {
    this.#feed = this.#db.changes({ live: true, since: 'now', return_docs: false });
    this.#feed.on('error', onError).on('change', () => {
      this.#readTimer ??= setTimeout(() => {
        this.#readTimer = undefined;
        this.#readChanges().catch(onError);
      }, READ_DELAY_MS);
    });
    await this.#readChanges();
  }

  async close() {
    this.#controller.abort();
    this.sync.stop();
    this.#feed.cancel();
    clearTimeout(this.#readTimer);
    await this.#enqueueRead(() => this.#versionsById.clear());
  }

  /** Deletes the local database, with any edits that are not uploaded. Call `close()` first. */
  destroy() {
    return this.#db.destroy();
  }

  /** Returns the versions of each note. The most recently edited come first. */
  list() {
    const notes = [...this.#versionsById.values()];
    return notes.sort(([a], [b]) => newestFirst(a, b));
  }

  /** Returns one version of a note, several if it has a conflict, and none if it is deleted. */
  versionsOf(id) {
    return this.#versionsById.get(id) ?? [];
  }

  /** Returns the note with this ID, or that has the file with this ID. */
  findNote(id) {
    return this.versionsOf(id)[0] ?? this.#findNoteWithFile(id);
  }

  /**
   * Saves a note, and returns its new revision. If another device has changed the note since
   * `_rev`, `force` stores both edits as a conflict, instead of rejecting this one.
   *
   * @returns {Promise<Note>}
   */
  async save(note) {
    const ancestry = ancestryOfSave(note, this.#ownRevs.delete(note._rev));
    const doc = { ...note, ancestry, editedAt: Date.now() };
    const { rev } = await this.#db.put(doc, { force: true });
    this.#ownRevs.add(rev);
    await this.#readChanges();
    return { ...doc, _rev: rev };
  }

  /** Deletes one version. Its files move to another one, or are deleted with the last one. */
  async remove(note) {
    const { _id, _rev, files = [] } = note;
    await this.#readChanges();
    const survivor = this.versionsOf(_id).find((version) => version._rev !== _rev);
    // Another device may be deleting the survivor, and keeping this version. Its deletion does not
    // affect a new revision. Without `force`, devices that choose alike write the same revision.
    if (survivor) {
      await this.#db.put({
        ...survivor,
        ancestry: ancestryAfter(survivor),
        files: [...(survivor.files ?? []), ...files.filter(({ id }) => !hasFile(survivor, id))],
        discardedRev: _rev,
      });
    }
    await this.#removeLeaf({ _id, _rev, ancestry: ancestryAfter(note) });
    await this.removeUnusedFiles(files);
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

  /** @param {FileRef[]} files Are deleted, unless a version of a note still has them. */
  async removeUnusedFiles(files) {
    await this.#readChanges();
    for (const { id, rev } of files) {
      if (!this.#findNoteWithFile(id)) await this.#removeLeaf({ _id: id, _rev: rev });
    }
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

  #findNoteWithFile(id) {
    return [...this.#versionsById.values()].flat().find((note) => hasFile(note, id));
  }

  /** With `force`, this also works for a file that is not downloaded yet. */
  async #removeLeaf(fields) {
    await this.#db.put({ ...fields, _deleted: true }, { force: true });
  }

  /** Brings the notes in memory up to date. */
  #readChanges() {
    return this.#enqueueRead(async () => {
      const options = { since: this.#lastSeq, style: 'all_docs', include_docs: true };
      const { results, last_seq } = await this.#db.changes(options);
      for (const { id, doc, changes } of results) {
        const leaves = changes.length > 1 ? await this.#readLeaves(id) : [doc];
        const versions = leaves.filter((leaf) => !leaf._deleted && typeof leaf.text === 'string');
        if (versions.length > 0) this.#versionsById.set(id, versions.sort(newestFirst));
        else this.#versionsById.delete(id);
      }
      this.#lastSeq = last_seq;
      this.dispatchEvent(new Event('change'));
    });
  }

  /** Returns the leaves of a document, after deleting those that only seem to be conflicts. */
  async #readLeaves(id) {
    const rows = await this.#db.get(id, { open_revs: 'all', revs: true });
    const leaves = rows.flatMap(({ ok }) => ok ?? []);
    const current = [];
    for (const { _revisions, ...leaf } of leaves) {
      const isOld = !leaf._deleted && leaves.some((other) => isForgottenAncestor(leaf, other));
      if (isOld) await this.#removeLeaf({ _id: id, _rev: leaf._rev });
      else current.push(leaf);
    }
    return current;
  }
}

const hasFile = ({ files = [] }, id) => files.some((file) => file.id === id);

/** The order is the same on each device. Notes without a time come last. */
const newestFirst = (a, b) =>
  (b.editedAt ?? -1) - (a.editedAt ?? -1) || (a._id + a._rev < b._id + b._rev ? 1 : -1);

export const titleOf = ({ text }) => text.trim().split('\n', 1)[0].slice(0, 80) || 'Empty note';
