// A set of revisions. It is indexed by document ID, so a lookup builds no key.
import type { RevisionRef } from './types.ts';

const NO_REVISIONS: readonly RevisionRef[] = [];

/** Keeps the objects that it is given. Documents stay in the order in which they were added. */
export class RevisionSet {
  readonly #revisionsById = new Map<string, RevisionRef[]>();
  #size = 0;

  constructor(revisions: readonly RevisionRef[] = NO_REVISIONS) {
    for (const revision of revisions) this.add(revision);
  }

  /** The number of revisions. */
  get size(): number {
    return this.#size;
  }

  get isEmpty(): boolean {
    return this.#revisionsById.size === 0;
  }

  has({ id, rev }: RevisionRef): boolean {
    return this.#revisionsById.get(id)?.some((other) => other.rev === rev) ?? false;
  }

  hasDocument(id: string): boolean {
    return this.#revisionsById.has(id);
  }

  revisionsOf(id: string): readonly RevisionRef[] {
    return this.#revisionsById.get(id) ?? NO_REVISIONS;
  }

  /** Returns all revisions. Those of one document are adjacent. */
  list(): RevisionRef[] {
    const all: RevisionRef[] = [];
    this.#revisionsById.forEach((revisions) => all.push(...revisions));
    return all;
  }

  add(revision: RevisionRef): void {
    const revisions = this.#revisionsById.get(revision.id);
    if (revisions && this.has(revision)) return;
    if (revisions) revisions.push(revision);
    else this.#revisionsById.set(revision.id, [revision]);
    this.#size += 1;
  }

  delete({ id, rev }: RevisionRef): void {
    const revisions = this.revisionsOf(id);
    const others = revisions.filter((other) => other.rev !== rev);
    this.#size -= revisions.length - others.length;
    if (others.length > 0) this.#revisionsById.set(id, others);
    else this.#revisionsById.delete(id);
  }
}
