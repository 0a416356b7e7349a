// Keeps the deletions of a push behind the files that `filesLast` has deferred. An app may rename a
// file by saving a copy and deleting the original, and the server must always have one of the two.
import { isDesignDocId } from '../protocol/paths.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, Doc, Seq } from '../protocol/types.js';

/** Only for a local source, whose sequences can be compared. */
export class DeletionOrder {
  /** For each document with a deferred file, the sequence from which deletions wait for it. */
  readonly #seqById = new Map<string, number>();
  #earliestSeq = Infinity;

  /** An edit moves a file to the end of the feed, but it keeps its place here. */
  addFile(id: string, seq: Seq): void {
    const position = Math.min(seqNumber(seq), this.#seqById.get(id) ?? Infinity);
    this.#seqById.set(id, position);
    this.#earliestSeq = Math.min(this.#earliestSeq, position);
  }

  /** Removes the files of all other documents. */
  retainFiles(isWaiting: (id: string) => boolean): void {
    this.#earliestSeq = Infinity;
    for (const [id, seq] of this.#seqById) {
      if (isWaiting(id)) this.addFile(id, seq);
      else this.#seqById.delete(id);
    }
  }

  hasFileBefore(seq: Seq): boolean {
    return this.#earliestSeq <= seqNumber(seq);
  }

  /** Records the tombstones among the `docs` of these changes, and returns those that have to wait. */
  addDeletions(docs: Doc[], changes: Change[]): Doc[] {
    if (this.#seqById.size === 0) return [];
    const changesById = new Map(changes.map((change) => [change.id, change]));
    const deletions = docs.flatMap((doc) => {
      // A wrapper may have renamed documents, which then cannot be read again.
      const change = changesById.get(doc._id);
      return doc._deleted && change && !isDesignDocId(doc._id) ? { doc, change } : [];
    });
    const copySeq = deletions.reduce(
      (earliest, { doc, change }) => Math.min(earliest, this.#seqOfCopy(doc, change)),
      Infinity,
    );
    for (const [id, seq] of this.#seqById) this.addFile(id, Math.min(seq, copySeq));
    return deletions.filter(({ change }) => this.hasFileBefore(change.seq)).map(({ doc }) => doc);
  }

  /**
   * If a deferred file is deleted, or a document after the feed has listed it, any later file may be
   * its copy. Returns the place that those files take over, or `Infinity`.
   */
  #seqOfCopy(tombstone: Doc, { id, seq, leaves }: Change): number {
    const isListed = leaves.some(({ rev }) => rev === tombstone._rev);
    return this.#seqById.get(id) ?? (isListed ? Infinity : seqNumber(seq));
  }
}
