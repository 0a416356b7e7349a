// The benchmark's documents. The same dependencies always produce the same documents and revisions.
import { createHash } from 'node:crypto';
import { readSampleText, sliceText } from './sample-notes.mjs';

/** @typedef {import('./sample-notes.mjs').Leaf} Leaf */

/** Characters of text in a note. */
const NOTE_LENGTH = 1000;

/** Characters of text in a small document, which make its JSON about 300 bytes long. */
const SMALL_TEXT_LENGTH = 220;

/** Characters of text in a medium document, which make its JSON about 450 bytes long. */
const MEDIUM_TEXT_LENGTH = 360;

/** In the notebook, one file follows this many notes. */
const NOTES_PER_FILE = 40;

/** The sizes of the notebook's files, in bytes. */
const FILE_BYTES = { screenshot: 3e5, photo: 1.5e6, scan: 7e6 };

/** When the oldest of the edited notes was saved, in ms since the epoch. */
const FIRST_EDIT_MS = Date.UTC(2024, 0, 1);

/** The time between two edits, in ms. Only their order matters. */
const EDIT_INTERVAL_MS = 3_600_000;

/** Matches a paragraph of sentences, as opposed to a heading, a list, a table or code. */
const PROSE_PATTERN = /^[A-Z][^|{}<>=]{80,}[.:]$/;

/**
 * Each function returns the leaves of one document, for `_bulk_docs` with `new_edits: false`.
 *
 * @satisfies {Record<string, (index: number, prose: string) => Leaf[]>}
 */
export const DATASETS = {
  small: (index, prose) => createPlainDoc(index, prose, SMALL_TEXT_LENGTH),
  medium: (index, prose) => createPlainDoc(index, prose, MEDIUM_TEXT_LENGTH),
  notes: createNote,
  randomIdNotes: createRandomIdNote,
  editedNotes: (index, prose) =>
    createRandomIdNote(index, prose, { editedAt: FIRST_EDIT_MS + index * EDIT_INTERVAL_MS }),
  attachments: createFileDoc,
  notebook: createNotebookDoc,
};

/** @type {Promise<string> | undefined} */
let prosePromise;

/**
 * Returns the leaves of the documents from `start` up to, but not including, `end`.
 *
 * @param {keyof typeof DATASETS} dataset
 * @param {number} start
 * @param {number} end
 */
export async function createLeaves(dataset, start, end) {
  prosePromise ??= readProse();
  const prose = await prosePromise;
  return range(end - start).flatMap((offset) => DATASETS[dataset](start + offset, prose));
}

/** Returns English text without repeated paragraphs, so that it compresses like real notes. */
async function readProse() {
  const text = await readSampleText();
  const paragraphs = text.split(/\n\s*\n/).map((lines) => lines.replace(/\s+/g, ' ').trim());
  return [...new Set(paragraphs)].filter((paragraph) => PROSE_PATTERN.test(paragraph)).join('\n\n');
}

/**
 * Returns the nth of consecutive excerpts. They start again after several hundred kilobytes, which
 * is far beyond the 32 kB within which gzip finds repetitions.
 *
 * @param {string} prose
 * @param {number} index
 * @param {number} length
 */
function getExcerpt(prose, index, length) {
  const start = (index * length) % (prose.length - length);
  return sliceText(prose, start, start + length);
}

/**
 * @param {number} index
 * @param {string} prose
 * @param {number} textLength
 */
function createPlainDoc(index, prose, textLength) {
  const body = { number: index, text: getExcerpt(prose, index, textLength) };
  return [createLeaf(createId('doc', index), body)];
}

/**
 * One note in five has two to nine revisions, and one in fifty has a conflict.
 *
 * @param {number} index
 * @param {string} prose
 */
function createNote(index, prose) {
  const id = createId('note', index);
  const body = {
    type: 'note',
    text: getExcerpt(prose, index, NOTE_LENGTH),
    tags: [`t${index % 13}`, `t${index % 7}`],
  };
  const generation = index % 5 === 0 ? 2 + (index % 8) : 1;
  const bodies = index % 50 === 0 ? [body, { ...body, by: 'another device' }] : [body];
  return bodies.map((leafBody) => createLeaf(id, leafBody, generation));
}

