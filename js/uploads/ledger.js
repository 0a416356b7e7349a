// What a local database knows about the contents of one remote database, stored in `_local` documents.
//
// - A watermark is a local sequence. Every leaf at or before it is on the server, or listed as missing.
// - Missing revisions are those that the server denied, or that a comparison did not find there. They
//   outrank all other evidence.
// - Hashes identify revisions after the watermark that the server has, mostly pulled ones. They are
//   deleted once the watermark has passed them.
//
// Watermarks and missing revisions share one document, so they change atomically. If new evidence cannot
// be stored, documents stay pending. If a denial or a restore cannot be stored, the ledger is deleted.
import { changesOptions } from '../protocol/changes.js';
import { readNote, removeNote, updateNote } from '../database/local-docs.js';
import { hash } from '../util/hash.js';
import { readRevisionTree, revisionKey } from '../protocol/revisions.js';

/** Hashes move to a document of their own at this count, because the main document is rewritten often. */
const CHUNK_HASHES = 1_000;
/**
 * So many hashes outlive the watermark. A conflict that is pulled during an upload moves the uploaded leaf
 * past the watermark again, where it would count as pending until the next push.
 */
const RETAINED_HASHES = 200;
/** About 70 MB. Only a database that never pushes gets there; its oldest chunk is then dropped. */
const MAX_CHUNKS = 4_096;
/** Beyond this count the watermark stops advancing, which keeps further missing revisions pending. */
const MAX_MISSING = 10_000;
const MAX_FILTERED_WATERMARKS = 20;

export const UNFILTERED = 'all';
const BY_ID = 'ids';

/**
 * @typedef {import('../protocol/revisions.js').Revision} Revision
 *
 * @typedef {object} State
 * @property {Record<string, number>} watermarks by scope, least recently advanced first
 * @property {(Revision & { scopes: string[] })[]} missing
 * @property {number[]} hashes that are not in a chunk yet
 * @property {number} hashesSeq the watermark at which `hashes` can be deleted
 * @property {number} firstChunk the number of the oldest chunk
 * @property {number[]} chunkSeqs for each chunk, the watermark at which it can be deleted
 * @property {number} epoch a random number that changes whenever evidence is discarded; 0 while nothing is stored
 *
 * @typedef {object} Findings
 * @property {string} [scope]
 * @property {Revision[]} [present] the server has these
 * @property {number} [presentSeq] the highest local sequence of `present`; without it, no hashes are stored
 * @property {Revision[]} [missing]
 * @property {{ from: number, to: number }} [range] every leaf of the scope after `from`, up to `to`, is accounted for
 */

/**
 * Identifies the set of documents that a replication covers. Each scope has its own watermark.
 * @param {any} options of a replication
 */
export function scopeOf(options) {
  const { style, doc_ids, selector, view, query_params } = changesOptions(options);
  const filter = options.filter && [String(options.filter), query_params];
  if (style === 'all_docs' && !doc_ids && !selector && !view && !filter) return UNFILTERED;
  return `${doc_ids ? BY_ID : 'filter'}-${hash(JSON.stringify([style, doc_ids, selector, view, filter]))}`;
}

/** @type {WeakMap<any, Set<() => void>>} */
const listenersByDb = new WeakMap();

/**
 * Calls `listener` whenever a ledger is changed through this PouchDB instance.
 * @param {any} db @param {() => void} listener
 * @returns {() => void} removes the listener
 */
export function onLedgerChange(db, listener) {
  const listeners = listenersByDb.get(db) ?? new Set();
  listenersByDb.set(db, listeners.add(listener));
  return () => listeners.delete(listener);
}

/** Keys of ledgers that are out of date and not deleted yet. They are read as empty. @type {Set<string>} */
const invalidLedgers = new Set();

export class Ledger {
  #db;
  #docId;
  /** The same for all PouchDB instances of one local database. */
  #key;
  /** Serialises the updates of both directions of a `sync`. @type {Promise<unknown>} */
  #lastUpdate = Promise.resolve();

  /**
   * @param {any} db a local PouchDB
   * @param {string} identity the URL of the remote database, from `remoteIdentity`
   * @param {string} serverId what its `id()` returns
   */
  constructor(db, identity, serverId) {
    this.#db = db;
    this.#docId = `_local/fast-sync-uploads/${encodeURIComponent(identity)}/${encodeURIComponent(serverId)}`;
    this.#key = `${this.#docId} ${db.adapter} ${db.name}`;
  }

