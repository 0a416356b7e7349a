// Records which local revisions one remote database is known to have, in `_local` documents. This
// is the basis of `pendingUploads`. A checkpoint is not enough, because it also passes denied
// documents.
//
// - A watermark is a local sequence. Every leaf up to it is on the server, or is listed as missing.
// - Missing revisions are those that the server has denied, or that a comparison did not find
//   there. They take precedence over all other evidence.
// - Hashes identify revisions after the watermark that the server has, mostly pulled ones. They are
//   deleted once the watermark has passed them. Older hashes are moved to separate chunk documents.
//
// Watermarks and missing revisions share one document, so they change atomically. If new evidence
// cannot be stored, documents stay pending. If a denial or a restore cannot be stored, the ledger
// is deleted.
import pLimit from 'p-limit';
import { readLocalDoc, removeLocalDoc, upsertLocalDoc } from '../database/local-docs.js';
import type { PouchDatabase } from '../database/pouch-database.js';
import type { PouchInstance } from '../pouchdb/internals.js';
import type { RevisionRef } from '../protocol/types.js';
import { isArrayOf, isNumber } from '../util/guards.js';
import {
  addMissing,
  advanceWatermark,
  createEmptyState,
  createEpoch,
  discardEvidence,
  dropOldestChunks,
  hashRevision,
  nextChunkNumber,
  parseLedgerState,
  removeMissing,
  trimHashes,
  watermarkOf,
  type LedgerState,
} from './ledger-state.js';
import { UNFILTERED_SCOPE } from './scope.js';

/** Hashes move to a chunk at this count, because the main document is rewritten often. */
const HASHES_PER_CHUNK = 1_000;

/** About 70 MB. Only a database that never pushes reaches it, and then drops its oldest chunk. */
const MAX_CHUNKS = 4_096;

/** What a replication or a comparison has found out about the server. */
export interface Findings {
  scope?: string;
  /** Revisions that the server has. */
  present?: RevisionRef[];
  /** The highest local sequence of `present`. Without it, no hashes are stored. */
  presentSeq?: number;
  missing?: RevisionRef[];
  /** Every leaf of the scope after `from` and up to `to` is accounted for. */
  range?: { from: number; to: number };
}

type StateChange = (state: LedgerState) => void | Promise<void>;

const listenersByInstance = new WeakMap<PouchInstance, Set<() => void>>();

/**
 * The keys of ledgers that are out of date but could not be deleted yet. They are read as empty.
 */
const invalidLedgerKeys = new Set<string>();

/**
 * Calls `listener` whenever a ledger is changed through this PouchDB instance.
 *
 * @returns A function that removes the listener.
 */
export function onLedgerChange(db: PouchInstance, listener: () => void): () => void {
  const listeners = listenersByInstance.get(db) ?? new Set();
  listenersByInstance.set(db, listeners);
  listeners.add(listener);
  return () => listeners.delete(listener);
}

/** Updates never reject, because a full disk must not stop a push. */
export class Ledger {
  readonly #local: PouchDatabase;
  readonly #docId: string;
  /** The same for all PouchDB instances of one local database. */
  readonly #key: string;
  /** Runs the updates of both directions of a `sync` one after the other. */
  readonly #enqueueUpdate = pLimit(1);

  /**
   * @param remoteUrl - The canonical URL of the remote database.
   * @param remoteId - What its `id()` returns. It changes if the server is replaced.
   */
  constructor(local: PouchDatabase, remoteUrl: string, remoteId: string) {
    this.#local = local;
    this.#docId = `_local/fast-sync-uploads/${encodeURIComponent(remoteUrl)}/${encodeURIComponent(remoteId)}`;
    this.#key = `${this.#docId} ${local.pouch.adapter} ${local.pouch.name}`;
  }

