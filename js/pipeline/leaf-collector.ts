// Joins the leaves of a document that a fetch job delivers in separate results. Whether a leaf may
// be written is only known once the others have arrived, have failed or were deferred.
import type { RevisionSet } from '../protocol/revision-set.js';
import type { Doc } from '../protocol/types.js';

/** Belongs to one job, which delivers the leaves of a document one after the other. */
export class LeafCollector {
  #incomplete: Doc[] = [];

  /**
   * Adds the documents of a result, and returns those of which no further leaf will follow.
   *
   * @param requested - The revisions of the job.
   */
  add(fetched: Doc[], requested: RevisionSet, { hasMore }: { hasMore: boolean }): Doc[] {
    const docs = [...this.#incomplete.splice(0), ...fetched];
    const lastId = docs[docs.length - 1]?._id;
    if (!hasMore || lastId === undefined) return docs;
    const leaves = docs.filter(({ _id }) => _id === lastId);
    if (leaves.length === requested.revisionsOf(lastId).length) return docs;
    this.#incomplete = leaves;
    return docs.filter(({ _id }) => _id !== lastId);
  }
}
