// Documents with attachments, and a fault that damages one of them in any kind of response.

import { serializeBody } from '../../tools/servers/fake-couchdb/http.mjs';
import { makeDocs } from './fixtures.mjs';

const PHOTO_BYTES = 1500;

/** The content of the first document's attachment, raw and in base64. */
const FIRST_PHOTO = /A{1500}|(?:QUFB){500}/;

/**
 * Creates up to 26 documents with one attachment, which repeats one letter.
 *
 * @param {number} count
 * @param {{ name?: string, contentType?: string }} [options]
 */
export function makeDocsWithPhoto(count, { name = 'photo', contentType = 'image/jpeg' } = {}) {
  return makeDocs(count).map((doc, index) => {
    const data = Buffer.alloc(PHOTO_BYTES, 'A'.charCodeAt(0) + index).toString('base64');
    return { ...doc, _attachments: { [name]: { content_type: contentType, data } } };
  });
}

/**
 * Changes one byte of the first document's attachment, in another place each time.
 *
 * @param {any} couch - A fake CouchDB.
 * @param {number} [times] - The number of responses to damage.
 * @returns {{ count: number }} Counts the damaged responses.
 */
export function damagePhoto(couch, times = 1) {
  const damage = { count: 0 };
  function after(response) {
    const body = Buffer.from(serializeBody(response.body ?? ''));
    const offset = body.toString('latin1').search(FIRST_PHOTO);
    if (offset < 0 || damage.count >= times) return response;
    damage.count += 1;
    // A change to the last character of a base64 group would equal one to a raw byte.
    body[offset + damage.count * 4] += 1;
    return { ...response, body };
  }
  couch.faults.add({ when: { path: /./ }, times: Infinity, action: { name: 'damage', after } });
  return damage;
}
