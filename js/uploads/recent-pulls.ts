// Remembers what the pull of a `sync` has just written. These revisions reappear in the local feed as
// "echoes", which the push need not compare.
import { RevisionSet } from '../protocol/revision-set.js';
import type { DocLeaves, RevisionRef } from '../protocol/types.js';
import type { ChangesPage } from '../routes/feed/types.js';
import type { FeedPosition } from '../routes/write-tally.js';

/** If more are pulled before the push reads their changes, it compares them. */
const MAX_REVISIONS = 20_000;

export class RecentPulls {
  readonly #revisions = new RevisionSet();
  /** By ID. The local feed has another order, because attachments and retries delay a write. */
  readonly #feedPositions = new Map<string, FeedPosition>();
  #rowCount = 0;

  /** Call this with each page of the server's feed, before its documents are written. */
  addPage({ changes, responseIds }: ChangesPage): void {
    if (Math.max(this.#revisions.size, this.#feedPositions.size) > MAX_REVISIONS) this.clear();
    for (const { id } of changes) {
      this.#rowCount += 1;
      const responseId = responseIds?.get(id) ?? Symbol();
      this.#feedPositions.set(id, { responseId, rowNumber: this.#rowCount });
    }
  }

  /** Ignores a document that the feed has not listed yet, as with the `first` option. */
  addIfListed(revision: RevisionRef): void {
    if (this.#feedPositions.has(revision.id)) this.#revisions.add(revision);
  }

  has(revision: RevisionRef): boolean {
    return this.#revisions.has(revision);
  }

  /** Returns the position in the server's feed, if all leaves of a local change were pulled. */
  findFeedPosition({ id, leaves }: DocLeaves): FeedPosition | undefined {
    return leaves.every((leaf) => this.has(leaf)) ? this.#feedPositions.get(id) : undefined;
  }

  clear(): void {
    this.#revisions.clear();
    this.#feedPositions.clear();
  }
}
