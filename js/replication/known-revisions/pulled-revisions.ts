// Remembers which revisions were pulled from a server, until a push has confirmed that it still has
// them. They reappear in the local feed as echoes. A false match only costs time, so hashes do.
//
// Nothing is stored. Without this memory, a push compares them before later edits.
import { hashRevision } from '../../protocol/revisions.js';
import type { RevisionRef, Seq } from '../../protocol/types.js';

/** The limit for all pairs of databases together. It takes about 6 MB. */
export const MAX_PULLED_REVISIONS = 120_000;

/** A process may pull into any number of databases, and never push. */
const MAX_PAIRS = 50;

/** The page of the server's feed that a pull was working on. */
export interface PulledPage {
  /** The sequence before the page. `undefined` if the feed was filtered. */
  since: Seq | undefined;
  /** The number of the server's `update_seq` was at least this. `undefined` before the first page. */
  updateSeq: number | undefined;
  /** The server has reported that no change follows. */
  isLast: boolean;
}

export interface Pull extends PulledPage {
  /** The latest result of {@link PulledRevisions.startPush} before the pull. */
  pushNumber: number;
}

/** What later calls inherit, least recently used first. A running call keeps its own reference. */
const instancesByKey = new Map<string, PulledRevisions>();

export class PulledRevisions {
  readonly #key: string;
  /** The oldest first. */
  readonly #pullsByHash = new Map<number, Pull>();
  #pushNumber = 0;
  #checkpointId: string | undefined;

  private constructor(key: string) {
    this.#key = key;
  }

  /** @param key - Identifies two databases across their instances. */
  static of(key: string): PulledRevisions {
    const instance = instancesByKey.get(key) ?? new PulledRevisions(key);
    instance.#markUsed();
    return instance;
  }

  get size(): number {
    return this.#pullsByHash.size;
  }

  /** The replication ID of the latest pull, if that keeps a checkpoint in both databases. */
  get checkpointId(): string | undefined {
    return this.#checkpointId;
  }

  add(revisions: RevisionRef[], page: PulledPage, checkpointId: string | undefined): void {
    if (revisions.length === 0) return;
    const pull = { ...page, pushNumber: this.#pushNumber };
    for (const revision of revisions) this.#pullsByHash.set(hashRevision(revision), pull);
    for (const hash of this.#pullsByHash.keys()) {
      if (this.size <= MAX_PULLED_REVISIONS) break;
      this.#pullsByHash.delete(hash);
    }
    this.#checkpointId = checkpointId;
    this.#markUsed();
  }

  /** Returns `undefined` unless the revision was pulled. */
  pullOf(revision: RevisionRef): Pull | undefined {
    return this.size > 0 ? this.#pullsByHash.get(hashRevision(revision)) : undefined;
  }

  /** Returns a number that is higher than the `pushNumber` of all revisions so far. */
  startPush(): number {
    this.#pushNumber += 1;
    return this.#pushNumber;
  }

  forget(revisions: RevisionRef[]): void {
    if (this.size === 0) return;
    for (const revision of revisions) this.#pullsByHash.delete(hashRevision(revision));
  }

  /** @param pushNumber - From {@link startPush}. */
  forgetBefore(pushNumber: number): void {
    for (const [hash, pull] of this.#pullsByHash)
      if (pull.pushNumber < pushNumber) this.#pullsByHash.delete(hash);
  }

  clear(): void {
    this.#pullsByHash.clear();
  }

  #markUsed(): void {
    instancesByKey.delete(this.#key);
    instancesByKey.set(this.#key, this);
    let revisionCount = 0;
    for (const [index, [key, { size }]] of Array.from(instancesByKey).reverse().entries()) {
      revisionCount += size;
      if (index >= MAX_PAIRS || revisionCount > MAX_PULLED_REVISIONS) instancesByKey.delete(key);
    }
  }
}
