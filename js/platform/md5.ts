// Computes MD5 hashes, natively in Node and with a library elsewhere. Web Crypto has no MD5.
import { md5 } from '@noble/hashes/legacy.js';
import { type BinaryData, byteLengthOf, type Bytes, readBytes } from './binary.ts';
import { getNodeModule } from './environment.ts';

/** A `Blob` is hashed in slices of this size, so that each takes only a few milliseconds. */
const SLICE_BYTES = 1024 * 1024;

export class Md5 {
  readonly #hash = createNativeHash() ?? md5.create();

  update(bytes: Bytes): void {
    // The library rejects a `Buffer` from another realm, as under Jest.
    this.#hash.update(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength));
  }

  /** Returns the hash in CouchDB's format, such as `md5-rL0Y20zC+Fzt72VPzMSk2A==`. Call it last. */
  finish(): string {
    return `md5-${btoa(String.fromCharCode(...Array.from(this.#hash.digest())))}`;
  }
}

/** Returns the digest in CouchDB's format. Rejects if the platform cannot read a `Blob`. */
export async function computeDigest(data: BinaryData): Promise<string> {
  const md5 = new Md5();
  const byteLength = byteLengthOf(data);
  for (let offset = 0; offset < byteLength; offset += SLICE_BYTES) {
    const slice = data.slice(offset, Math.min(offset + SLICE_BYTES, byteLength));
    md5.update(await readBytes(slice));
  }
  return md5.finish();
}

function createNativeHash() {
  try {
    return getNodeModule('crypto')?.createHash('md5');
  } catch {
    // MD5 is not available in FIPS mode.
    return undefined;
  }
}