/**
 * Like the UUIDs of many apps, these IDs are unordered and compress poorly. Every second note has
 * five revisions. Each has a single leaf.
 *
 * @param {number} index
 * @param {string} prose
 * @param {object} [otherFields]
 */
function createRandomIdNote(index, prose, otherFields) {
  const id = `note:${md5(String(index))}`;
  const body = { type: 'note', text: getExcerpt(prose, index, NOTE_LENGTH), ...otherFields };
  const generation = index % 2 === 0 ? 1 : 5;
  return [createLeaf(id, body, generation)];
}

/**
 * A document has one attachment, and every third has two. They average 14 kB. Half of them are
 * text, which CouchDB stores compressed, and the others are incompressible.
 *
 * @param {number} index
 * @param {string} prose
 */
function createFileDoc(index, prose) {
  const id = createId('file', index);
  const entries = range(index % 3 === 0 ? 2 : 1).map((position) => {
    // The multipliers are arbitrary primes that scatter the sizes.
    const size = 300 + ((index * 7919 + position * 104_729) % 27_900);
    if ((index + position) % 2 === 0) {
      const data = Buffer.from(getExcerpt(prose, index, size)).toString('base64');
      return [`${position}.txt`, { content_type: 'text/plain', data }];
    }
    return [`${position}.jpeg`, createImage(id, size)];
  });
  return [createLeaf(id, { type: 'file', _attachments: Object.fromEntries(entries) })];
}

/**
 * Notes and files have the same kind of ID. CouchDB sorts the documents of a write, so a prefix
 * would put all files at one end of the feed.
 *
 * @param {number} index
 * @param {string} prose
 */
function createNotebookDoc(index, prose) {
  const id = md5(String(index));
  const groupSize = NOTES_PER_FILE + 1;
  if (index % groupSize < NOTES_PER_FILE) {
    return [createLeaf(id, { type: 'note', text: getExcerpt(prose, index, NOTE_LENGTH) })];
  }
  const image = createImage(id, getFileBytes(Math.floor(index / groupSize)));
  return [createLeaf(id, { type: 'file', _attachments: { 'file.jpeg': image } })];
}

/**
 * Of 50 files, 30 are screenshots, 18 are photos and 2 are scans, which makes 50 MB.
 *
 * @param {number} fileIndex
 */
function getFileBytes(fileIndex) {
  if (fileIndex % 25 === 13) return FILE_BYTES.scan;
  return fileIndex % 5 < 3 ? FILE_BYTES.screenshot : FILE_BYTES.photo;
}

/**
 * Creates an attachment with incompressible data, in Base64.
 *
 * @param {string} seed
 * @param {number} byteCount
 */
function createImage(seed, byteCount) {
  const data = createHash('shake256', { outputLength: byteCount }).update(seed).digest('base64');
  return { content_type: 'image/jpeg', data };
}

/**
 * Creates a leaf revision. Its ancestors have no bodies, only IDs that are derived from the
 * document ID. Two leaves of the same document and generation are therefore siblings.
 *
 * @param {string} id
 * @param {object} body
 * @param {number} [generation]
 * @returns {Leaf}
 */
function createLeaf(id, body, generation = 1) {
  const ancestorIds = range(generation - 1).map((index) => md5(`${id} ${index}`));
  const ids = [md5(id + JSON.stringify(body)), ...ancestorIds];
  return {
    _id: id,
    _rev: `${generation}-${ids[0]}`,
    _revisions: { start: generation, ids },
    ...body,
  };
}

/**
 * @param {string} prefix
 * @param {number} index
 */
function createId(prefix, index) {
  return `${prefix}-${String(index).padStart(7, '0')}`;
}

/** @param {string} text */
function md5(text) {
  return createHash('md5').update(text).digest('hex');
}

/** @param {number} length */
function range(length) {
  return Array.from({ length }, (_, index) => index);
}
