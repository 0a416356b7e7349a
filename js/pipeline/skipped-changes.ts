// The changes that the first pass of an attempt has skipped, in the order of the feed. No checkpoint
// passes them, so the list ends with its attempt. It only saves the second pass a read of the feed.
import { generationOf } from '../protocol/revisions.ts';
import type { Change } from '../protocol/types.ts';

/** Bounds the memory. At this number, the first pass waits for the second. */
const MAX_SKIPPED_CHANGES = 120_000;

export class SkippedChanges {
  /** Those that the second pass has yet to take. */
  readonly #changes = new Set<Change>();
  readonly #latestById = new Map<string, Change>();
  /** Those that it has taken, and not finished. */
  #takenCount = 0;
  #hasFiles = false;
  #hasTakenFiles = false;
  #isTaken = false;

  /** Whether a checkpoint may cover all that the first pass has finished. */
  get isEmpty(): boolean {
    return this.#changes.size === 0 && !this.#isTaken;
  }

  get isFull(): boolean {
    return this.#changes.size >= MAX_SKIPPED_CHANGES;
  }

  get size(): number {
    return this.#changes.size + this.#takenCount;
  }

  /** Whether anything else than echoes is waiting. */
  get hasFiles(): boolean {
    return (this.#hasFiles && this.#changes.size > 0) || this.#hasTakenFiles;
  }

  /** Adds large files, or what has to follow them. */
  addFiles(changes: Change[]): void {
    this.#hasFiles = true;
    this.addEchoes(changes);
  }

  addEchoes(changes: Change[]): void {
    for (const change of changes) {
      this.#changes.add(change);
      this.#latestById.set(change.id, change);
    }
  }

  /** Removes the rows that the feed no longer lists, because it has listed these instead. */
  removeSuperseded(changes: Change[]): void {
    if (this.#changes.size === 0) return;
    for (const change of changes) {
      const earlier = this.#latestById.get(change.id);
      if (earlier && isLater(change, earlier)) this.#changes.delete(earlier);
    }
  }

  /** Returns the changes for a second pass. They count until {@link finishPass} is called. */
  take(): Change[] {
    const changes = Array.from(this.#changes);
    this.#hasTakenFiles = this.hasFiles;
    this.#hasFiles = false;
    this.#isTaken = true;
    this.#takenCount = changes.length;
    this.#changes.clear();
    this.#latestById.clear();
    return changes;
  }

  recordFinished(count: number): void {
    this.#takenCount -= count;
  }

  finishPass(): void {
    this.#isTaken = false;
    this.#hasTakenFiles = false;
  }
}

/** A lagging replica may list an old state of a document after a newer one. */
function isLater(change: Change, other: Change): boolean {
  const editsOf = ({ leaves }: Change) =>
    leaves.reduce((sum, { rev }) => sum + generationOf(rev), 0);
  return change.leaves.length >= other.leaves.length && editsOf(change) > editsOf(other);
}
