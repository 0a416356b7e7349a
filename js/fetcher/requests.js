// The requests with which PouchDB itself fetches documents, with their responses validated.
import { badShape, tellsGone, toError } from '../errors.js';
import { documentPath, isSafeId } from '../protocol/paths.js';

const DOING = 'Fetching documents';

/**
 * @callback DocumentRequest
 * @param {import('../database/http-database.js').Remote} remote
 * @param {import('./wasm-fetcher.js').Entry[]} entries
 * @param {number} ms timeout
 * @returns {Promise<{ results: { id: string, docs: any[] }[] }>} as `bulkGet` does
 */

/** @type {DocumentRequest} */
export async function postBulkGet(remote, entries, ms) {
  const response = await remote.post(
    '_bulk_get?revs=true&latest=true',
    JSON.stringify({ docs: entries }),
    { doing: DOING, what: 'docs', ms },
  );
  return validate(remote, entries, response?.results);
}

/** Fetches a single entry without `_bulk_get`. @type {DocumentRequest} */
export async function getOpenRevs(remote, [{ id, rev }], ms) {
  const path = `${documentPath(id)}?revs=true&latest=true&open_revs=${encodeURIComponent(JSON.stringify([rev]))}`;
  const docs = await remote
    .request(path, { raw: { accept: 'application/json' }, ms }, { doing: DOING, what: 'docs' })
    .catch((error) => {
      if (!tellsGone(error)) throw error;
      return [{ missing: rev }];
    });
  // Unlike `_bulk_get`, this request has a row for a missing revision on every server.
  if (docs?.length === 0) throw toError(badShape('the response is empty'), DOING, remote.base);
  const response = validate(remote, [{ id, rev }], [{ id, docs }]);
  if (isSafeId(id) || docs.some((/** @type {any} */ row) => row.ok)) return response;
  const reason = 'not found under its path, which a proxy may have decoded';
  throw toError(
    { code: 'fast_sync_status', kind: 'documents', status: 404, reason },
    DOING,
    remote.base,
  );
}

/** Whether `doc` is the entry's revision or a descendant. @param {any} doc @param {import('./wasm-fetcher.js').Entry} entry */
export function descendsFrom({ _rev, _revisions }, { rev }) {
  return _rev === rev || Boolean(_revisions?.ids.includes(rev.slice(rev.indexOf('-') + 1)));
}

/** @param {import('../database/http-database.js').Remote} remote @param {import('./wasm-fetcher.js').Entry[]} entries @param {any} results */
function validate(remote, entries, results) {
  const invalid = (/** @type {string} */ reason) => toError(badShape(reason), DOING, remote.base);
  if (!Array.isArray(results) || !results.every((result) => Array.isArray(result?.docs)))
    throw invalid('the response has no valid `results`');
  for (const { id, docs } of results) {
    if (docs.some((/** @type {any} */ row) => row.ok && row.ok._id !== id))
      throw invalid(`the result for ${id} holds another document`);
    if (
      docs.some(
        (/** @type {any} */ row) => row.ok && !row.ok._revisions && !row.ok._rev?.startsWith('1-'),
      )
    )
      throw invalid(`${id} came without its history`);
  }
  // A revision that is omitted when requested alone counts as missing. The response to another request must not.
  if (entries.length === 1) {
    const [entry] = entries;
    const docs = results.flatMap((result) => result.docs).flatMap((row) => row.ok ?? []);
    const isRequested = (/** @type {any} */ doc) =>
      doc._id === entry.id && descendsFrom(doc, entry);
    if (docs.length > 0 && !docs.some(isRequested))
      throw invalid('the response holds other revisions than requested');
  }
  return { results };
}
