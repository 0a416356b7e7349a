// An in-memory view of a ledger, for one scope.
import { revisionKey } from '../protocol/revisions.js';
import { hashRevision, stateOf, UNFILTERED, watermarkOf } from './ledger.js';

/** @typedef {import('../protocol/revisions.js').Revision} Revision */

export class Evidence {
  #ledger;
  #scope;
  #state = stateOf({});
  /** @type {Set<string>} */
  #missingKeys = new Set();
  /** @type {Set<number>} */
  #hashes = new Set();
  #nextChunk = 0;

  /**
   * Empty until {@link load} is called.
   * @param {import('./ledger.js').Ledger | undefined} ledger undefined if the remote database was never reached
   * @param {string} scope
   */
  constructor(ledger, scope) {
    this.#ledger = ledger;
    this.#scope = scope;
  }

  get watermark() {
    return watermarkOf(this.#state, this.#scope);
  }

  /** Roughly the last local sequence for which there is evidence. */
  get lastSeq() {
    return Math.max(this.watermark, this.#state.hashesSeq);
  }

  /** If this changes between two loads, the view is invalid. */
  get epoch() {
    return this.#state.epoch;
  }

  /** The revisions of the scope that are recorded as missing. */
  get missing() {
    return this.#state.missing.filter(
      ({ scopes }) => this.#scope === UNFILTERED || scopes.includes(this.#scope),
    );
  }

  /**
   * Reads what was recorded since the last call.
   * @param {number} [maxChunks] read only so many of the newest chunks
   * @returns {Promise<this>}
   */
  async load(maxChunks = Infinity) {
    if (!this.#ledger) return this;
    const state = await this.#ledger.read();
    this.#state = state;
    this.#missingKeys = new Set(state.missing.map(revisionKey));
    for (const hash of state.hashes) this.#hashes.add(hash);
    const end = state.firstChunk + state.chunkSeqs.length;
    this.#nextChunk = Math.max(this.#nextChunk, state.firstChunk, end - maxChunks);
    while (this.#nextChunk < end) {
      const hashes = await this.#ledger.readChunk(this.#nextChunk);
      this.#nextChunk += 1;
      // The watermark has passed the chunk meanwhile.
      if (!hashes) return this.load(maxChunks);
      for (const hash of hashes) this.#hashes.add(hash);
    }
    return this;
  }

  /** @param {Revision} leaf */
  isRecordedMissing(leaf) {
    return this.#missingKeys.size > 0 && this.#missingKeys.has(revisionKey(leaf));
  }

  /** @param {Revision} leaf @param {number} seq of its row in the local feed */
  isOnServer(leaf, seq) {
    if (this.isRecordedMissing(leaf)) return false;
    return (
      seq <= this.watermark ||
      seq <= watermarkOf(this.#state, UNFILTERED) ||
      this.#hashes.has(hashRevision(leaf))
    );
  }
}
