// Holds the revisions that other documents have passed because of the `filesLast` option. It only
// exists in memory, so the checkpoint does not advance while there are any.
import type { LackingFiles } from '../core/progress.js';
import { findEarlyLeaves, otherBranchesOf, type WaitingLeaf } from '../protocol/leaves.js';
import { historyOf } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, Doc, RevisionRef, Seq } from '../protocol/types.js';

export interface DeferredRevision extends WaitingLeaf, Pick<LackingFiles, 'files'> {
  /** The sequence of the change that listed the revision. */
  seq: Seq;
  /** Is shared with the deferred ancestors that this revision has replaced. */
  branch: symbol;
}

export class DeferredQueue {
  /** No list is empty. The oldest document comes first. */
  readonly #entriesById = new Map<string, DeferredRevision[]>();
  #isUploading = false;
  #idsInTransfer = new Set<string>();

  get isEmpty(): boolean {
    return this.#entriesById.size === 0 && !this.#isUploading;
  }

  /** An upload cannot be taken back, so it counts even after its revisions have been removed. */
  setUploading(isUploading: boolean): void {
    this.#isUploading = isUploading;
  }

  setIdsInTransfer(ids: string[]): void {
    this.#idsInTransfer = new Set(ids);
  }

  /**
   * Returns those leaves of a document that have to wait with its deferred ones. A winner that is
   * too late for their transfer goes ahead, or they would have to be transferred again with it.
   */
  selectJoining(id: string, leaves: Doc[]): Doc[] {
    if (this.#idsInTransfer.has(id)) return findEarlyLeaves(leaves, this.#entriesOf(id));
    return otherBranchesOf(leaves, this.#entriesOf(id)).length > 0 ? leaves : [];
  }

  /** Returns the number of documents in the queue that are not among `docs`. */
  countOthers(docs: Doc[]): number {
    const ids = new Set(docs.map(({ _id }) => _id).filter((id) => this.hasDocument(id)));
    return this.#entriesById.size - ids.size;
  }

  hasDocument(id: string): boolean {
    return this.#entriesById.has(id);
  }

  has({ id, rev }: RevisionRef): boolean {
    return this.#entriesOf(id).some(({ revision }) => revision.rev === rev);
  }

  leavesOf(id: string): WaitingLeaf[] {
    return [...this.#entriesOf(id)];
  }

  /** Returns the entry or the descendant that has replaced it, if that is still in the queue. */
  currentOf({ revision, branch }: DeferredRevision): DeferredRevision | undefined {
    return this.#entriesOf(revision.id).find((entry) => entry.branch === branch);
  }

  /** Returns the leaves of each of the oldest documents. */
  oldest(maxCount: number): DeferredRevision[][] {
    return Array.from(this.#entriesById.values()).slice(0, maxCount);
  }

  /** A revision takes the place of its ancestor, so that steady edits cannot starve a document. */
  add({ revision, history, files, isDeleted }: LackingFiles & WaitingLeaf, seq: Seq): void {
    const { id } = revision;
    const ancestor = this.#entriesOf(id).find((entry) => history.includes(entry.revision.rev));
    const others = this.#entriesOf(id).filter((entry) => entry !== ancestor);
    const branch = ancestor?.branch ?? Symbol();
    this.#entriesById.set(id, [...others, { revision, files, isDeleted, seq, branch }]);
  }

  /** Removes a revision after its transfer. What is left of its document moves to the end. */
  finish({ revision: { id, rev }, branch }: DeferredRevision): void {
    const isOther = (entry: DeferredRevision) =>
      entry.branch !== branch || entry.revision.rev !== rev;
    const others = this.#entriesOf(id).filter(isOther);
    this.#entriesById.delete(id);
    if (others.length > 0) this.#entriesById.set(id, others);
  }

  /** Removes the ancestors of documents that are transferred without waiting. */
  removeReplaced(docs: Doc[]): void {
    for (const doc of docs)
      this.#remove(doc._id, ({ revision }) => historyOf(doc).includes(revision.rev));
  }

  /**
   * Removes the revisions of earlier rows of these documents. Only for the feed of a local source,
   * whose `revs_limit` may have removed them from the histories.
   */
  removeRelisted(changes: Change[]): void {
    for (const { id, seq } of changes)
      this.#remove(id, (entry) => seqNumber(entry.seq) < seqNumber(seq));
  }

  clear(): void {
    this.#entriesById.clear();
  }

  #entriesOf(id: string): DeferredRevision[] {
    return this.#entriesById.get(id) ?? [];
  }

  #remove(id: string, isObsolete: (entry: DeferredRevision) => boolean): void {
    for (const entry of this.#entriesOf(id).filter(isObsolete)) this.finish(entry);
  }
}
