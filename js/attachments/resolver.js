// Attachments of documents that are fetched. Most come with their documents in a stream
// (src/wasm/attachments.rs). What the answer left out is here looked for on the target,
// or asked for alone, always with the revision.
import { reasonOf, toError } from '../errors.js';
import { allowManyListeners } from '../platform/environment.js';
import { each } from '../http/body.js';
import { fromBase64 } from './buffer.js';
import { AttachmentDownload } from './download.js';
import { isTransient } from './scheduler.js';

/** Documents of an answer that are completed at once. Their requests wait in the lanes. */
const AT_ONCE = 20;

/**
 * @typedef {object} Search what attachments are looked for with
 * @property {import('../database/http-database.js').Remote} source
 * @property {import('../database/database.js').Database} target
 * @property {boolean} targetEmpty it holds none
 * @property {import('./scheduler.js').Lanes} lanes those that are asked for alone
 * @property {boolean} [whole] the target's bytes are wanted too, not stubs
 */

/**
 * Names a leaf of each document that the target holds: the source then leaves out
 * the attachments that came in before.
 * @param {Search} search
 * @param {{ id: string, atts_since?: string[] }[]} entries of `_bulk_get`
 */
export async function nameAncestors({ target, targetEmpty }, entries) {
  if (target.isRemote || targetEmpty) return;
  try {
    const { rows } = await target.handle.allDocs({ keys: entries.map(({ id }) => id) });
    for (const [at, { value }] of rows.entries()) {
      if (value && !value.deleted) entries[at].atts_since = [value.rev];
    }
  } catch {
    // Then nothing is left out. What is wrong with the target, the write tells.
  }
}

/**
 * Gives an entry that `follows` its bytes. What is wrong with them is the
 * document's failure, not that of the stream: {@link complete} tells it.
 * @param {any} entry of `_attachments`
 * @param {import('./buffer.js').Bytes} bytes
 * @param {string} encoding
 */
export async function fill(entry, bytes, encoding) {
  try {
    entry.data = await bytes.stored(entry, encoding);
    tidy(entry);
  } catch {
    entry.wrong = true;
  }
}

/**
 * Gives the documents of an answer what it left out. The row of a document that
 * cannot be completed is marked as `broken`.
 * @param {Search} search
 * @param {any} answer of `_bulk_get`
 * @param {{ id: string, atts_since?: string[] }[]} entries
 * @param {AbortSignal} signal
 * @param {() => void} tick
 */
export async function complete(search, answer, entries, signal, tick) {
  const items = (answer?.results ?? []).flatMap((/** @type {any} */ result) => result?.docs ?? []);
  const work = items.filter((/** @type {any} */ item) => attachmentsOf(item?.ok).length > 0);
  if (work.length === 0) return;
  const downloads = new AbortController();
  allowManyListeners(downloads.signal);
  if (signal.aborted) downloads.abort();
  signal.addEventListener('abort', () => downloads.abort());
  const leaves = new Map(entries.map((entry) => [entry.id, entry.atts_since?.[0]]));
  const all = each(work, AT_ONCE, async (item) => {
    if (attachmentsOf(item.ok).some(([, entry]) => entry.wrong)) {
      item.broken = true;
      return;
    }
    try {
      await whole(search, item.ok, leaves.get(item.ok._id), downloads.signal);
    } catch (/** @type {any} */ error) {
      // Its retries are used up. The fallback finds out whether the other documents are affected.
      if (isTransient(error)) downloads.abort();
      item.broken = true;
    }
  });
  await search.lanes.watch(all, tick);
}

/**
 * Its attachments, as far as there is anything to do: PouchDB keeps none of a
 * deleted document.
 * @param {any} doc
 * @returns {[string, any][]}
 */
export function attachmentsOf(doc) {
  return doc?._attachments && !doc._deleted ? Object.entries(doc._attachments) : [];
}

/**
 * @param {Search} search
 * @param {any} doc
 * @param {string | undefined} leaf of the target that the source was told
 * @param {AbortSignal} signal
 */
async function whole(search, doc, leaf, signal) {
  const attachments = attachmentsOf(doc);
  for (const [, entry] of attachments) {
    if (typeof entry.data === 'string') entry.data = fromBase64(entry.data, entry.content_type);
  }
  const stubs = attachments.filter(([, { data }]) => data === undefined);
  if (stubs.length === 0) return;
  const held = await heldBy(search, doc._id, leaf);
  const download = new AttachmentDownload(search.source, search.lanes, doc, signal);
  await Promise.all(
    stubs.map(async ([name, entry]) => {
      const own = Object.hasOwn(held.attachments, name) ? held.attachments[name] : undefined;
      // Only the digest proves equal bytes: PouchDB keeps the old `revpos` of a renamed attachment.
      if (!own || own.digest !== entry.digest) return fetchOne(download, name, entry);
      if (search.whole) {
        entry.data = await search.target.handle.getAttachment(doc._id, name, { rev: held.rev });
        return tidy(entry);
      }
      tidy(entry);
      // Stock hands over the bytes, to which PouchDB gives the document's generation.
      return Object.assign(entry, {
        stub: true,
        digest: own.digest,
        length: own.length,
        revpos: generation(doc._rev),
      });
    }),
  );
}

/**
 * @param {Search} search
 * @param {string} id
 * @param {string | undefined} leaf
 */
function heldBy({ target, targetEmpty }, id, leaf) {
  const none = { rev: '', attachments: {} };
  if (target.isRemote || targetEmpty) return none;
  const held = (/** @type {any} */ doc) => ({ rev: doc._rev, attachments: doc._attachments ?? {} });
  return target.handle.get(id, leaf ? { rev: leaf } : {}).then(held, () => none);
}

/** Its history, the newest first: itself. @param {any} doc @returns {string[]} */
export function ancestorsOf({ _rev, _revisions }) {
  const { start, ids } = _revisions ?? { start: generation(_rev), ids: [] };
  return ids.map((/** @type {string} */ id, /** @type {number} */ at) => `${start - at}-${id}`);
}

/** @param {string} rev */
const generation = (rev) => parseInt(rev, 10);

/** @param {AttachmentDownload} download @param {string} name @param {any} entry */
async function fetchOne(download, name, entry) {
  entry.data = await download.get(name);
  tidy(entry);
}

/**
 * The target turned out not to have any more what was left to it: it is fetched.
 * @param {Search} search
 * @param {any[]} docs
 * @returns {Promise<boolean>} whether there was any
 */
export async function fetchLeftOut(search, docs) {
  const left = docs.filter((doc) => attachmentsOf(doc).some(isStub));
  try {
    await each(left, AT_ONCE, (doc) => {
      const download = new AttachmentDownload(search.source, search.lanes, doc);
      return Promise.all(
        attachmentsOf(doc)
          .filter(isStub)
          .map(([name, entry]) => fetchOne(download, name, entry)),
      );
    });
  } catch (/** @type {any} */ error) {
    const failure = {
      code: 'fast_sync_attachment',
      kind: 'attachment',
      status: error?.status ?? 0,
      reason: reasonOf(error),
    };
    throw toError(failure, 'Fetching attachments', search.source.base);
  }
  return left.length > 0;
}

/** @param {[string, any]} attachment */
const isStub = ([, { stub, data }]) => stub && data === undefined;

/** What PouchDB has no use for. @param {any} entry */
function tidy(entry) {
  for (const name of ['follows', 'stub', 'length', 'encoding', 'encoded_length'])
    delete entry[name];
}
