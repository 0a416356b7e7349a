// Keeps the start of interrupted attachment downloads, for all attempts of a call.
import type { Attachment } from '../../../protocol/types.ts';
import type { AttachmentBuffer } from './attachment-buffer.ts';

export interface PartialDownload {
  readonly digest: string;
  readonly buffer: AttachmentBuffer;
  /** The size of the whole attachment, which the buffer may have allocated. */
  readonly totalBytes: number;
  /** The size of all attachments that its revision lacks. */
  readonly revisionBytes: number;
  /** The requests for the rest that have delivered nothing, although the server responds. */
  failureCount: number;
}

export class PartialDownloads {
  readonly #maxBufferBytes: number;
  /** By digest, the oldest first. */
  readonly #partials = new Map<string, PartialDownload>();
  #isClosed = false;

  constructor(maxBufferBytes: number) {
    this.#maxBufferBytes = maxBufferBytes;
  }

  has({ digest = '' }: Attachment): boolean {
    return this.#partials.has(digest);
  }

  /** Removes the download, so that only one request appends to it. */
  take({ digest = '' }: Attachment): PartialDownload | undefined {
    const partial = this.#partials.get(digest);
    this.#partials.delete(digest);
    return partial;
  }

  keep(partial: PartialDownload): void {
    if (this.#isClosed) return;
    this.#partials.set(partial.digest, partial);
    for (const digest of this.#partials.keys()) {
      if (this.#isWithinLimit) return;
      this.#partials.delete(digest);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#partials.clear();
  }

  /** The limit is what the planner may have in flight: a full buffer, and one revision of any size. */
  get #isWithinLimit(): boolean {
    const partials = Array.from(this.#partials.values());
    const usedBytes = partials.reduce((sum, { totalBytes }) => sum + totalBytes, 0);
    return partials.some(({ revisionBytes }) => usedBytes <= this.#maxBufferBytes + revisionBytes);
  }
}
