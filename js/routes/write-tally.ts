// Tracks which documents of one write the target has responded for.
import { isDenial } from '../errors.js';
import { toErrorResult } from '../protocol/bulk-docs.js';
import { revisionOf } from '../protocol/revisions.js';
import type { BulkDocsResult, Doc, RevisionRef } from '../protocol/types.js';

/** A revision that a server is known to have had. Checkpoints use samples to detect a restore. */
export interface Sample extends RevisionRef {
  /** The server's `failureCount` before it was uploaded. Absent if it needed no upload. */
  failuresBeforeUpload?: number;
}

export class WriteTally {
  readonly #unresolved: Set<Doc>;
  readonly #results: BulkDocsResult[] = [];
  readonly #samples: Sample[] = [];
  readonly #onResponse: (writtenDocs: Doc[]) => void;

  /** @param onResponse - Receives the documents that each response has confirmed. */
  constructor(docs: Doc[], onResponse: (writtenDocs: Doc[]) => void) {
    this.#unresolved = new Set(withTombstonesLast(docs));
    this.#onResponse = onResponse;
  }

  /** The documents that are neither written nor rejected yet, in the order of writing. */
  get unresolvedDocs(): Doc[] {
    return Array.from(this.#unresolved);
  }

  /** The results in the format of `bulkDocs`. */
  get results(): BulkDocsResult[] {
    return [...this.#results];
  }

  /** One accepted revision for each upload. */
  get samples(): Sample[] {
    return [...this.#samples];
  }

  isUnresolved(doc: Doc): boolean {
    return this.#unresolved.has(doc);
  }

  /** Records the result of a `bulkDocs` call, which lists the documents that were rejected. */
  recordResponse(docs: Doc[], results: BulkDocsResult[]): void {
    for (const doc of docs) this.#unresolved.delete(doc);
    this.#results.push(...results);
    const rejectedIds = new Set(results.filter(({ error }) => error).map(({ id }) => id));
    this.#onResponse(docs.filter(({ _id }) => !rejectedIds.has(_id)));
  }

  /**
   * Like {@link recordResponse}, for a server. It also takes a sample.
   *
   * @param failuresBeforeUpload - The server's `failureCount` when the request was sent.
   */
  recordUpload(docs: Doc[], rejections: BulkDocsResult[], failuresBeforeUpload: number): void {
    const accepted = docs.find(({ _id }) => !rejections.some(({ id }) => id === _id));
    if (accepted) this.#samples.push({ ...revisionOf(accepted), failuresBeforeUpload });
    this.recordResponse(docs, rejections);
  }

  /**
   * Records that the request for this single document keeps failing.
   *
   * @returns The unsent tombstones of its other leaves. They fail with it, and must not be written.
   */
  recordFailure(doc: Doc, error: unknown): Doc[] {
    const isTombstone = (other: Doc) => other !== doc && other._deleted && other._id === doc._id;
    const isRetried = !isDenial(toErrorResult(revisionOf(doc), error));
    const tombstones = isRetried ? this.unresolvedDocs.filter(isTombstone) : [];
    for (const failed of [doc, ...tombstones]) {
      this.#unresolved.delete(failed);
      this.#results.push(toErrorResult(revisionOf(failed), error));
    }
    return tombstones;
  }
}

/**
 * Moves each tombstone behind the surviving leaves of its document. A write may be divided between
 * them, and with only the tombstone, the document would seem deleted.
 */
function withTombstonesLast(docs: Doc[]): Doc[] {
  const survivors = docs.filter(({ _deleted }) => !_deleted);
  const lastSurvivors = new Map(survivors.map((doc) => [doc._id, doc]));
  const tombstonesById = new Map<string, Doc[]>();
  const ordered: Doc[] = [];
  for (const doc of docs) {
    const tombstones = tombstonesById.get(doc._id) ?? [];
    if (doc === lastSurvivors.get(doc._id)) {
      lastSurvivors.delete(doc._id);
      ordered.push(doc, ...tombstones);
    } else if (doc._deleted && lastSurvivors.has(doc._id)) {
      tombstonesById.set(doc._id, [...tombstones, doc]);
    } else {
      ordered.push(doc);
    }
  }
  return ordered;
}
