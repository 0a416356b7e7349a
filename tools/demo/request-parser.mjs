// Finds the HTTP/1.1 requests in a byte stream, so that the latency proxy can count them. Bodies
// are skipped, not stored. If the stream is malformed, the rest of it is ignored.

/** A longer header section, in bytes, marks the stream as malformed. */
const MAX_HEADER_BYTES = 256 * 1024;

/** An incremental parser for the client-to-server side of one connection. */
export class RequestParser {
  #onRequest;
  /** @type {'headers' | 'body' | 'chunk-size' | 'trailers' | 'malformed'} */
  #state = 'headers';
  /** @type {Buffer} */
  #unparsed = Buffer.alloc(0);
  /** Bytes left in the current body or chunk. */
  #remainingBytes = 0;
  #isChunked = false;

  /** @param {(method: string, path: string) => void} onRequest - Called after the headers. */
  constructor(onRequest) {
    this.#onRequest = onRequest;
  }

  /**
   * Parses the next part of the stream.
   *
   * @param {Buffer} data
   */
  write(data) {
    if (this.#state === 'malformed') return;
    /** @type {any[]} */
    const parts = [this.#unparsed, data];
    this.#unparsed = this.#unparsed.length > 0 ? Buffer.concat(parts) : data;
    let madeProgress = true;
    while (madeProgress && this.#unparsed.length > 0) madeProgress = this.#parseNext();
  }

  /** @returns {boolean} False if parsing cannot continue with the data received so far. */
  #parseNext() {
    switch (this.#state) {
      case 'headers':
        return this.#parseHeaders();
      case 'body':
        return this.#skipBody();
      case 'chunk-size':
        return this.#parseChunkSize();
      case 'trailers':
        return this.#skipTrailer();
      case 'malformed':
        return false;
    }
  }

  #parseHeaders() {
    const headers = this.#readUntil('\r\n\r\n');
    if (headers === undefined) {
      if (this.#unparsed.length > MAX_HEADER_BYTES) this.#state = 'malformed';
      return false;
    }
    const [, method, path] = /^([A-Z]+) (\S+) HTTP\/1/.exec(headers.trimStart()) ?? [];
    if (!method) {
      this.#state = 'malformed';
      return false;
    }
    this.#onRequest(method, path);
    this.#isChunked = /^transfer-encoding:.*chunked/im.test(headers);
    this.#remainingBytes = Number(/^content-length: *(\d+)/im.exec(headers)?.[1] ?? 0);
    if (this.#isChunked) this.#state = 'chunk-size';
    else if (this.#remainingBytes > 0) this.#state = 'body';
    return true;
  }

  #skipBody() {
    const skippedBytes = Math.min(this.#remainingBytes, this.#unparsed.length);
    this.#unparsed = this.#unparsed.subarray(skippedBytes);
    this.#remainingBytes -= skippedBytes;
    if (this.#remainingBytes === 0) this.#state = this.#isChunked ? 'chunk-size' : 'headers';
    return true;
  }

  #parseChunkSize() {
    const line = this.#readUntil('\r\n');
    if (line === undefined) return false;
    // An empty line is the CRLF that ends the previous chunk.
    if (line === '') return true;
    this.#remainingBytes = parseInt(line, 16);
    this.#state = this.#remainingBytes > 0 ? 'body' : 'trailers';
    return true;
  }

  #skipTrailer() {
    const line = this.#readUntil('\r\n');
    if (line === '') this.#state = 'headers';
    return line !== undefined;
  }

  /**
   * Consumes and returns the text before `delimiter`, or `undefined` if it has not arrived yet.
   *
   * @param {string} delimiter
   */
  #readUntil(delimiter) {
    const index = this.#unparsed.indexOf(delimiter);
    if (index < 0) return undefined;
    const text = this.#unparsed.toString('latin1', 0, index);
    this.#unparsed = this.#unparsed.subarray(index + delimiter.length);
    return text;
  }
}
