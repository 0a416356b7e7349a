// Collects the bytes of one attachment as they arrive, checks them against the document's stub, and
// converts them to the form that PouchDB stores.
import { maxBytesWith } from '../../../http/size-limits.ts';
import {
  allocateBuffer,
  type BinaryData,
  byteLengthOf,
  type Bytes,
  concatBinary,
  isBytes,
  readBytes,
} from '../../../platform/binary.ts';
import { isNodeBuild } from '../../../platform/environment.ts';
import { gunzip } from '../../../platform/gzip.ts';
import { Md5 } from '../../../platform/md5.ts';
import type { Attachment } from '../../../protocol/types.ts';
import { findMismatch, type ReceivedData } from './integrity.ts';

/** In browsers, chunks move into a `Blob` at this size, because a `Blob` can be kept on disk. */
const BLOB_THRESHOLD_BYTES = 4 * 1024 * 1024;

/** A larger announced length may be wrong, so no memory is allocated for it in advance. */
const MAX_PREALLOCATED_BYTES = 1024 * 1024 * 1024;

export class AttachmentBuffer {
  #byteLength = 0;
  /** In Node, the chunks are copied into this buffer as long as they fit. */
  #preallocated: Bytes | undefined;
  #chunks: BinaryData[] = [];
  #bytesSinceLastBlob = 0;
  readonly #md5 = new Md5();

  /** @param expectedLength - The size in bytes, if it is known. */
  constructor(expectedLength?: number) {
    const isPlausible =
      expectedLength !== undefined &&
      expectedLength >= 0 &&
      expectedLength <= MAX_PREALLOCATED_BYTES;
    if (isPlausible) this.#preallocated = allocateBuffer(expectedLength);
  }

  get byteLength(): number {
    return this.#byteLength;
  }

  push(chunk: Bytes): void {
    this.#md5.update(chunk);
    const offset = this.#byteLength;
    this.#byteLength += chunk.byteLength;
    if (this.#preallocated) {
      if (this.#byteLength <= this.#preallocated.length) {
        this.#preallocated.set(chunk, offset);
        return;
      }
      this.#chunks.push(this.#preallocated.subarray(0, offset));
      this.#preallocated = undefined;
    }
    this.#chunks.push(chunk);
    this.#bytesSinceLastBlob += chunk.byteLength;
    if (!isNodeBuild() && this.#bytesSinceLastBlob >= BLOB_THRESHOLD_BYTES) {
      this.#chunks = [new Blob(this.#chunks)];
      this.#bytesSinceLastBlob = 0;
    }
  }

  /** Returns the bytes as they have arrived, and their digest. It can only be called once. */
  finish(contentType: string | undefined): { data: BinaryData; digest: string } {
    return { data: concatBinary(this.#contents(), contentType), digest: this.#md5.finish() };
  }

  /**
   * Like {@link finish}, for a multipart part, which holds the bytes as the server stores them.
   *
   * @param encoding - The part's `Content-Encoding`, or an empty string.
   * @throws if the bytes cannot be decompressed, or then exceed their size limit.
   */
  async finishStored(stub: Attachment, encoding: string): Promise<ReceivedData> {
    if (!encoding || encoding === 'identity') {
      const { data, digest } = this.finish(stub.content_type);
      const mismatch = findMismatch(stub, { byteLength: this.#byteLength, digest }, false);
      return { data, digest, mismatch };
    }
    if (encoding !== 'gzip') throw new Error(`unknown encoding ${encoding}`);
    // Decompressing verifies gzip's own checksum, which also works if the digest is not CouchDB's.
    const bytes = await gunzip(await this.#toBytes(), maxBytesWith([stub]));
    const decoded = concatBinary([bytes], stub.content_type);
    const actual = { byteLength: byteLengthOf(decoded), digest: undefined };
    return { data: decoded, mismatch: findMismatch(stub, actual, true) };
  }

  /** Avoids a `Blob` if it can. In Chromium, creating one takes longer than decompressing a note. */
  async #toBytes(): Promise<Bytes> {
    const chunks = this.#contents();
    const [first] = chunks;
    return chunks.length === 1 && isBytes(first) ? first : readBytes(concatBinary(chunks));
  }

  #contents(): BinaryData[] {
    return this.#preallocated ? [this.#preallocated.subarray(0, this.#byteLength)] : this.#chunks;
  }
}
