// Estimates how much of one direction's backlog is transferred, for `fastSync.status`.
//
// The feed only counts changes. Each one is weighed with the average size of the documents so far.
// Attachments are added once their stubs are read, and count while their bytes arrive.

/** The size of a document until one has been read. */
const ASSUMED_DOC_BYTES = 1_000;

/** The minimum time between two reports of arriving data. */
const REPORT_INTERVAL_MS = 100;

/** The attachments of one revision that have to be transferred. */
export interface LackingFiles {
  revision: { id: string; rev: string };
  /** The revision and its ancestors. */
  history: string[];
  files: { digest: string | undefined; bytes: number }[];
  /** Whether the revision counts as a file for the app, rather than as a note. */
  isLarge: boolean;
}

interface PendingFile {
  rev: string;
  digest: string | undefined;
  bytes: number;
  arrivedBytes: number;
  isLarge: boolean;
}

export interface Estimate {
  totalChanges: number;
  pendingChanges: number;
  doneBytes: number;
  totalBytes: number;
  hasPendingFiles: boolean;
  /** `null` until the speed is known. */
  remainingSeconds: number | null;
  /** `null` while other changes are pending too. */
  filesLeft: { count: number; bytes: number } | null;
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
  #listener: (() => void) | undefined;
  #reportedAt = -Infinity;

  #changesBeforeBatch = 0;
  #changesInBatch = 0;
  /** `null` if the source does not report how many changes are left. */
  #changesAfterBatch: number | null = null;
  /** Documents of the current batch that were written or found on the target. */
  #docsDoneInBatch = 0;
  /** Set from the start of an attempt until its first batch, which may repeat earlier changes. */
  #isNewAttempt = false;
  #hasRetries = false;

  #backlog = createBacklog(0);
  /** The attachments that are not written yet, by document ID. */
  readonly #files = new Map<string, PendingFile[]>();
  /** The documents with pending files whose batches are finished. */
  readonly #deferredIds = new Set<string>();
  /** The state after the first bytes of the attempt. The time before that was only waiting. */
  #rateBaseline: { time: number; doneBytes: number } | undefined;

  /** The changes that were written, found on the target or deferred. */
  get processedChanges(): number {
    // A change with conflicts results in several documents.
    return this.#changesBeforeBatch + Math.min(this.#changesInBatch, this.#docsDoneInBatch);
  }

  /** `listener` is called when the estimate may have changed. */
  setListener(listener: () => void): void {
    this.#listener = listener;
  }

  /** Call this when everything so far is transferred. */
  startBacklog(): void {
    this.#backlog = createBacklog(this.processedChanges);
    this.#files.clear();
    this.#deferredIds.clear();
    this.#rateBaseline = undefined;
  }

  startAttempt(): void {
    this.#isNewAttempt = true;
    this.#rateBaseline = undefined;
  }

  /** @param changesAfterBatch - `null` if the source does not report it. */
  startBatch(changeCount: number, changesAfterBatch: number | null): void {
    const totalChanges = this.#totalChanges;
    if (!this.#isNewAttempt) {
      this.#changesBeforeBatch += this.#changesInBatch;
    } else if (totalChanges !== null && changesAfterBatch !== null) {
      // The attempt resumed at an earlier checkpoint. Keep the total, and move the position back.
      const position = totalChanges - changeCount - changesAfterBatch;
      this.#changesBeforeBatch = Math.max(this.#backlog.earlierChanges, position);
    }
    this.#isNewAttempt = false;
    this.#changesInBatch = changeCount;
    this.#changesAfterBatch = changesAfterBatch;
    this.#docsDoneInBatch = 0;
    this.#report();
  }