  /** @returns {Promise<State>} */
  async read() {
    if (invalidLedgers.has(this.#key)) return stateOf({});
    return stateOf(await readNote(this.#db, this.#docId));
  }

  /** @param {number} number @returns {Promise<number[] | undefined>} undefined if the chunk was deleted */
  async readChunk(number) {
    const chunk = await readNote(this.#db, this.#chunkId(number));
    return chunk.number === number ? chunk.hashes : undefined;
  }

  /**
   * Stores what a replication or a comparison has found. The watermark advances only if `range` adjoins it.
   * @param {Findings} findings
   */
  record({ scope = UNFILTERED, present = [], presentSeq, missing = [], range }) {
    return this.#update(
      async (state) => {
        const previousWatermark = watermarkOf(state, scope);
        const hasArrivals = removeMissing(state, present);
        const ids = new Set([...present, ...missing].map(({ id }) => id));
        await this.#removeNonLeaves(
          state,
          state.missing.filter(({ id }) => ids.has(id)),
        );
        if (!addMissing(state, missing, scope, range?.from ?? 0)) {
          discardEvidence(state, { [scope]: Math.min(previousWatermark, range?.from ?? 0) });
        } else if (range && range.from <= watermarkOf(state, scope)) {
          advance(state, scope, range.to);
        }
        const isNew = presentSeq !== undefined && (presentSeq > previousWatermark || hasArrivals);
        if (isNew) await this.#addHashes(state, present, presentSeq);
      },
      { revokesEvidence: missing.length > 0 },
    );
  }

  /**
   * Advances a watermark over rows that earlier records cover, unless those were discarded meanwhile.
   * @param {string} scope @param {number} seq @param {number} epoch as it was when the records were read
   */
  compact(scope, seq, epoch) {
    return this.#update((state) => {
      if (state.epoch === epoch) advance(state, scope, seq);
    });
  }

  /** Deletes the records of missing revisions that are no longer leaves. */
  removeObsolete() {
    return this.#update((state) => this.#removeNonLeaves(state, state.missing));
  }

  /** @param {State} state @param {Revision[]} records */
  async #removeNonLeaves(state, records) {
    const trees = await Promise.all(records.map(({ id }) => readRevisionTree(this.#db, id)));
    removeMissing(
      state,
      records.filter(({ rev }, index) => !trees[index].get(rev)?.isLeaf),
    );
  }

  /**
   * Discards all evidence, because the server has lost documents. Its checkpoint does not tell which: a
   * repair or another push may have uploaded earlier changes after the backup was taken.
   */
  rewind() {
    return this.#update((state) => discardEvidence(state, {}), { revokesEvidence: true });
  }

  /**
   * Never rejects, because a full disk must not stop a push.
   * @param {(state: State) => unknown} change
   * @param {{ revokesEvidence?: boolean }} [options] whether the stored state may be wrong without this change
   */
  async #update(change, { revokesEvidence = false } = {}) {
    this.#lastUpdate = this.#lastUpdate
      .then(async () => {
        if (invalidLedgers.has(this.#key)) await this.#delete();
        try {
          await this.#apply(change);
        } catch {
          if (revokesEvidence) await this.#invalidate();
        }
      })
      .catch(() => {});
    await this.#lastUpdate;
  }

  /** A full disk usually still allows a deletion. If not, the next update tries again. */
  async #invalidate() {
    invalidLedgers.add(this.#key);
    this.#emitChange();
    await this.#delete();
  }

  async #delete() {
    const { firstChunk, chunkSeqs } = stateOf(await readNote(this.#db, this.#docId));
    await removeNote(this.#db, this.#docId);
    invalidLedgers.delete(this.#key);
    await this.#deleteChunks(firstChunk, firstChunk + chunkSeqs.length);
  }

  /** @param {number} from @param {number} to exclusive */
  async #deleteChunks(from, to) {
    for (let number = from; number < to; number++)
      await removeNote(this.#db, this.#chunkId(number));
  }

  #emitChange() {
    for (const listener of listenersByDb.get(this.#db) ?? []) listener();
  }

  /** @param {(state: State) => unknown} change */
  async #apply(change) {
    let hasChanged = false;
    let dropped = { from: 0, to: 0 };
    await updateNote(this.#db, this.#docId, async (doc) => {
      const before = stateOf(doc);
      const state = { ...before };
      await change(state);
      dropped = { from: before.firstChunk, to: state.firstChunk };
      hasChanged = JSON.stringify(state) !== JSON.stringify(before);
      state.epoch ||= newEpoch();
      return hasChanged ? state : undefined;
    });
    if (!hasChanged) return;
    this.#emitChange();
    await this.#deleteChunks(dropped.from, dropped.to);
  }

  /** @param {State} state @param {Revision[]} revisions @param {number} seq */
  async #addHashes(state, revisions, seq) {
    if (revisions.length === 0) return;
    state.hashes = [...state.hashes, ...revisions.map(hashRevision)];
    state.hashesSeq = Math.max(state.hashesSeq, seq);
    trimHashes(state);
    const { hashes } = state;
    if (hashes.length < CHUNK_HASHES) return;
    const number = state.firstChunk + state.chunkSeqs.length;
    await updateNote(this.#db, this.#chunkId(number), () => ({ number, hashes }));
    state.chunkSeqs = [...state.chunkSeqs, state.hashesSeq];
    state.hashes = [];
    if (state.chunkSeqs.length === MAX_CHUNKS) dropChunks(state, 1);
  }

  /** Ids are reused, so chunks that a crash left behind cannot accumulate. @param {number} number */
  #chunkId(number) {
    return `${this.#docId}/${number % MAX_CHUNKS}`;
  }
}

/** @param {Revision} revision */
export function hashRevision({ id, rev }) {
  return hash(`${rev} ${id}`);
}

/** @param {State} state @param {string} scope */
export function watermarkOf(state, scope) {
  return state.watermarks[scope] ?? 0;
}

/** Fills in the defaults. Updates replace fields, and never change their values in place. @param {Partial<State>} doc @returns {State} */
export function stateOf({
  watermarks = {},
  missing = [],
  hashes = [],
  hashesSeq = 0,
  firstChunk = 0,
  chunkSeqs = [],
  epoch = 0,
}) {
  return { watermarks, missing, hashes, hashesSeq, firstChunk, chunkSeqs, epoch };
}

/** @param {State} state @param {Revision[]} revisions @returns {boolean} whether any was listed */
function removeMissing(state, revisions) {
  const { missing } = state;
  if (missing.length === 0) return false;
  const keys = new Set(revisions.map(revisionKey));
  state.missing = missing.filter((record) => !keys.has(revisionKey(record)));
  return state.missing.length < missing.length;
}

/**
 * @param {State} state @param {Revision[]} revisions @param {string} scope
 * @param {number} afterSeq their changes come after this sequence
 * @returns {boolean} false if they do not fit
 */
function addMissing(state, revisions, scope, afterSeq) {
  if (revisions.length === 0) return true;
  const records = new Map(state.missing.map((record) => [revisionKey(record), record]));
  for (const revision of revisions) {
    const key = revisionKey(revision);
    const others =
      records.get(key)?.scopes.filter((other) => other !== scope && other in state.watermarks) ??
      [];
    records.set(key, { ...revision, scopes: [...others, scope] });
  }
  if (records.size > MAX_MISSING) return false;
  if (records.size > state.missing.length) reopenOtherFilters(state, scope, afterSeq);
  state.missing = [...records.values()];
  return true;
}

/**
 * Other filters may match a newly missing revision too. They have to read its change again to tell.
 * @param {State} state @param {string} scope @param {number} seq
 */
function reopenOtherFilters(state, scope, seq) {
  for (const [other, watermark] of Object.entries(state.watermarks)) {
    if (other === scope || other === UNFILTERED || watermark <= seq) continue;
    state.watermarks = { ...state.watermarks, [other]: seq };
    state.epoch = newEpoch();
  }
}

/** @param {State} state @param {string} scope @param {number} seq */
function advance(state, scope, seq) {
  if (seq <= watermarkOf(state, scope)) return;
  const others = Object.entries(state.watermarks).filter(([other]) => other !== scope);
  const kept = others.filter(
    ([other], index) => other === UNFILTERED || others.length - index < MAX_FILTERED_WATERMARKS,
  );
  state.watermarks = { ...Object.fromEntries(kept), [scope]: seq };

  trimHashes(state);
  // An occasional push of a few ids must not delete what the regular sync still needs.
  if (!scope.startsWith(BY_ID))
    dropChunks(state, state.chunkSeqs.filter((chunkSeq) => chunkSeq <= seq).length);
}

/** @param {State} state @param {State['watermarks']} watermarks those that remain valid */
function discardEvidence(state, watermarks) {
  state.watermarks = watermarks;
  state.hashes = [];
  dropChunks(state, state.chunkSeqs.length);
  state.epoch = newEpoch();
}

/** @param {State} state @param {number} count */
function dropChunks(state, count) {
  state.firstChunk += count;
  state.chunkSeqs = state.chunkSeqs.slice(count);
}

/** @param {State} state */
function trimHashes(state) {
  if (state.hashesSeq <= watermarkOf(state, UNFILTERED))
    state.hashes = state.hashes.slice(-RETAINED_HASHES);
}

/** Not a counter, which would repeat its values after the ledger was deleted. */
function newEpoch() {
  return Math.ceil(Math.random() * Number.MAX_SAFE_INTEGER);
}
