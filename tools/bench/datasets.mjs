// The benchmark's datasets. They are deterministic: the same dataset and size always produce the
// same documents and revisions.
import { createHash } from 'node:crypto';
import { readSampleText, sliceText } from '../demo/sample-notes.mjs';

/** @typedef {import('../demo/sample-notes.mjs').Leaf} Leaf */
/** @typedef {{ size: number, type: string, data?: Buffer }} AttachmentSpec Default data: random. */

/**
 * @typedef {object} Dataset
 * @property {number} defaultDocs - The default number of documents.
 * @property {string} label - Follows the number of documents in reports.
 * @property {(docCount: number) => Leaf[] | Promise<Leaf[]>} generate - Returns leaf revisions for
 *   `_bulk_docs` with `new_edits: false`.
 */

/** Characters of text in a note. */
const NOTE_LENGTH = 1000;

/** Offset between consecutive notes in the sample text. A prime, so that notes do not repeat. */
const NOTE_STRIDE = 977;

/** @type {Record<string, Dataset>} */
export const DATASETS = {
  small: { defaultDocs: 1000, label: 'small documents', generate: generateSmallDocs },
  notes: { defaultDocs: 10_000, label: 'notes of 1 kB', generate: generateNotes },
  attachments: {
    defaultDocs: 400,
    label: 'documents with attachments',
    generate: generateMixedAttachments,
  },
  'attachments-1mb': {
    defaultDocs: 50,
    label: 'documents with 1 MB attached',
    generate: (docCount) =>
      generateUniformAttachments(docCount, 'large', {
        size: 1e6,
        type: 'application/octet-stream',
      }),
  },
  'attachments-2kb': {
    defaultDocs: 5000,
    label: 'documents with 2 kB attached',
    generate: (docCount) =>
      generateUniformAttachments(docCount, 'tiny', { size: 2000, type: 'image/png' }),
  },
};

/**
 * Returns incompressible bytes that depend only on the seed.
 *
 * @param {number} size
 * @param {string} seed
 */
export function generateRandomBytes(size, seed) {
  return createHash('shake256', { outputLength: size }).update(seed).digest();
}

/** @param {number} docCount */
function generateSmallDocs(docCount) {
  return range(docCount).map((index) => {
    const body = {
      type: 'small',
      number: index,
      name: `name ${index % 97}`,
      done: index % 3 === 0,
    };
    return createLeaf(createId('small', index), body);
  });
}

/**
 * Notes with about 1 kB of real text. One in five has two to nine revisions, and one in fifty has
 * a conflict.
 *
 * @param {number} docCount
 */
async function generateNotes(docCount) {
  const text = await readSampleText();
  return range(docCount).flatMap((index) => {
    const offset = (index * NOTE_STRIDE) % (text.length - NOTE_LENGTH);
    const body = {
      type: 'note',
      title: sliceText(text, offset, offset + 40).trim(),
      text: sliceText(text, offset, offset + NOTE_LENGTH),
      tags: [`t${index % 13}`, `t${index % 7}`],
    };
    const id = createId('note', index);
    const generation = index % 5 === 0 ? 2 + (index % 8) : 1;
    const leaves = [createLeaf(id, body, generation)];
    if (index % 50 === 0)
      leaves.push(createLeaf(id, { ...body, by: 'another device' }, generation));
    return leaves;
  });
}

/**
 * Documents with one attachment each, and a third of them with two. Attachments average 14 kB, so
 * 400 documents have 530 attachments totaling 7.5 MB. Half of the attachments are text, which
 * CouchDB stores compressed.
 *
 * @param {number} docCount
 */
async function generateMixedAttachments(docCount) {
  const text = Buffer.from(await readSampleText());
  return range(docCount).map((docIndex) => {
    const attachmentCount = docIndex % 40 < 13 ? 2 : 1;
    const attachments = range(attachmentCount).map((attachmentIndex) => {
      // The multipliers are arbitrary primes that scatter the sizes and offsets.
      const size = 300 + ((docIndex * 7919 + attachmentIndex * 104_729) % 27_900);
      if ((docIndex + attachmentIndex) % 2 === 1) return { size, type: 'image/jpeg' };
      const offset = (docIndex * 8191) % (text.length - size);
      return { size, type: 'text/plain', data: text.subarray(offset, offset + size) };
    });
    return createDocWithAttachments(createId('file', docIndex), attachments);
  });
}

/**
 * @param {number} docCount
 * @param {string} idPrefix
 * @param {AttachmentSpec} attachment
 */
function generateUniformAttachments(docCount, idPrefix, attachment) {
  return range(docCount).map((index) =>
    createDocWithAttachments(createId(idPrefix, index), [attachment]),
  );
}

/**
 * @param {string} id
 * @param {AttachmentSpec[]} attachments
 */
function createDocWithAttachments(id, attachments) {
  const entries = attachments.map(({ size, type, data }, index) => {
    const [, extension] = type.split('/');
    const bytes = data ?? generateRandomBytes(size, `${id}/${index}`);
    return [`${index}.${extension}`, { content_type: type, data: bytes.toString('base64') }];
  });
  return createLeaf(id, { type: 'file', _attachments: Object.fromEntries(entries) });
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
  return `${prefix}-${String(index).padStart(6, '0')}`;
}

/** @param {string} text */
function md5(text) {
  return createHash('md5').update(text).digest('hex');
}

/** @param {number} length */
function range(length) {
  return Array.from({ length }, (_, index) => index);
}
