// Counts pending uploads down between two scans. The upload records only change after a whole
// batch, and a scan reads every pending change, so neither can follow each response.
//
// This is only for display. `pendingUploads()` relies on the stored records alone.
import type { RevisionRef } from '../../protocol/types.ts';
import type { PendingScan } from '../pending/find-pending.ts';

/** Covers several batches. Older confirmations are in the records, where a scan finds them. */
const MAX_CONFIRMATIONS = 5_000;

export class PendingCount {
  #revsById: PendingScan['revsById'] | undefined;
  #confirmations: RevisionRef[] = [];
  #isScanning = false;

  /** The number of documents. It is `null` before the first scan, and after one that has failed. */
  get value(): number | null {
    return this.#revsById?.size ?? null;
  }

  startScan(): void {
    this.#isScanning = true;
  }

  /** @param scan - `undefined` if it has failed. Its map is changed from now on. */
  finishScan(scan: PendingScan | undefined): void {
    this.#isScanning = false;
    this.#revsById = scan?.revsById;
    this.#subtract(this.#confirmations);
  }

  /** Subtracts revisions that the server has, also from the results of later scans. */
  addConfirmations(revisions: RevisionRef[]): void {
    const all = this.#confirmations.concat(revisions);
    this.#confirmations = this.#isScanning ? all : all.slice(-MAX_CONFIRMATIONS);
    this.#subtract(revisions);
  }

  /** Makes the next scan count only by the records. */
  clearConfirmations(): void {
    this.#confirmations = [];
  }

  #subtract(revisions: RevisionRef[]): void {
    if (!this.#revsById) return;
    for (const { id, rev } of revisions) {
      const otherRevs = this.#revsById.get(id)?.filter((other) => other !== rev) ?? [];
      if (otherRevs.length > 0) this.#revsById.set(id, otherRevs);
      else this.#revsById.delete(id);
    }
  }
}
