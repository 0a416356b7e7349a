// Documents that the engine fetched, through the handlers that are wrapped around `bulkGet`. As
// with PouchDB, these see attachments as stubs, and the bytes come after.
import { getAttachment } from '../attachments/fetch-individually.js';
import { attachmentsOf } from '../attachments/resolver.js';
import { bulkGet } from '../pouchdb/wrappers.js';

/**
 * @param {import('../database/database.js').Database} source
 * @param {import('./wasm-fetcher.js').Fetched} fetched
 * @returns {Promise<import('./wasm-fetcher.js').Fetched>}
 */
export async function throughHandlers({ handle }, fetched) {
  /** Of each revision, its bytes by name. @type {Map<string, Map<string, any>>} */
  const taken = new Map(fetched.docs.map((doc) => [nameOf(doc), takeBytes(doc)]));
  const entries = fetched.docs.map(({ _id: id, _rev: rev }) => ({ id, rev }));
  const answer = { results: fetched.docs.map((ok) => ({ id: ok._id, docs: [{ ok }] })) };
  const results = await bulkGet(
    handle,
    { docs: entries, revs: true, latest: true },
    async () => answer,
  );
  const docs = results.flatMap((result) =>
    result.docs.flatMap((/** @type {any} */ { ok }) => ok ?? []),
  );
  await Promise.all(
    docs.flatMap((doc) =>
      attachmentsOf(doc).map(async ([name, entry]) => {
        entry.data = taken.get(nameOf(doc))?.get(name) ?? (await getAttachment(handle, doc, name));
        delete entry.stub;
        delete entry.length;
      }),
    ),
  );
  return { ...fetched, docs };
}

/** @param {any} doc */
const nameOf = ({ _id, _rev }) => `${_id} ${_rev}`;

/**
 * Leaves stubs.
 * @param {any} doc
 * @returns {Map<string, any>} by the attachments' names
 */
function takeBytes(doc) {
  const taken = new Map();
  for (const [name, entry] of attachmentsOf(doc)) {
    const { data } = entry;
    if (data === undefined) continue;
    taken.set(name, data);
    delete entry.data;
    Object.assign(entry, { stub: true, length: data.size ?? data.length });
  }
  return taken;
}
