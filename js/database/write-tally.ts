// Tracks which documents of one write the target has responded for.
import { toErrorResult } from '../protocol/bulk-docs.js';
import { revisionOf } from '../protocol/revisions.js';
import type { BulkDocsResult, Doc, RevisionRef } from '../protocol/types.js';

/** A revision that a server is known to have had. Checkpoints use samples to detect a restore. */
export interface Sample extends RevisionRef {
  /** The server's `failureCount` before it was uploaded. Absent if it needed no upload. */
  failuresBeforeUpload?: number;
}

/** The part of a tally that the requests of an upload use. */
export type UploadTally = Pick<WriteTally, 'isUnresolved' | 'recordUpload' | 'recordFailure'>;

export class WriteTally {
  readonly #unresolved: Set<Doc>;
  readonly #results: BulkDocsResult[] = [];
  readonly #samples: Sample[] = [];
  readonly #onResponse: (writtenCount: number) => void;

  /** @param onResponse - Receives the number of documents that each response has confirmed. */
  constructor(docs: Doc[], onResponse: (writtenCount: number) => void) {
    this.#unresolved = new Set(docs);
    this.#onResponse = onResponse;
  }

  /** The documents that are neither written nor rejected yet, in their original order. */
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
    this.#onResponse(docs.length - results.length);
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

  /** Records that the request for this single document keeps failing. */
  recordFailure(doc: Doc, error: unknown): void {
    this.#unresolved.delete(doc);
    this.#results.push(toErrorResult(revisionOf(doc), error));
  }

  /**
   * Returns a tally for copies that are uploaded in place of their originals. It only records those
   * that are accepted, because the server may accept the original of any other.
   *
   * @param originals - Documents of this tally, by their copies.
   */
  forCopies(originals: ReadonlyMap<Doc, Doc>): UploadTally {
    const originalOf = (copy: Doc) => originals.get(copy) ?? copy;
    return {
      isUnresolved: (copy) => this.isUnresolved(originalOf(copy)),
      recordUpload: (copies, rejections, failuresBeforeUpload) => {
        const accepted = copies.filter(({ _id }) => !rejections.some(({ id }) => id === _id));
        this.recordUpload(accepted.map(originalOf), [], failuresBeforeUpload);
      },
      recordFailure: () => undefined,
    };
  }
}
