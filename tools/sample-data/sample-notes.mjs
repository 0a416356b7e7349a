// Generates sample notes with realistic text, taken from the Markdown files in node_modules. The
// same files always produce the same documents and revisions.
//
// Conflicting notes never have attachments. PouchDB's built-in replicator is known to fetch the
// wrong attachment data for a losing revision, which would make the compared databases differ.
import { createHash } from 'node:crypto';
import { glob, readFile } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

const NODE_MODULES = fileURLToPath(new URL('../../node_modules', import.meta.url));

/** Sections with fewer characters are skipped. */
const MIN_SECTION_LENGTH = 80;

/** Sections with more characters are split. */
const MAX_SECTION_LENGTH = 4000;

/** Every nth note gets each of these features. The numbers are primes so that the features mix. */
const EVERY_NTH = {
  edited: 5,
  deleted: 23,
  conflict: 29,
  deletedConflict: 53,
  thirdLeaf: 97,
  attachment: 61,
};

/** @type {Record<string, string>} */
const IMAGE_TYPES = {
  '.png': 'image/png',
  '.gif': 'image/gif',
  '.jpg': 'image/jpeg',
  '.jpeg': 'image/jpeg',
};

/** @type {Promise<import('node:fs').Dirent[]> | undefined} */
let entriesPromise;

/** @typedef {{ title: string, text: string, file: string }} Section */

/**
 * A leaf revision in the format of `_bulk_docs` with `new_edits: false`.
 *
 * @typedef {Record<string, any> & {
 *   _id: string,
 *   _rev: string,
 *   _revisions: { start: number, ids: string[] },
 * }} Leaf
 */

/**
 * @param {number} [maxNotes]
 * @returns {Promise<{
 *   leaves: Leaf[],
 *   counts: Record<'notes' | 'edited' | 'deleted' | 'conflicts' | 'attachments', number>,
 * }>}
 */
export async function createSampleNotes(maxNotes = 3000) {
  const sections = await readSections();
  const images = await findFiles((name) => path.extname(name) in IMAGE_TYPES);
  const noteCount = Math.min(maxNotes, sections.length);
  // Sample all packages evenly, not just the alphabetically first ones.
  const stride = Math.max(1, sections.length / maxNotes);

  const leaves = [];
  const counts = { notes: noteCount, edited: 0, deleted: 0, conflicts: 0, attachments: 0 };
  for (let index = 0; index < noteCount; index++) {
    const section = sections[Math.floor(index * stride)];
    const note = new NoteBuilder(`note:${String(index).padStart(5, '0')}`, section);
    if (index % EVERY_NTH.edited === 0) {
      note.edit(1 + (index % 7));
      counts.edited++;
    }
    const hasConflict = index % EVERY_NTH.conflict === 0;
    const hasDeletedConflict = index % EVERY_NTH.deletedConflict === 0;
    if (hasConflict || hasDeletedConflict) {
      if (hasConflict) note.addConflictingEdit('another device');
      if (hasDeletedConflict) note.addConflictingDeletion();
      if (index % EVERY_NTH.thirdLeaf === 0) note.addConflictingEdit('a third device');
      counts.conflicts++;
    } else if (index % EVERY_NTH.attachment === 0) {
      const useImage = index % 2 === 0 && images.length > 0;
      const file = useImage ? images[index % images.length] : section.file;
      note.attach(file, await readFile(path.join(NODE_MODULES, file)));
    }
    if (index % EVERY_NTH.deleted === 0) {
      note.remove();
      counts.deleted++;
    }
    leaves.push(...note.getLeaves());
  }
  // A note that was deleted has lost its attachment.
  counts.attachments = leaves.filter((leaf) => leaf._attachments).length;
  return { leaves, counts };
}

/** Returns all sections as one long text. */
export async function readSampleText() {
  const sections = await readSections();
  return sections.map(({ text }) => text).join('\n\n');
}

/**
 * Like `text.slice()`, but removes lone surrogates, which CouchDB rejects.
 *
 * @param {string} text
 * @param {number} start
 * @param {number} end
 */
export function sliceText(text, start, end) {
  return text.slice(start, end).replace(/\p{Surrogate}/gu, '');
}

/** Builds the revision tree of one note. As in CouchDB, revision IDs are hashes of the content. */
class NoteBuilder {
  #id;
  /** @type {Record<string, any>} */
  #body;
  /**
   * The revision IDs of the main branch, newest first.
   *
   * @type {string[]}
   */
  #revisionIds = [];
  /** @type {Leaf[]} */
  #conflicts = [];