  finishBatch(
    docs: { id: string; isDeferred: boolean }[],
    { hasRetries }: { hasRetries: boolean },
  ): void {
    for (const { id, isDeferred } of docs) {
      if (!isDeferred) this.#setFiles(id, []);
      else if (this.#files.has(id)) this.#deferredIds.add(id);
    }
    this.#docsDoneInBatch = this.#changesInBatch;
    this.#hasRetries = hasRetries;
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

  /** Counts documents that the target already had. */
  recordPresent(count: number): void {
    this.#docsDoneInBatch += count;
    this.#backlog.presentDocs += count;
  }

  /** Counts documents that were read with attachment stubs. */
  recordRead(count: number, byteCount: number): void {
    this.#backlog.readDocs += count;
    this.#backlog.readBytes += byteCount;
  }

  expectFiles({ revision: { id, rev }, history, files: added, isLarge }: LackingFiles): void {
    // A deferred revision is read again for its transfer, and is still a file then.
    if (!isLarge && this.#deferredIds.has(id)) return;
    const earlier = this.#files.get(id) ?? [];
    const files = earlier.filter((file) => !history.includes(file.rev));
    for (const { digest, bytes } of added) {
      const arrivedBytes = earlier.find((file) => file.digest === digest)?.arrivedBytes ?? 0;
      files.push({ rev, digest, bytes, arrivedBytes, isLarge });
    }
    this.#backlog.fileBytes += totalBytesOf(files) - totalBytesOf(earlier);
    this.#setFiles(id, files);
  }

  /** @param byteCount - How much of the attachment has arrived in total. */
  recordArrived(id: string, digest: string | undefined, byteCount: number): void {
    for (const file of this.#files.get(id) ?? []) {
      if (file.digest === digest) file.arrivedBytes = Math.min(byteCount, file.bytes);
    }
    if (performance.now() - this.#reportedAt >= REPORT_INTERVAL_MS) this.#report();
  }

  recordWritten(revisions: { id: string; rev: string }[]): void {
    for (const { id, rev } of revisions) {
      if (!this.#deferredIds.has(id)) this.#docsDoneInBatch += 1;
      const otherFiles = this.#files.get(id)?.filter((file) => file.rev !== rev);
      this.#setFiles(id, otherFiles ?? []);
    }
    this.#report();
  }

  /** Returns `undefined` while the number of changes is unknown. */
  estimate(): Estimate | undefined {
    if (this.#totalChanges === null) return undefined;
    const { earlierChanges, readDocs, readBytes, fileBytes } = this.#backlog;
    const totalChanges = this.#totalChanges - earlierChanges;
    const doneChanges = this.processedChanges - earlierChanges;
    const pendingChanges = totalChanges - doneChanges + this.#deferredIds.size;

    const { pendingBytes, largeDocs, largeFiles } = this.#countPendingFiles();
    const docBytes = readBytes > 0 && readDocs > 0 ? readBytes / readDocs : ASSUMED_DOC_BYTES;
    const doneBytes = doneChanges * docBytes + fileBytes - pendingBytes;
    const totalBytes = this.#estimateTotalBytes(totalChanges, doneChanges, docBytes);
    const areOnlyFilesLeft = pendingChanges <= largeDocs && !this.#hasRetries;
    return {
      totalChanges,
      pendingChanges: Math.min(pendingChanges, totalChanges),
      doneBytes,
      totalBytes,
      hasPendingFiles: pendingBytes > 0,
      remainingSeconds: this.#estimateSeconds(doneBytes, totalBytes),
      filesLeft: areOnlyFilesLeft ? { count: largeFiles, bytes: pendingBytes } : null,
    };
  }

  /** All changes of the replication, including future batches. */
  get #totalChanges(): number | null {
    if (this.#changesAfterBatch === null) return null;
    return this.#changesBeforeBatch + this.#changesInBatch + this.#changesAfterBatch;
  }

  #countPendingFiles(): { pendingBytes: number; largeDocs: number; largeFiles: number } {
    const counts = { pendingBytes: 0, largeDocs: 0, largeFiles: 0 };
    for (const files of this.#files.values()) {
      if (files.some(({ isLarge }) => isLarge)) counts.largeDocs += 1;
      for (const { bytes, arrivedBytes, isLarge } of files) {
        counts.pendingBytes += bytes - arrivedBytes;
        if (isLarge) counts.largeFiles += 1;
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

  #estimateSeconds(doneBytes: number, totalBytes: number): number | null {
    if (doneBytes >= totalBytes) return 0;
    if (doneBytes <= 0) return null;
    const time = performance.now();
    this.#rateBaseline ??= { time, doneBytes };
    const elapsedMs = time - this.#rateBaseline.time;
    const transferredBytes = doneBytes - this.#rateBaseline.doneBytes;
    if (elapsedMs <= 0 || transferredBytes <= 0) return null;
    return ((totalBytes - doneBytes) / transferredBytes) * (elapsedMs / 1000);
  }

  #setFiles(id: string, files: PendingFile[]): void {
    if (files.length > 0) {
      this.#files.set(id, files);
    } else {
      this.#files.delete(id);
      this.#deferredIds.delete(id);
    }
  }

  #report(): void {
    this.#reportedAt = performance.now();
    this.#listener?.();
  }
}

export function totalBytesOf(files: { bytes: number }[]): number {
  return files.reduce((sum, { bytes }) => sum + bytes, 0);
}
