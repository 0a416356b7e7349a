// Finds the documents that one sync has both uploaded and pulled.
//
// Writing the pulled revision moves the uploaded one to a new local sequence, which the push of a
// one-shot sync no longer reads. The pull does not record it either if its feed is from before the
// upload.
import type { RevisionRef } from '../protocol/types.js';

/** Bounds the memory of each direction. A conflict that is missed is pending until the next push. */
const MAX_TRACKED_DOCS = 20_000;

export class SyncConflicts {
  readonly #uploadsById = new Map<string, RevisionRef[]>();
  readonly #pulledIds = new Set<string>();

  addUploads(revisions: Iterable<RevisionRef>): void {
    for (const revision of revisions) {
      if (this.#uploadsById.size >= MAX_TRACKED_DOCS) return;
      const earlier = this.#uploadsById.get(revision.id) ?? [];
      const others = earlier.filter(({ rev }) => rev !== revision.rev);
      this.#uploadsById.set(revision.id, [...others, revision]);
    }
  }

  addPulled(revisions: RevisionRef[]): void {
    for (const { id } of revisions) {
      const hasRoom = this.#pulledIds.size < MAX_TRACKED_DOCS;
      if (hasRoom || this.#uploadsById.has(id)) this.#pulledIds.add(id);
    }
  }

  /** Returns the uploads of the documents that were also pulled, and forgets all documents. */
  takeUploads(): RevisionRef[] {
    const uploads = Array.from(this.#pulledIds).flatMap((id) => this.#uploadsById.get(id) ?? []);
    this.#uploadsById.clear();
    this.#pulledIds.clear();
    return uploads;
  }
}
