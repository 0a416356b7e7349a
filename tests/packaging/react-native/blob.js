// A `Blob` and a `FileReader` with the limitations of those in React Native. The bytes stay in native
// code, so only `fetch` can put them into a `Blob`, and only a `FileReader` can get them out.

/** @type {WeakMap<Blob, Uint8Array>} */
const contents = new WeakMap();

export class Blob {
  constructor(parts = []) {
    if (parts.length > 0) throw new Error('Creating blobs from bytes is not supported');
  }

  get size() {
    return contents.get(this).length;
  }

  slice(start, end, type) {
    return createNativeBlob(contents.get(this).slice(start, end), type);
  }
}

export class FileReader {
  /** @param {Blob} blob */
  readAsArrayBuffer(blob) {
    setImmediate(() => {
      this.result = contents.get(blob).slice().buffer;
      this.onloadend({ target: this });
    });
  }
}

/**
 * @param {Uint8Array} bytes
 * @param {string} [type]
 */
export function createNativeBlob(bytes, type = '') {
  const blob = Object.assign(new Blob(), { type });
  contents.set(blob, new Uint8Array(bytes));
  return blob;
}
