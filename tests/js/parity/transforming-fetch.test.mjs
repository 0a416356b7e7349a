// An app's `fetch` may decrypt responses. However it returns the result, the plugin must store what
// the built-in replicator stores.

import assert from 'node:assert/strict';
import { testParity } from '../../support/parity.mjs';
import '../../support/virtual-time.mjs';

const PREFIX = 'encrypted ';

const NOTE = {
  _id: 'note',
  text: `${PREFIX}text`,
  _attachments: { 'scan.pdf': { content_type: 'application/pdf', data: btoa(`${PREFIX}scan`) } },
};

const decrypt = (body) => Buffer.from(String(body).replace(PREFIX, ''));

/** Ways to return a decrypted response of node-fetch. */
const DECRYPTERS = {
  'a new response with the same URL': async (response) =>
    new response.constructor(decrypt(await response.buffer()), response),
  'a response with replaced methods'(response) {
    const read = response.buffer.bind(response);
    response.buffer = async () => decrypt(await read());
    response.json = async () => JSON.parse(await response.buffer());
    return response;
  },
  'a subclass'(response) {
    class DecryptedResponse extends response.constructor {
      async buffer() {
        return decrypt(await super.buffer());
      }
      async json() {
        return JSON.parse(String(await this.buffer()));
      }
    }
    return Object.setPrototypeOf(response, DecryptedResponse.prototype);
  },
};

for (const [name, decrypter] of Object.entries(DECRYPTERS)) {
  testParity(
    `stores the decrypted data if fetch returns ${name}`,
    async ({ PouchDB, db, url }) => {
      const fetch = async (requestUrl, init) => decrypter(await PouchDB.fetch(requestUrl, init));
      await db.replicate.from(new PouchDB(url, { fetch }));
      const { text } = await db.get('note');
      return [text, String(await db.getAttachment('note', 'scan.pdf'))];
    },
    { docs: [NOTE], check: (stored) => assert.deepEqual(stored, ['text', 'scan']) },
  );
}
