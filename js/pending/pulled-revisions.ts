// Remembers which revisions were pulled. They reappear in the local feed as "echoes", whose
// comparison a push postpones (replication/echoes.ts). A false match only costs time, so hashes do.
import type { RevisionRef, Seq } from '../protocol/types.js';
import { hashRevision } from './records.js';

/** The page of the server's feed that a pull was working on. */
export interface PulledPage {
  /** The sequence before the page. `undefined` if the feed was filtered. */
  since: Seq | undefined;
  /** The number of the server's `update_seq` was at least this. `undefined` before the first page. */
  updateSeq: number | undefined;
  /** The server has reported that no change follows. */
  isLast: boolean;
}

export class PulledRevisions {
  readonly #pagesByHash = new Map<number, PulledPage>();

  get size(): number {
    return this.#pagesByHash.size;
  }

  add(revisions: RevisionRef[], page: PulledPage): void {
    for (const revision of revisions) this.#pagesByHash.set(hashRevision(revision), page);
  }

  /** Returns `undefined` unless the revision was pulled. */
  pageOf(revision: RevisionRef): PulledPage | undefined {
    return this.size > 0 ? this.#pagesByHash.get(hashRevision(revision)) : undefined;
  }

  clear(): void {
    this.#pagesByHash.clear();
  }
}