  async read(): Promise<LedgerState> {
    if (invalidLedgerKeys.has(this.#key)) return createEmptyState();
    return parseLedgerState(await readLocalDoc(this.#local, this.#docId));
  }

  /** Returns the hashes of a chunk, or `undefined` if it was deleted. */
  async readChunk(chunkNumber: number): Promise<number[] | undefined> {
    const { number, hashes } = await readLocalDoc(this.#local, this.#chunkId(chunkNumber));
    return number === chunkNumber && isArrayOf(hashes, isNumber) ? hashes : undefined;
  }

  /** Stores findings. The watermark only advances if `range` starts at or before it. */
  record(findings: Findings): Promise<void> {
    const { scope = UNFILTERED_SCOPE, present = [], presentSeq, missing = [], range } = findings;
    const rangeStart = range?.from ?? 0;
    const change: StateChange = async (state) => {
      const previousWatermark = watermarkOf(state, scope);
      const wasListedAsMissing = removeMissing(state, present);
      const ids = new Set([...present, ...missing].map(({ id }) => id));
      await this.#removeNonLeaves(
        state,
        state.missing.filter(({ id }) => ids.has(id)),
      );

      const hasRoom = addMissing(state, missing, scope, rangeStart);
      if (!hasRoom) {
        discardEvidence(state, { [scope]: Math.min(previousWatermark, rangeStart) });
      } else if (range && range.from <= watermarkOf(state, scope)) {
        advanceWatermark(state, scope, range.to);
      }

      if (presentSeq !== undefined && (presentSeq > previousWatermark || wasListedAsMissing)) {
        await this.#addHashes(state, present, presentSeq);
      }
    };
    return this.#update(change, { revokesEvidence: missing.length > 0 });
  }

  /**
   * Advances a watermark over changes that are covered by earlier records.
   *
   * @param epoch - The epoch when those records were read. If they were discarded since, nothing
   *   changes.
   */
  compact(scope: string, seq: number, epoch: number): Promise<void> {
    return this.#update((state) => {
      if (state.epoch === epoch) advanceWatermark(state, scope, seq);
    });
  }

  /** Deletes the records of missing revisions that are no longer leaves. */
  removeObsolete(): Promise<void> {
    return this.#update((state) => this.#removeNonLeaves(state, state.missing));
  }

  /**
   * Discards all evidence, because the server has lost documents. Its checkpoint does not show
   * which ones: a repair or another push may have uploaded earlier changes after the backup was
   * taken.
   */
  discardEvidence(): Promise<void> {
    return this.#update((state) => discardEvidence(state), { revokesEvidence: true });
  }

  /** @param revokesEvidence - The stored state would be wrong without this change. */
  async #update(change: StateChange, { revokesEvidence = false } = {}): Promise<void> {
    const { log } = this.#local;
    const update = async () => {
      if (invalidLedgerKeys.has(this.#key)) await this.#delete();
      try {
        await this.#apply(change);
      } catch (error) {
        log.warn('Recording uploads failed; documents may be reported as pending', error);
        if (revokesEvidence) await this.#invalidate();
      }
    };
    await this.#enqueueUpdate(update).catch(log.ignoreFailureOf('Deleting the upload records'));
  }

  async #apply(change: StateChange): Promise<void> {
    let hasChanged = false;
    let droppedChunks = { from: 0, to: 0 };
    await upsertLocalDoc(this.#local, this.#docId, async (doc) => {
      const before = parseLedgerState(doc);
      const state = { ...before };
      await change(state);
      droppedChunks = { from: before.firstChunk, to: state.firstChunk };
      hasChanged = JSON.stringify(state) !== JSON.stringify(before);
      state.epoch ||= createEpoch();
      return hasChanged ? state : undefined;
    });
    if (!hasChanged) return;
    this.#emitChange();
    await this.#deleteChunks(droppedChunks.from, droppedChunks.to);
  }

  /** A full disk usually still allows a deletion. If it does not, the next update tries again. */
  async #invalidate(): Promise<void> {
    invalidLedgerKeys.add(this.#key);
    this.#emitChange();
    await this.#delete();
  }

  async #delete(): Promise<void> {
    const state = parseLedgerState(await readLocalDoc(this.#local, this.#docId));
    await removeLocalDoc(this.#local, this.#docId);
    invalidLedgerKeys.delete(this.#key);
    await this.#deleteChunks(state.firstChunk, nextChunkNumber(state));
  }

  /** Deletes the chunks from `from` up to but excluding `to`. */
  async #deleteChunks(from: number, to: number): Promise<void> {
    for (let chunkNumber = from; chunkNumber < to; chunkNumber++) {
      await removeLocalDoc(this.#local, this.#chunkId(chunkNumber));
    }
  }

  async #removeNonLeaves(state: LedgerState, records: RevisionRef[]): Promise<void> {
    const trees = await Promise.all(records.map(({ id }) => this.#local.readRevisionTree(id)));
    removeMissing(
      state,
      records.filter(({ rev }, index) => !trees[index]?.get(rev)?.isLeaf),
    );
  }

  async #addHashes(state: LedgerState, revisions: RevisionRef[], seq: number): Promise<void> {
    if (revisions.length === 0) return;
    state.hashes = [...state.hashes, ...revisions.map(hashRevision)];
    state.hashesSeq = Math.max(state.hashesSeq, seq);
    trimHashes(state);
    if (state.hashes.length < HASHES_PER_CHUNK) return;

    const chunk = { number: nextChunkNumber(state), hashes: state.hashes };
    await upsertLocalDoc(this.#local, this.#chunkId(chunk.number), () => chunk);
    state.chunkSeqs = [...state.chunkSeqs, state.hashesSeq];
    state.hashes = [];
    if (state.chunkSeqs.length === MAX_CHUNKS) dropOldestChunks(state, 1);
  }

  /** The IDs are reused, so that chunks that a crash has left over cannot accumulate. */
  #chunkId(chunkNumber: number): string {
    return `${this.#docId}/${chunkNumber % MAX_CHUNKS}`;
  }

  #emitChange(): void {
    for (const listener of listenersByInstance.get(this.#local.pouch) ?? []) listener();
  }
}
