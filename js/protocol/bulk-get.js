// What a source answered to a request for documents, entry by entry. A shape that was not
// asked for is an error, never a guess.
import { attachmentsOf } from '../attachments/resolver.js';
import { tellsGone } from '../errors.js';

/**
 * @typedef {object} Question one request for documents
 * @property {number[]} numbers of its entries
 * @property {{ id: string, rev: string, atts_since?: string[] }[]} docs the same, as `_bulk_get` names them
 * @property {boolean} latest leaves below a revision may answer for it
 * @property {boolean} attachments with their bytes
 * @property {boolean} stream those in one answer with the documents
 * @property {number} came entries that were answered before the rest
 */

/**
 * @typedef {object} Outcome of one entry: documents, none where the source has it no more, or an error
 * @property {any[]} docs
 * @property {boolean} [isError]
 * @property {boolean} [isBroken] the document came, and an attachment of it did not
 */

/**
 * CouchDB answers in the order asked; others gather what belongs to one document, so an
 * answer out of place is looked for by id and revision.
 * @param {any} answer
 * @param {Question} question
 * @param {boolean} whole everything that is left; otherwise the next ones
 * @returns {Outcome[]}
 */
export function outcomes(answer, question, whole) {
  let results = answer?.results;
  if (!Array.isArray(results)) throw new TypeError('an answer without `results`');
  const rest = question.docs.slice(question.came);
  const entries = whole ? rest : rest.slice(0, results.length);
  // A stream does not tell which leaves answer for one revision; that one was
  // asked for alone, so they all do, once it has ended.
  if (question.stream && question.latest) {
    if (!whole) return [];
    if (results.length > 1)
      results = [
        { id: results[0].id, docs: results.flatMap((/** @type {any} */ result) => result.docs) },
      ];
  }
  if (results.length !== entries.length) {
    throw new TypeError(`${results.length} results for ${entries.length} requested revisions`);
  }
  const left = [...results];
  return entries.map((entry, at) => {
    // An error in a stream names its revision only.
    const fits = (/** @type {any} */ result) =>
      result &&
      (result.id ?? entry.id) === entry.id &&
      belongs(result.docs, entry, question.latest);
    const from = fits(left[at]) ? at : left.findIndex(fits);
    if (from < 0) throw new TypeError(`no result for ${entry.id} at ${entry.rev}`);
    const { docs } = left[from];
    left[from] = undefined;
    return outcome(docs, entry);
  });
}

/**
 * What a result names is the revision asked for, or (with `latest`) leaves below it.
 * @param {any} docs
 * @param {{ rev: string }} entry
 * @param {boolean} latest
 */
function belongs(docs, { rev }, latest) {
  return (
    Array.isArray(docs) &&
    docs.every((doc) => {
      const named = doc?.ok?._rev ?? doc?.missing ?? doc?.error?.rev;
      return named === undefined || latest || named === rev;
    })
  );
}

/**
 * CouchDB says `{ error: { id, rev, error, reason } }`; PouchDB `{ missing }`,
 * `{ error }` with its own, or `{}`. What became `{ broken }` here lacks attachments.
 * @param {any[]} items
 * @param {{ id: string, rev: string }} entry
 * @returns {Outcome}
 */
function outcome(items, entry) {
  const docs = [];
  for (const { ok, error, broken } of items) {
    if (broken) return { docs: [], isBroken: true };
    if (ok !== undefined) {
      if (ok?._id !== entry.id) throw new TypeError(`a different document than ${entry.id}`);
      if (!ok._revisions)
        throw new TypeError(`${entry.id} at ${entry.rev} came without its history`);
      docs.push(ok);
    } else if (error && !tellsGone(error)) {
      return { docs: [], isError: true };
    }
  }
  return { docs };
}

/**
 * The bytes of the attachments that an answer left out, as far as it tells; below 0 where
 * the documents have none.
 * @param {any[]} docs
 */
export function leftOut(docs) {
  const attachments = docs.flatMap(attachmentsOf);
  const length = (/** @type {any} */ [, { data, length: own }]) =>
    data === undefined ? (own ?? 0) : 0;
  return attachments.length === 0
    ? -1
    : attachments.reduce((sum, attachment) => sum + length(attachment), 0);
}
