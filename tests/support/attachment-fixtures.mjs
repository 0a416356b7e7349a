// Attachment names and contents for tests, and a way to read them back.

import { randomBytes } from 'node:crypto';

/**
 * Every leaf's attachments: bytes, and all that is said of them.
 * @param {any} db a local PouchDB
 * @returns {Promise<Record<string, Record<string, Record<string, any>>>>} by id, revision and name
 */
export async function readAllAttachments(db) {
  const { results } = await db.changes({ since: 0, style: 'all_docs' });
  const found = Object.create(null);
  for (const { id, changes } of results) {
    const docs = await db.get(id, {
      open_revs: changes.map((/** @type {any} */ { rev }) => rev),
      attachments: true,
      binary: true,
    });
    const stubs = await db.get(id, { open_revs: changes.map((/** @type {any} */ { rev }) => rev) });
    found[id] = Object.create(null);
    for (const [at, { ok }] of docs.entries()) {
      const said = stubs[at].ok._attachments ?? {};
      found[id][ok._rev] = Object.fromEntries(
        Object.entries(ok._attachments ?? {})
          .sort(([a], [b]) => (a < b ? -1 : 1))
          .map(([name, { data }]) => [name, { ...said[name], bytes: data.toString('base64') }]),
      );
    }
  }
  return found;
}

/** Content that has been trouble somewhere, and some that has not. */
export const ATTACHMENT_CONTENTS = [
  { type: 'image/png', bytes: Buffer.alloc(0) },
  { type: 'text/plain', bytes: Buffer.alloc(0) },
  {
    type: 'text/plain; charset=utf-8',
    bytes: Buffer.from('text, which CouchDB compresses. '.repeat(60)),
  },
  { type: 'application/json', bytes: Buffer.from('{"a":1}') },
  {
    type: 'application/octet-stream',
    bytes: Buffer.from('\r\n--boundary--\r\n\r\nContent-Type: application/json\r\n\r\n{}\r\n--'),
  },
  { type: 'image/jpeg', bytes: randomBytes(3000) },
  { type: 'application/octet-stream', bytes: randomBytes(150_000) },
  { type: 'video/mp4', bytes: Buffer.from([0, 255, 13, 10, 45, 45]) },
];

/** Names that need care in a URL, in a header, or as a key. */
export const ATTACHMENT_NAMES = [
  'plain.txt',
  'a+b.bin',
  'dir/x',
  '100%.txt',
  'ü ñ.png',
  '"quoted".txt',
  '0',
  '12',
  'a b',
  '🍏',
  'constructor',
  '%2F',
  'q?r=1#h',
  'back\\slash',
];
