// Tests reading React Native's `Blob`, which has no `arrayBuffer` method.

import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { computeDigest } from '../../../../js/platform/md5.ts';
import { encodeBase64 } from '../../../../js/platform/binary.ts';

/**
 * @param {Buffer} bytes
 * @returns {any}
 */
function createBlob(bytes) {
  const slice = (start, end) => createBlob(bytes.subarray(start, end));
  return { size: bytes.length, slice, bytesForReader: bytes };
}

class FileReader {
  /** @type {ArrayBuffer | null} */
  result = null;
  onloadend = () => {};

  readAsArrayBuffer({ bytesForReader }) {
    this.result = Uint8Array.from(bytesForReader).buffer;
    queueMicrotask(() => this.onloadend());
  }
}

test('hashes and encodes a Blob that only a FileReader can read', async (t) => {
  Object.assign(globalThis, { FileReader });
  t.after(() => Reflect.deleteProperty(globalThis, 'FileReader'));
  const bytes = randomBytes(2_500_000);
  const base64 = bytes.toString('base64');
  const md5 = createHash('md5').update(base64, 'base64').digest('base64');

  assert.equal(await computeDigest(createBlob(bytes)), `md5-${md5}`);
  assert.equal(await encodeBase64(createBlob(bytes)), base64);
});
