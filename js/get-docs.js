// `getDocs` and `bulkGet` for those who call them themselves, without a replication.
import { entriesOf } from './protocol/changes.js';
import { open } from './database/database.js';
import { each } from './http/body.js';
import { Stats } from './stats.js';
import { Documents } from './fetcher/document-fetcher.js';
import { readsOf } from './fetcher/pouch-fetcher.js';

/** Entries of one request of `bulkGet`: some 0.3 s of a server's time. */
const SLICE = 250;
/** Its requests at once: a browser keeps six connections to an origin. */
const AT_ONCE = 4;

/**
 * In slices by the handle's own method, so that every option means what it means there. The
 * engine's documents are for a target: with attachments, and without the order of leaves.
 * @param {any} db
 * @param {any} options of `db.bulkGet`
 */
export async function bulkGet(db, options) {
  const slices = db._remote ? slicesOf(options.docs) : [];
  if (slices.length < 2) return db.bulkGet(options);
  const answers = await each(slices, AT_ONCE, (docs) => db.bulkGet({ ...options, docs }));
  return { results: answers.flatMap(({ results }) => results) };
}

/**
 * Entries of one document stay together: where PouchDB has to ask for each document
 * alone, it gathers their results. Where they stand apart, nothing is divided.
 * @param {any[]} docs
 * @returns {any[][]}
 */
function slicesOf(docs) {
  const slices = [[docs[0]]];
  const seen = new Set();
  for (const [at, doc] of docs.entries()) {
    if (at === 0) continue;
    const slice = slices[slices.length - 1];
    const { id } = slice[slice.length - 1];
    if (doc.id !== id) seen.add(id);
    if (seen.has(doc.id)) return [];
    if (doc.id !== id && slice.length >= SLICE) slices.push([doc]);
    else slice.push(doc);
  }
  return slices;
}

/**
 * @param {any} src
 * @param {any} target
 * @param {Record<string, { missing: string[] }>} diffs
 * @param {{ cancelled?: boolean }} state
 */
export async function getDocs(src, target, diffs, state) {
  const stats = new Stats();
  const count = (/** @type {string} */ what, /** @type {number} */ bytes) =>
    stats.count(what, bytes);
  const [source, own] = await Promise.all(
    [src, target].map((handle) => open(handle, handle.constructor, count)),
  );
  const place = { source, target: own, options: {}, chosen: {}, stats, progress() {} };
  const all = () => allOf(place, entriesOf(diffs), state);
  try {
    // Without its engine, it goes on by other means.
    return await all().catch((error) => (error?.name === 'Trap' ? all() : Promise.reject(error)));
  } finally {
    for (const database of [source, own]) database.close();
  }
}

/**
 * @param {import('./pipeline/pipeline.js').Place} place
 * @param {import('./fetcher/wasm-fetcher.js').Entry[]} entries
 * @param {{ cancelled?: boolean }} state
 */
async function allOf(place, entries, state) {
  const documents = new Documents(place, readsOf(place.source), { whole: true });
  const found = { docs: /** @type {any[]} */ ([]), ok: true };
  try {
    const asked = await documents.want(entries);
    while (asked.left > 0) {
      const { docs, gone, failed } = await documents.take(asked, true);
      if (state.cancelled) throw new Error('cancelled');
      for (const doc of docs) found.docs.push(doc);
      found.ok &&= gone.length + failed.length === 0;
      // Nothing could be had.
      if (failed.length > 0 && found.docs.length === 0) throw failed[0].error;
    }
    return found;
  } finally {
    documents.stop();
  }
}
