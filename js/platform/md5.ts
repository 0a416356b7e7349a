// Computes MD5 hashes, natively in Node and with a library elsewhere. Web Crypto has no MD5.
import { md5 } from '@noble/hashes/legacy.js';
import type { Bytes } from './binary.js';
import { getNodeModule } from './environment.js';

export class Md5 {
  readonly #hash = createNativeHash() ?? md5.create();

  update(bytes: Bytes): void {
    // The library rejects a `Buffer` from another realm, as under Jest.
    this.#hash.update(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength));
  }

  /** Returns the hash in base64. No method may be called afterwards. */
  finish(): string {
    return btoa(String.fromCharCode(...Array.from(this.#hash.digest())));
  }
}

function createNativeHash() {
  try {
    return getNodeModule('crypto')?.createHash('md5');
  } catch {
    // MD5 is not available in FIPS mode.
    return undefined;
  }
}