  /**
   * @param {string} id
   * @param {Section} section
   */
  constructor(id, { title, text, file }) {
    this.#id = id;
    const [packageName] = file.split('/');
    const tags = [packageName, `h${title.length % 6}`];
    this.#addRevision({ type: 'note', title, text, from: file, tags, edits: 0 });
  }

  /** @param {number} times */
  edit(times) {
    for (let edit = 1; edit <= times; edit++) {
      const text = `${this.#body.text}\n\nEdited ${edit} of ${times} times.`;
      this.#addRevision({ ...this.#body, edits: this.#body.edits + 1, text });
    }
  }

  /**
   * @param {string} file - An image or a Markdown file.
   * @param {Buffer} data
   */
  attach(file, data) {
    const attachment = {
      content_type: IMAGE_TYPES[path.extname(file)] ?? 'text/markdown',
      data: data.toString('base64'),
    };
    this.#addRevision({ ...this.#body, _attachments: { [path.basename(file)]: attachment } });
  }

  /** @param {string} author */
  addConflictingEdit(author) {
    const text = `${this.#body.text}\n\nWritten by ${author}.`;
    this.#addConflict({ ...this.#body, by: author, text });
  }

  addConflictingDeletion() {
    this.#addConflict({ _deleted: true });
  }

  remove() {
    this.#addRevision({ _deleted: true });
  }

  getLeaves() {
    return [...this.#conflicts, this.#createLeaf(this.#body, this.#revisionIds)];
  }

  /**
   * Adds two children to the current revision: a leaf with `body`, and an edit on the main branch.
   *
   * @param {object} body
   */
  #addConflict(body) {
    this.#conflicts.push(this.#createLeaf(body, this.#getChildRevisionIds(body)));
    this.#addRevision({ ...this.#body, edits: this.#body.edits + 1 });
  }

  /** @param {object} body */
  #addRevision(body) {
    this.#revisionIds = this.#getChildRevisionIds(body);
    this.#body = body;
  }

  /** @param {object} body */
  #getChildRevisionIds(body) {
    const parentId = this.#revisionIds[0] ?? null;
    const hash = createHash('md5').update(JSON.stringify([parentId, body]));
    return [hash.digest('hex'), ...this.#revisionIds];
  }

  /**
   * @param {object} body
   * @param {string[]} ids
   * @returns {Leaf}
   */
  #createLeaf(body, ids) {
    const start = ids.length;
    return { _id: this.#id, _rev: `${start}-${ids[0]}`, _revisions: { start, ids }, ...body };
  }
}

/**
 * Splits the Markdown and README files in node_modules at their headings.
 *
 * @returns {Promise<Section[]>}
 */
async function readSections() {
  const files = await findFiles(
    (name) => /\.(md|markdown)$/i.test(name) || /^readme(\.txt)?$/i.test(name),
  );
  const sections = [];
  for (const file of files) {
    const markdown = await readFile(path.join(NODE_MODULES, file), 'utf8');
    for (const section of markdown.split(/^(?=#{1,4} )/m)) {
      const title = (/^#+ +(.*)/.exec(section)?.[1] ?? path.basename(file)).trim();
      const text = section.trim();
      for (let start = 0; text.length - start >= MIN_SECTION_LENGTH; start += MAX_SECTION_LENGTH) {
        sections.push({ title, text: sliceText(text, start, start + MAX_SECTION_LENGTH), file });
      }
    }
  }
  if (sections.length === 0) {
    throw new Error('no Markdown files found in node_modules: run `npm install` first');
  }
  return sections;
}

/**
 * Returns matching paths relative to node_modules, sorted so that the result is reproducible.
 *
 * @param {(fileName: string) => boolean} matches
 */
async function findFiles(matches) {
  // A recursive `readdir` would follow the link to this repository, and return to node_modules.
  entriesPromise ??= Array.fromAsync(glob('**/*', { cwd: NODE_MODULES, withFileTypes: true }));
  const entries = await entriesPromise;
  return entries
    .filter((entry) => entry.isFile() && matches(entry.name))
    .map((entry) => path.join(entry.parentPath, entry.name))
    .map((file) => path.relative(NODE_MODULES, file).replaceAll(path.sep, '/'))
    .sort();
}
