// A program of its own, with the globals of Jest's jsdom: a document, a Blob that is not Node's, and
// no `fetch`. PouchDB is its Node build all the same. Called with a database's URL; says what came.

import { loadFreshPouchDB } from '../pouchdb.mjs';

const [, , url] = process.argv;
class Blob {}
Object.assign(globalThis, {
  document: {
    hidden: false,
    addEventListener() {},
    removeEventListener() {},
    createElement: () => ({ remove() {} }),
  },
  window: globalThis,
  location: new URL('http://localhost/'),
  origin: 'http://localhost',
  Blob,
});
for (const name of [
  'fetch',
  'Headers',
  'Request',
  'Response',
  'TextDecoder',
  'TextEncoder',
  'ReadableStream',
  'MessageChannel',
]) {
  delete (/** @type {any} */ (globalThis)[name]);
}
const { default: fastSync } = await import(`../../../dist/index.js?${Math.random()}`);
const PouchDB = loadFreshPouchDB().plugin(fastSync);
const db = new PouchDB('child', { adapter: 'memory' });
await db.put({
  _id: 'local-doc',
  _attachments: {
    'large.bin': { content_type: 'application/octet-stream', data: Buffer.alloc(400_000, 7) },
  },
});
const { push, pull } = await db.sync(url);
const data = await db.getAttachment('served', 'a.txt');
console.log(
  JSON.stringify({
    written: [push.docs_written, pull.docs_written],
    isBuffer: Buffer.isBuffer(data),
    text: data.toString(),
  }),
);
