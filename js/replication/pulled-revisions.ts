// Remembers which revisions were just pulled from a server. They reappear in the local feed as echoes,
// which a push leaves to its second pass, so that edits go first. This is only a hint about order:
// every echo is compared, because the server may have lost it. So hashes do, and nothing is stored.
import { type CheckpointDoc, findSharedSeq, isEarlier } from '../protocol/checkpoint.ts';
import { otherLeavesOfConflicts } from '../protocol/diff-result.ts';
import { hashRevision, leavesOfAll, revisionOf } from '../protocol/revisions.ts';
import type { RevisionRef } from '../protocol/types.ts';
import type { Listeners } from '../transfer/events.ts';
import type { TransferContext } from '../transfer/types.ts';
import { canonicalUrl } from '../util/url.ts';
import type { ServerPair } from './server-pair.ts';

/** The limit for all pairs of databases together. It takes about 6 MB. */
const MAX_PULLED_REVISIONS = 120_000;

/** A process may pull into any number of databases, and never push. */
const MAX_PAIRS = 50;

/** What later calls inherit, least recently used first. A running call keeps its own reference. */
const instancesByKey = new Map<string, PulledRevisions>();

export class PulledRevisions {
  /** The replication ID of the latest pull. */
  checkpointId: string | undefined;
  readonly #key: string;
  /** The oldest first. */
  readonly #hashes = new Set<number>();

  private constructor(key: string) {
    this.#key = key;
  }

  static of({ local, remote }: ServerPair): PulledRevisions {
    const key = `${local.pouch.adapter} ${local.pouch.name} ${canonicalUrl(remote.pouch)}`;
    const instance = instancesByKey.get(key) ?? new PulledRevisions(key);
    instance.#markUsed();
    return instance;
  }

  get size(): number {
    return this.#hashes.size;
  }

  has(revision: RevisionRef): boolean {
    return this.size > 0 && this.#hashes.has(hashRevision(revision));
  }

  /** Returns the listeners that add what an attempt pulls, or forget what it has pushed. */
  attach({ source }: Pick<TransferContext, 'source'>): Listeners {
    if (source.isRemote) {
      return {
        compared: ({ changes, diff }) => this.#add(otherLeavesOfConflicts(changes, diff)),
        writing: ({ docs }) => this.#add(docs.map(revisionOf)),
      };
    }
    return {
      batchFinished: ({ changes }) => {
        if (this.size === 0) return;
        for (const leaf of leavesOfAll(changes)) this.#hashes.delete(hashRevision(leaf));
      },
    };
  }

  /** Call this if the server may have been restored. A push then compares its changes in order. */
  clear(): void {
    this.#hashes.clear();
  }

  /**
   * Forgets the revisions unless the server still has the checkpoint of their pull. An edit may
   * depend on one that it has lost, and a first push has no checkpoint to show that. Never rejects.
   */
  async clearIfRestored({ local, remote }: ServerPair): Promise<void> {
    const id = this.checkpointId;
    if (id === undefined) return this.clear();
    try {
      // In this order, because a running pull writes the server's document first.
      const localDoc: CheckpointDoc = await local.getCheckpoint(id);
      const sharedSeq = findSharedSeq(await remote.getCheckpoint(id), localDoc);
      if (isEarlier({ last_seq: sharedSeq ?? 0 }, localDoc)) this.clear();
    } catch (error) {
      local.log.debug("Reading the pull's checkpoints failed", error);
      this.clear();
    }
  }

  #add(revisions: RevisionRef[]): void {
    if (revisions.length === 0) return;
    for (const revision of revisions) this.#hashes.add(hashRevision(revision));
    for (const hash of this.#hashes) {
      if (this.size <= MAX_PULLED_REVISIONS) break;
      this.#hashes.delete(hash);
    }
    this.#markUsed();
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
