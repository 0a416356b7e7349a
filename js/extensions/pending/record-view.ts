// An in-memory view of the upload records for one scope, used to check whether a local leaf is on
// the server.
import { hashRevision } from '../../protocol/revisions.ts';
import { UNFILTERED_SCOPE } from '../../protocol/scope.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { RevisionRef, Seq } from '../../protocol/types.ts';
import type { UploadRecordStore } from './record-store.ts';
import { createEmptyState, missingIn, nextChunkNumber, watermarkOf } from './records.ts';

export class UploadRecordView {
  readonly #recordStore: UploadRecordStore | undefined;
  readonly #scope: string;
  #state = createEmptyState();
  readonly #hashes = new Set<number>();
  #nextChunkToRead = 0;

  /**
   * The view is empty until {@link load} is called.
   *
   * @param recordStore - `undefined` if no replication has connected to the remote database yet.
   */
  constructor(recordStore: UploadRecordStore | undefined, scope: string) {
    this.#recordStore = recordStore;
    this.#scope = scope;
  }

  get watermark(): number {
    return watermarkOf(this.#state, this.#scope);
  }

  /** Approximately the last local sequence that the records confirm as uploaded. */
  get lastSeq(): number {
    return Math.max(this.watermark, this.#state.hashesSeq);
  }

  /** If this changes between two loads, the records were cleared, and this view is out of date. */
  get epoch(): number {
    return this.#state.epoch;
  }

  /** Changes whenever a leaf that was on the server may have stopped being so. */
  get fingerprint(): string {
    return JSON.stringify([this.#state.epoch, this.#state.missingVersion]);
  }

  /** The revisions of the scope that are recorded as missing. */
  get missing(): RevisionRef[] {
    return missingIn(this.#state, this.#scope);
  }

  /** Reads what was recorded since the last call. */
  async load(): Promise<this> {
    if (!this.#recordStore) return this;
    const state = await this.#recordStore.read();
    this.#state = state;
    for (const hash of state.hashes) this.#hashes.add(hash);

    const end = nextChunkNumber(state);
    this.#nextChunkToRead = Math.max(this.#nextChunkToRead, state.firstChunk);
    while (this.#nextChunkToRead < end) {
      const hashes = await this.#recordStore.readChunk(this.#nextChunkToRead);
      this.#nextChunkToRead += 1;
      // The chunk was deleted after `state` was read, so read the records again.
      if (!hashes) return this.load();
      for (const hash of hashes) this.#hashes.add(hash);
    }
    return this;
  }

  isRecordedMissing(leaf: RevisionRef): boolean {
    return this.#state.missing.find(leaf) !== undefined;
  }

  isDenied(leaf: RevisionRef): boolean {
    return Boolean(this.#state.missing.find(leaf)?.isDenied);
  }

  /** @param seq - The sequence of the leaf's row in the local feed. */
  isOnServer(leaf: RevisionRef, seq: Seq): boolean {
    if (this.isRecordedMissing(leaf)) return false;
    const watermark = Math.max(this.watermark, watermarkOf(this.#state, UNFILTERED_SCOPE));
    if (seqNumber(seq) <= watermark) return true;
    return this.#hashes.size > 0 && this.#hashes.has(hashRevision(leaf));
  }
}
