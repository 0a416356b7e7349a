// Attachment names and contents for tests, and a function that reads attachments back.

import { randomBytes } from 'node:crypto';

/**
 * Reads the attachments of every leaf in a local database.
 *
 * @param {any} db A PouchDB instance.
 * @returns {Promise<Record<string, Record<string, Record<string, any>>>>} Attachments by document
 *   ID, revision and name. Each has the fields of its stub, and its content in `bytes` as base64.
 */
export async function readAllAttachments(db) {
  const { results } = await db.changes({ since: 0, style: 'all_docs' });
  const attachmentsById = Object.create(null);
  for (const { id, changes } of results) {
    const revs = changes.map(({ rev }) => rev);
    const leavesWithData = await db.get(id, { open_revs: revs, attachments: true, binary: true });
    const leavesWithStubs = await db.get(id, { open_revs: revs });
    attachmentsById[id] = Object.create(null);
    for (const [index, { ok: doc }] of leavesWithData.entries()) {
      const stubs = leavesWithStubs[index].ok._attachments ?? {};
      attachmentsById[id][doc._rev] = Object.fromEntries(
        Object.entries(doc._attachments ?? {})
          .sort(([a], [b]) => (a < b ? -1 : 1))
          .map(([name, { data }]) => [name, { ...stubs[name], bytes: data.toString('base64') }]),
      );
    }
  }
  return attachmentsById;
}

/** Ordinary contents and edge cases: empty, compressible, large, and similar to MIME boundaries. */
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

/** Names that need escaping in a URL or a header, or that are special as object keys. */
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
