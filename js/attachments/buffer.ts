// Collects the bytes of one attachment as they arrive, checks them against the document's stub, and
// converts them to the form that PouchDB stores.
import { allocateBuffer, byteLengthOf, concatBinary } from '../platform/binary.js';
import type { BinaryData, Bytes } from '../platform/binary.js';
import { getNodeModule, isNodeBuild } from '../platform/environment.js';
import { gunzip } from '../platform/gzip.js';
import type { Attachment } from '../protocol/types.js';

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
  /** `undefined` in browsers, which have no native MD5. */
  readonly #md5 = createMd5();
  #digest: string | undefined;

  /** @param expectedLength - The size in bytes, if it is known. */
  constructor(expectedLength?: number) {
    const isPlausible =
      expectedLength !== undefined &&
      expectedLength >= 0 &&
      expectedLength <= MAX_PREALLOCATED_BYTES;
    if (isPlausible) this.#preallocated = allocateBuffer(expectedLength);
  }

  push(chunk: Bytes): void {
    this.#md5?.update(chunk);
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

  /**
   * Whether the bytes are known to have another digest. Always false if this platform computes
   * none.
   *
   * @param expected - A digest in CouchDB's format, such as `md5-rL0Y20zC+Fzt72VPzMSk2A==`.
   */
  contradictsDigest(expected: string | undefined): boolean {
    if (!expected?.startsWith('md5-')) return false;
    const digest = this.#computeDigest();
    return digest !== undefined && digest !== expected;
  }

  /**
   * Returns the data of a multipart part, which holds the bytes as the server stores them.
   *
   * @param encoding - The part's `Content-Encoding`, or an empty string.
   * @throws if the bytes do not match the stub, or cannot be decompressed.
   */
  async finishStored(stub: Attachment, encoding: string): Promise<BinaryData> {
    const isGzipped = encoding === 'gzip';
    if (encoding && !isGzipped && encoding !== 'identity') {
      throw new Error(`unknown encoding ${encoding}`);
    }
    const storedLength = isGzipped ? stub.encoded_length : stub.length;
    assertLength(this.#byteLength, storedLength);
    if (this.contradictsDigest(stub.digest)) throw new Error(`the digest is not ${stub.digest}`);
    if (!isGzipped) return concatBinary(this.#contents(), stub.content_type);

    const data = await gunzip(concatBinary(this.#contents()));
    // If a client uploaded gzipped data, CouchDB reports the compressed size as `length` too. The
    // gzip checksum still protects the data.
    if (stub.length !== storedLength) assertLength(byteLengthOf(data), stub.length);
    return concatBinary([data], stub.content_type);
  }

  /**
   * Returns the data of a response to a GET, which `fetch` has already decompressed.
   *
   * @returns `undefined` if neither the length nor the digest matches the stub.
   */
  finishDecoded(stub: Attachment): BinaryData | undefined {
    const matchesLength = typeof stub.length !== 'number' || this.#byteLength === stub.length;
    const isValid = matchesLength || (this.#md5 && this.#computeDigest() === stub.digest);
    return isValid ? concatBinary(this.#contents(), stub.content_type) : undefined;
  }

  #computeDigest(): string | undefined {
    this.#digest ??= this.#md5 && `md5-${this.#md5.digest('base64')}`;
    return this.#digest;
  }

  #contents(): BinaryData[] {
    return this.#preallocated ? [this.#preallocated.subarray(0, this.#byteLength)] : this.#chunks;
  }
}

function assertLength(actual: number, expected: number | undefined): void {
  if (typeof expected === 'number' && actual !== expected) {
    throw new Error(`received ${actual} bytes instead of ${expected}`);
  }
}

function createMd5() {
  try {
    return getNodeModule('crypto')?.createHash('md5');
  } catch {
    // MD5 is not available in FIPS mode.
    return undefined;
  }
}
