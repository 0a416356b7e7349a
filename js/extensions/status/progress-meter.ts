// Estimates how much of one direction's backlog is transferred, for `fastSync.status`.
//
// The feed only counts changes. Each one is weighed with the average size of the documents so far.
// Attachments are added once their stubs are read, and count while their bytes arrive.
import type { RevisionSet } from '../../protocol/revision-set.ts';
import type { DocLeaves, LackingFiles } from '../../protocol/types.ts';

/** The size of a document until one has been read. */
const ASSUMED_DOC_BYTES = 1_000;

/** The minimum time between two reports of arriving data. */
const REPORT_INTERVAL_MS = 100;

/** The time for fewer bytes is mostly latency, and says little about a large transfer. */
const MIN_RATE_SAMPLE_BYTES = 256 * 1024;

/** A smaller sample is only extrapolated to this many times its size. */
const MAX_EXTRAPOLATION = 10;

interface PendingFile {
  rev: string;
  digest: string | undefined;
  bytes: number;
  isLarge: boolean;
}

interface PendingFileCounts {
  pendingBytes: number;
  /** The size of the attachments of the largest document. */
  maxDocBytes: number;
  largeDocs: number;
  largeFiles: Estimate['largeFiles'];
}

interface RateSample {
  time: number;
  doneBytes: number;
}

export interface Estimate {
  totalChanges: number;
  pendingChanges: number;
  doneBytes: number;
  totalBytes: number;
  hasPendingFiles: boolean;
  /** `null` while the speed is unknown. */
  remainingSeconds: number | null;
  /** The pending attachments of revisions that count as files. */
  largeFiles: { count: number; bytes: number };
  /** The pending changes that neither have such attachments nor wait for them. */
  otherChanges: number;
  /** Those of them that are being compared, and may only be echoes. */
  uncomparedChanges: number;
}

/** The counts that start again with each backlog. */
function createBacklog(earlierChanges: number) {
  return {
    earlierChanges,
    readDocs: 0,
    readBytes: 0,
    presentDocs: 0,
    fileBytes: 0,
    reportedBytes: 0,
  };
}

export class ProgressMeter {
  readonly #listener: () => void;
  #reportedAt = -Infinity;

  #changesBeforeBatch = 0;
  #changesInBatch = 0;
  /** `null` if the source does not report how many changes are left. */
  #changesAfterBatch: number | null = null;
  /** The documents of the current batch that are not done. */
  readonly #unwrittenIds = new Set<string>();
  /** Set from the start of an attempt until its first batch, which may repeat earlier changes. */
  #isNewAttempt = false;
  /** The rows of the current batch until its diff. */
  #uncomparedRows: DocLeaves[] = [];

  #backlog = createBacklog(0);
  /** The attachments that are not written yet, by document ID. */
  readonly #files = new Map<string, PendingFile[]>();
  /** By digest, because equal attachments share a download. */
  readonly #arrivedBytes = new Map<string | undefined, number>();
  /** The documents that are not written although their batches are finished. */
  readonly #waitingIds = new Set<string>();
  /** Those of them that only wait for the files of other documents. */
  readonly #heldIds = new Set<string>();
  /** The first and the latest progress of the attempt. The time before the first was only waiting. */
  #rateSamples: { first: RateSample; last: RateSample } | undefined;

  /** @param listener - Is called when the estimate may have changed. */
  constructor(listener: () => void) {
    this.#listener = listener;
  }

