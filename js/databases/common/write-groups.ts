// The groups of changes that PouchDB would write at once.
//
// An app may move a file by saving a copy and removing the original, and the feed may list the removal
// first. So where a group has to be divided, its removals go into the part with its last other document.
import { generationOf, isDeletion } from '../../protocol/revisions.ts';
import type { Change, Doc } from '../../protocol/types.ts';
import { findRemovals, type ReadCurrent } from './removals.ts';

/** A document that follows a part. */
export interface LaterDocument {
  id: string;
  mayHaveFiles: boolean;
}

export class WriteGroups {
  readonly #changes: readonly Change[];
  readonly #groupSize: number;
  readonly #readCurrent: ReadCurrent;
  readonly #deletionIds: Set<string>;
  /** For each edit that was looked up, whether it only removes attachments. */
  readonly #removesById = new Map<string, boolean>();
  /** The documents that were sent without an edit which follows in their group. */
  readonly #earlyIds = new Set<string>();
  /** Most batches never need it. */
  #indexById: Map<string, number> | undefined;

  /** @param groupSize - The `batch_size` that PouchDB would use. */
  constructor(changes: readonly Change[], groupSize: number, readCurrent: ReadCurrent) {
    this.#changes = changes;
    this.#groupSize = groupSize;
    this.#readCurrent = readCurrent;
    this.#deletionIds = new Set(changes.filter(isDeletion).map(({ id }) => id));
  }

  /** Returns a document's first position in the feed, or `Infinity` if a wrapper has renamed it. */
  indexOf(id: string): number {
    this.#indexById ??= new Map(
      this.#changes.map((change, index) => [change.id, index] as const).reverse(),
    );
    return this.#indexById.get(id) ?? Infinity;
  }

  groupOf(id: string): number {
    return Math.floor(this.indexOf(id) / this.#groupSize);
  }

  /** An edit moves a parent behind its children in the feed, and PouchDB would send them together. */
  mayLackParent(id: string): boolean {
    return this.#earlyIds.has(id);
  }

  /**
   * Returns the IDs of the documents that have to be left out of a part. Never rejects.
   *
   * @param later - What follows the part, in order.
   */
  async findWaiting(part: Doc[], later: LaterDocument[]): Promise<Set<string>> {
    const next = later.find(({ id }) => !this.#deletionIds.has(id));
    const group = next ? this.groupOf(next.id) : Infinity;
    if (group === Infinity) return new Set();
    const docs = part.filter(({ _id }) => this.groupOf(_id) === group);
    const rest = later.filter(({ id }) => this.groupOf(id) === group);
    if (rest.some(({ mayHaveFiles }) => mayHaveFiles)) await this.#lookUp(docs);
    const ids = docs.map(({ _id }) => _id);
    if (rest.some(({ id }) => this.#isEdit(id))) for (const id of ids) this.#earlyIds.add(id);
    return new Set(ids.filter((id) => this.#deletionIds.has(id) || this.#removesById.get(id)));
  }

  #isEdit(id: string): boolean {
    const leaves = this.#changes[this.indexOf(id)]?.leaves ?? [];
    return leaves.some(({ rev }) => generationOf(rev) > 1);
  }

  /** An edit that brings a file of its own does not wait, or one part could get all photos. */
  async #lookUp(docs: Doc[]): Promise<void> {
    const unknown = docs.filter(
      ({ _id }) => !this.#deletionIds.has(_id) && !this.#removesById.has(_id),
    );
    const removals = await findRemovals(unknown, this.#readCurrent);
    for (const { _id } of unknown) this.#removesById.set(_id, removals.get(_id) === 'removes');
  }
}
