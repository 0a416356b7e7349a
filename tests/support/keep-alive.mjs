// Faults for the responses that node-fetch 2 misreads on a kept-alive connection.

import { gzip } from '../../tools/servers/fake-couchdb/bytes.mjs';
import { serializeBody } from '../../tools/servers/fake-couchdb/http.mjs';

/**
 * Returns an action that sends a response in chunks, as CouchDB does with lists.
 *
 * @param {object} [options]
 * @param {boolean} [options.isCompressed] Compress it too, as nginx does with `gzip on`.
 * @param {boolean} [options.breaksOff] Close the connection instead of sending the last, empty
 *   chunk. The JSON is complete, so only the HTTP client can notice that.
 */
export function chunked({ isCompressed = false, breaksOff = false } = {}) {
  function after(response) {
    const changed = { ...response, chunked: true, resetAfterBody: breaksOff };
    if (!isCompressed || response.stream) return changed;
    const headers = {
      'Content-Type': 'application/json',
      ...response.headers,
      'Content-Encoding': 'gzip',
    };
    return { ...changed, headers, body: gzip(serializeBody(response.body ?? ''), 1) };
  }
  return { name: 'chunked', after };
}

/** The values of `isCompressed`, by their names in the title of a test. */
export const ENCODINGS = Object.entries({ uncompressed: false, compressed: true });