  /** The changes that were written, found on the target or skipped. */
  get #processedChanges(): number {
    return this.#changesBeforeBatch + this.#changesInBatch - this.#unwrittenIds.size;
  }

  /** Call this when everything so far is transferred. */
  startBacklog(): void {
    this.#backlog = createBacklog(this.#processedChanges);
    this.#files.clear();
    this.#waitingIds.clear();
    this.#heldIds.clear();
    this.#rateSamples = undefined;
  }

  startAttempt(): void {
    this.#isNewAttempt = true;
    this.#rateSamples = undefined;
  }

  /** @param changesAfterBatch - `null` if the source does not report it. */
  startBatch(rows: DocLeaves[], changesAfterBatch: number | null): void {
    const totalChanges = this.#totalChanges;
    if (!this.#isNewAttempt) {
      this.#changesBeforeBatch += this.#changesInBatch;
    } else if (totalChanges !== null && changesAfterBatch !== null) {
      // The attempt resumed at an earlier checkpoint. Keep the total, and move the position back.
      const position = totalChanges - rows.length - changesAfterBatch;
      this.#changesBeforeBatch = Math.max(this.#backlog.earlierChanges, position);
    }
    this.#isNewAttempt = false;
    this.#changesInBatch = rows.length;
    this.#uncomparedRows = rows;
    this.#changesAfterBatch = changesAfterBatch;
    this.#unwrittenIds.clear();
    for (const { id } of rows) this.#unwrittenIds.add(id);
    this.#report();
  }

  /** @param skippedIds - Those of the batch's documents that are left to a second pass. */
  finishBatch(ids: string[], skippedIds: ReadonlySet<string>): void {
    for (const id of ids) {
      this.#unwrittenIds.delete(id);
      const isFile = this.#files.get(id)?.some(({ isLarge }) => isLarge);
      if (!skippedIds.has(id) || !isFile) this.#setFiles(id, []);
      if (skippedIds.has(id)) this.#waitingIds.add(id);
      if (skippedIds.has(id) && !isFile) this.#heldIds.add(id);
    }
    const files = Array.from(this.#files.values()).flat();
    const unusedDigests = new Set(this.#arrivedBytes.keys());
    for (const { digest } of files) unusedDigests.delete(digest);
    for (const digest of unusedDigests) this.#arrivedBytes.delete(digest);
    this.#report();
  }

  /** Updates the number of remaining changes between two batches. */
  setChangesAfterBatch(count: number): void {
    if (count === this.#changesAfterBatch) return;
    this.#changesAfterBatch = count;
    this.#report();
  }

  /** Sets the size of the backlog with its attachments, if the source has reported it. */
  setReportedBytes(byteCount: number): void {
    this.#backlog.reportedBytes = byteCount;
  }

  /** @param failed - The documents that could not be compared. */
  recordDiff(rows: DocLeaves[], missing: RevisionSet, failed: { id: string }[]): void {
    if (rows === this.#uncomparedRows) this.#uncomparedRows = [];
    const failedIds = new Set(failed.map(({ id }) => id));
    for (const { id } of rows) {
      if (failedIds.has(id) || missing.hasDocument(id)) continue;
      this.#backlog.presentDocs += 1;
      if (!this.#files.has(id)) this.#unwrittenIds.delete(id);
    }
  }

  /** Counts documents that were read with stubs. Call {@link expectFiles} for them first. */
  recordRead(count: number, byteCount: number): void {
    this.#backlog.readDocs += count;
    this.#backlog.readBytes += byteCount;
    this.#report();
  }

  expectFiles({ revision: { id, rev }, history, files: added, isLarge }: LackingFiles): void {
    // A skipped document is read again for its transfer, and is still a file then.
    if (!isLarge && this.#waitingIds.has(id)) return;
    // It now waits for a file of its own.
    this.#heldIds.delete(id);
    const earlier = this.#files.get(id) ?? [];
    const files = earlier.filter((file) => !history.includes(file.rev));
    for (const { digest, bytes } of added) files.push({ rev, digest, bytes, isLarge });
    this.#backlog.fileBytes += totalBytesOf(files) - totalBytesOf(earlier);
    this.#setFiles(id, files);
  }

  /** @param byteCount - How much of the attachment has arrived in total. */
  recordArrived(digest: string | undefined, byteCount: number): void {
    if (digest) this.#arrivedBytes.set(digest, byteCount);
    if (performance.now() - this.#reportedAt >= REPORT_INTERVAL_MS) this.#report();
  }

  recordWritten(revisions: { id: string; rev: string }[]): void {
    for (const { id, rev } of revisions) {
      // The feed may have brought a later revision with files of its own.
      const otherFiles = this.#files.get(id)?.filter((file) => file.rev !== rev);
      if (otherFiles) this.#setFiles(id, otherFiles);
      if (!this.#files.has(id)) this.#unwrittenIds.delete(id);
    }
    this.#report();
  }

  /** Returns `undefined` while the number of changes is unknown. */
  estimate(): Estimate | undefined {
    if (this.#totalChanges === null) return undefined;
    const { earlierChanges, readDocs, readBytes, fileBytes } = this.#backlog;
    const totalChanges = this.#totalChanges - earlierChanges;
    const doneChanges = this.#processedChanges - earlierChanges;
    const pendingChanges = totalChanges - doneChanges + this.#waitingIds.size;

    const { pendingBytes, maxDocBytes, largeDocs, largeFiles } = this.#countPendingFiles();
    const docBytes = readBytes > 0 && readDocs > 0 ? readBytes / readDocs : ASSUMED_DOC_BYTES;
    const doneBytes = doneChanges * docBytes + fileBytes - pendingBytes;
    const totalBytes = this.#estimateTotalBytes(totalChanges, doneChanges, docBytes);
    this.#sampleRate(doneBytes, totalBytes);
    return {
      totalChanges,
      pendingChanges: Math.min(pendingChanges, totalChanges),
      doneBytes,
      totalBytes,
      hasPendingFiles: pendingBytes > 0,
      remainingSeconds: pendingChanges > 0 ? this.#estimateSeconds(totalBytes, maxDocBytes) : 0,
      largeFiles,
      otherChanges: Math.max(0, pendingChanges - largeDocs - this.#heldIds.size),
      uncomparedChanges: this.#uncomparedRows.length,
    };
  }

  /** All changes of the replication, including future batches. */
  get #totalChanges(): number | null {
    if (this.#changesAfterBatch === null) return null;
    return this.#changesBeforeBatch + this.#changesInBatch + this.#changesAfterBatch;
  }

  #countPendingFiles(): PendingFileCounts {
    const largeFiles = { count: 0, bytes: 0 };
    const counts = { pendingBytes: 0, maxDocBytes: 0, largeDocs: 0, largeFiles };
    for (const files of this.#files.values()) {
      if (files.some(({ isLarge }) => isLarge)) counts.largeDocs += 1;
      counts.maxDocBytes = Math.max(counts.maxDocBytes, totalBytesOf(files));
      for (const { bytes, digest, isLarge } of files) {
        const pendingBytes = Math.max(0, bytes - (this.#arrivedBytes.get(digest) ?? 0));
        counts.pendingBytes += pendingBytes;
        if (!isLarge) continue;
        largeFiles.count += 1;
        largeFiles.bytes += pendingBytes;
      }
    }
    return counts;
  }

  /** Without a reported size, unread documents are assumed to have as many files as the others. */
  #estimateTotalBytes(totalChanges: number, doneChanges: number, docBytes: number): number {
    const { readDocs, presentDocs, fileBytes, reportedBytes } = this.#backlog;
    const knownBytes = totalChanges * docBytes + fileBytes;
    const seenChanges = Math.max(readDocs + presentDocs, doneChanges, 1);
    if (seenChanges >= totalChanges) return knownBytes;
    if (reportedBytes > 0) return Math.max(knownBytes, reportedBytes);
    return knownBytes + (fileBytes / seenChanges) * (totalChanges - seenChanges);
  }

  /** The time during which this direction has nothing to transfer does not count. */
  #sampleRate(doneBytes: number, totalBytes: number): void {
    if (doneBytes <= 0 || doneBytes >= totalBytes) {
      this.#rateSamples = undefined;
    } else if (doneBytes !== this.#rateSamples?.last.doneBytes) {
      const last = { time: performance.now(), doneBytes };
      this.#rateSamples = { first: this.#rateSamples?.first ?? last, last };
    }
  }

  /** Returns `null` if too little was measured, or if the transfer should have ended by now. */
  #estimateSeconds(totalBytes: number, maxDocBytes: number): number | null {
    if (!this.#rateSamples) return null;
    const { first, last } = this.#rateSamples;
    const measuredBytes = last.doneBytes - first.doneBytes;
    const remainingBytes = totalBytes - last.doneBytes;
    if (measuredBytes < Math.min(MIN_RATE_SAMPLE_BYTES, remainingBytes / MAX_EXTRAPOLATION))
      return null;
    // An upload shows no progress until it ends, so it may have taken most of the measured time.
    const showsProgress = this.#arrivedBytes.size > 0;
    if (!showsProgress && measuredBytes < maxDocBytes) return null;

    const endTime = last.time + (remainingBytes / measuredBytes) * (last.time - first.time);
    const remainingMs = endTime - performance.now();
    return remainingMs > 0 ? remainingMs / 1000 : null;
  }

  #setFiles(id: string, files: PendingFile[]): void {
    if (files.length > 0) {
      this.#files.set(id, files);
    } else {
      this.#files.delete(id);
      this.#waitingIds.delete(id);
      this.#heldIds.delete(id);
    }
  }

  #report(): void {
    this.#reportedAt = performance.now();
    this.#listener();
  }
}

function totalBytesOf(files: { bytes: number }[]): number {
  return files.reduce((sum, { bytes }) => sum + bytes, 0);
}
