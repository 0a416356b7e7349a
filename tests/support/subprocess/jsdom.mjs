// Syncs in an environment like Jest's jsdom: there is a `document`, `Blob` is not Node's `Blob`,
// and there is no `fetch`, but PouchDB is still its Node build. It prints the outcome as JSON.
//
//   node jsdom.mjs URL

import { loadFreshPouchDB } from '../pouchdb.mjs';

/** Globals that Node has, but that jsdom does not. */
const MISSING_GLOBALS = [
  'fetch',
  'Headers',
  'Request',
  'Response',
  'TextDecoder',
  'TextEncoder',
  'ReadableStream',
  'MessageChannel',
];

const [url] = process.argv.slice(2);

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
for (const name of MISSING_GLOBALS) delete globalThis[name];

// The query string makes Node evaluate the plugin again, now that the globals have changed.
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
