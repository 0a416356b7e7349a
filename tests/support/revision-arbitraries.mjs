// Generates revision trees for property tests. fast-check generates a list of edit steps, and
// `RevisionTreeBuilder` turns them into revisions. The same steps always produce the same
// revisions, so several databases can be given identical contents.

import * as fc from 'fast-check';
import { createHash } from 'node:crypto';

/** @typedef {{ name: string, type: string, data: string }} NewAttachment */

/**
 * One change to a document's revision tree. The kinds are:
 *
 * - `edit` adds a revision to a leaf.
 * - `delete` adds a tombstone to a leaf.
 * - `long` adds many generations to a leaf, of which only the last has a body.
 * - `branch` adds a revision to any earlier revision, which can create a conflict.
 * - `root` adds a revision without a parent.
 *
 * @typedef {object} EditStep
 * @property {string} id
 * @property {'edit' | 'delete' | 'long' | 'branch' | 'root'} kind
 * @property {number} pick Selects the parent among the candidates. For `long`, it also determines
 *   the number of generations.
 * @property {Record<string, unknown>} body
 * @property {NewAttachment[] | null} newAttachments `data` is base64.
 * @property {boolean} keepAttachments Whether the revision inherits its parent's attachments.
 */

/**
 * @typedef {object} GeneratedRevision
 * @property {string} rev
 * @property {string[]} history The revision and its ancestors, newest first.
 * @property {boolean} isLeaf
 * @property {Record<string, object>} attachments In the format of `_attachments`.
 */

/** The minimum number of generations that a `long` step adds. */
const MIN_LONG_GENERATIONS = 5;

/** Ordinary IDs, and IDs that need escaping or are special as object keys. */
export const DOC_IDS = [
  'plain',
  'a/b',
  'p+q %41',
  '_design/x',
  '0',
  '12',
  '🍏',
  'constructor',
  'toString',
  'hasOwnProperty',
  'ü ñ',
  'a?b=c&d#e',
  'UPPER',
  'quote"s',
  "it's",
  'back\\slash',
  `long-${'l'.repeat(400)}`,
  'comma,semi;',
  '%2F',
  '1-0',
  'null',
];

const fieldValueArbitrary = fc.oneof(
  // PouchDB drops the key `__proto__` when it clones a document, with or without the plugin.
  {
    weight: 4,
    arbitrary: fc
      .jsonValue({ maxDepth: 2 })
      .filter((json) => !JSON.stringify(json).includes('"__proto__":')),
  },
  fc.constantFrom(
    12345678901234567000,
    1e21,
    -0.1,
    '\ud800',
    '\u0000',
    '',
    [],
    {},
    { constructor: 1, length: 2 },
    [[['deep']]],
  ),
);

const attachmentArbitrary = fc.record({
  name: fc.constantFrom('a.txt', 'b+c.bin', 'dir/x', '100%.txt', 'ü.png'),
  type: fc.constantFrom('text/plain', 'application/octet-stream', 'image/png', 'application/json'),
  data: fc.oneof(
    fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes).toString('base64')),
    fc.constantFrom(
      '',
      Buffer.from('text '.repeat(300)).toString('base64'),
      Buffer.from('--boundary\r\n\r\n--').toString('base64'),
    ),
  ),
});

/** @type {fc.Arbitrary<EditStep>} */
const editStepArbitrary = fc.record({
  id: fc.constantFrom(...DOC_IDS),
  kind: fc.oneof(
    { weight: 6, arbitrary: fc.constant('edit') },
    { weight: 2, arbitrary: fc.constant('branch') },
    fc.constant('root'),
    { weight: 2, arbitrary: fc.constant('delete') },
    fc.constant('long'),
  ),
  pick: fc.nat(99),
  body: fc.dictionary(
    fc.constantFrom('text', 'n', 'a.b', 'zero', 'Ü', 'length'),
    fieldValueArbitrary,
    { maxKeys: 3 },
  ),
  newAttachments: fc.option(
    fc.uniqueArray(attachmentArbitrary, { maxLength: 2, selector: ({ name }) => name }),
    { freq: 2 },
  ),
  keepAttachments: fc.boolean(),
});

/**
 * Generates a list of edit steps.
 *
 * @param {{ minLength?: number, maxLength?: number }} [lengthRange]
 */
export function editStepsArbitrary(lengthRange = { minLength: 1, maxLength: 40 }) {
  return fc.array(editStepArbitrary, lengthRange);
}

/** Turns edit steps into revisions. Each call to `applySteps` extends the same revision trees. */
export class RevisionTreeBuilder {
  /** @type {Map<string, GeneratedRevision[]>} */
  #revisionsById;

  /** @param {RevisionTreeBuilder} [base] If given, start with a copy of its revision trees. */
  constructor(base) {
    this.#revisionsById = base ? structuredClone(base.#revisionsById) : new Map();
  }

  /**
   * @param {EditStep[]} steps
   * @returns {any[]} One document per step, for writing in order with `new_edits: false`.
   */
  applySteps(steps) {
    return steps.map((step) => this.#applyStep(step));
  }

  /** @param {EditStep} step */
  #applyStep({ id, kind, pick, body, newAttachments, keepAttachments }) {
    const revisions = this.#revisionsById.get(id) ?? [];
    this.#revisionsById.set(id, revisions);
    const candidates = kind === 'branch' ? revisions : revisions.filter(({ isLeaf }) => isLeaf);
    const parent = kind === 'root' ? undefined : candidates[pick % candidates.length];
    const isDeleted = kind === 'delete';

    let history = parent?.history ?? [];
    const generationCount = kind === 'long' ? MIN_LONG_GENERATIONS + pick : 1;
    for (let remaining = generationCount; remaining > 0; remaining -= 1) {
      const hashInput = [
        id,
        history,
        remaining,
        body,
        pick,
        isDeleted,
        newAttachments,
        keepAttachments,
      ];
      const hash = createHash('md5').update(JSON.stringify(hashInput)).digest('hex');
      history = [`${history.length + 1}-${hash}`, ...history];
    }
    const [rev] = history;
    const generation = history.length;

    /** @type {GeneratedRevision['attachments']} */
    const attachments = {};
    if (!isDeleted) {
      if (keepAttachments) Object.assign(attachments, parent?.attachments);
      for (const { name, type, data } of newAttachments ?? []) {
        attachments[name] = { content_type: type, data, revpos: generation };
      }
    }

    if (!revisions.some((revision) => revision.rev === rev)) {
      if (parent) parent.isLeaf = false;
      revisions.push({ rev, history, isLeaf: true, attachments });
    }
    const revIds = history.map((historyRev) => historyRev.replace(/^\d+-/, ''));
    return {
      _id: id,
      _rev: rev,
      ...body,
      ...(isDeleted && { _deleted: true }),
      _revisions: { start: generation, ids: revIds },
      ...(Object.keys(attachments).length > 0 && { _attachments: attachments }),
    };
  }
}
