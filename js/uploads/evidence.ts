// An in-memory view of a ledger for one scope. It tells whether a local leaf is on the server.
import { revisionKey } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { RevisionRef, Seq } from '../protocol/types.js';
import { createEmptyState, hashRevision, nextChunkNumber, watermarkOf } from './ledger-state.js';
import type { Ledger } from './ledger.js';
import { UNFILTERED_SCOPE } from './scope.js';

export class Evidence {
  readonly #ledger: Ledger | undefined;
  readonly #scope: string;
  #state = createEmptyState();
  #missingKeys = new Set<string>();
  readonly #hashes = new Set<number>();
  #nextChunkToRead = 0;

  /**
   * The view is empty until {@link load} is called.
   *
   * @param ledger - `undefined` if the remote database was never reached.
   */
  constructor(ledger: Ledger | undefined, scope: string) {
    this.#ledger = ledger;
    this.#scope = scope;
  }

  get watermark(): number {
    return watermarkOf(this.#state, this.#scope);
  }

  /** Approximately the last local sequence for which there is evidence. */
  get lastSeq(): number {
    return Math.max(this.watermark, this.#state.hashesSeq);
  }

  /** If this changes between two loads, evidence was discarded, and the view is invalid. */
  get epoch(): number {
    return this.#state.epoch;
  }

  /** The revisions of the scope that are recorded as missing. */
  get missing(): RevisionRef[] {
    const isUnfiltered = this.#scope === UNFILTERED_SCOPE;
    return this.#state.missing.filter(({ scopes }) => isUnfiltered || scopes.includes(this.#scope));
  }

  /**
   * Reads what was recorded since the last call.
   *
   * @param maxChunks - Read only this many of the newest chunks.
   */
  async load(maxChunks = Infinity): Promise<this> {
    if (!this.#ledger) return this;
    const state = await this.#ledger.read();
    this.#state = state;
    this.#missingKeys = new Set(state.missing.map(revisionKey));
    for (const hash of state.hashes) this.#hashes.add(hash);

    const end = nextChunkNumber(state);
    this.#nextChunkToRead = Math.max(this.#nextChunkToRead, state.firstChunk, end - maxChunks);
    while (this.#nextChunkToRead < end) {
      const hashes = await this.#ledger.readChunk(this.#nextChunkToRead);
      this.#nextChunkToRead += 1;
      // The watermark has passed the chunk in the meantime, so the state is out of date.
      if (!hashes) return this.load(maxChunks);
      for (const hash of hashes) this.#hashes.add(hash);
    }
    return this;
  }

  isRecordedMissing(leaf: RevisionRef): boolean {
    return this.#missingKeys.size > 0 && this.#missingKeys.has(revisionKey(leaf));
  }

  /** @param seq - The sequence of the leaf's row in the local feed. */
  isOnServer(leaf: RevisionRef, seq: Seq): boolean {
    if (this.isRecordedMissing(leaf)) return false;
    const watermark = Math.max(this.watermark, watermarkOf(this.#state, UNFILTERED_SCOPE));
    return seqNumber(seq) <= watermark || this.#hashes.has(hashRevision(leaf));
  }
}
