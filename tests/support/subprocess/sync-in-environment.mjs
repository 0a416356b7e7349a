// Syncs with PouchDB's Node build after changing the globals to those of another environment. It
// prints the outcome as JSON.
//
//   node sync-in-environment.mjs URL ENVIRONMENT...

import { createRequire } from 'node:module';
import { importPlugin } from '../dist.mjs';

const require = createRequire(import.meta.url);

const FETCH_GLOBALS = ['fetch', 'Headers', 'Request', 'Response', 'ReadableStream'];
const COMPRESSION_GLOBALS = ['CompressionStream', 'DecompressionStream'];

const ENVIRONMENTS = {
  jsdom() {
    addPageGlobals();
    Object.assign(globalThis, { Blob: class Blob {} });
    deleteGlobals(...FETCH_GLOBALS, ...COMPRESSION_GLOBALS);
    deleteGlobals('TextDecoder', 'TextEncoder', 'MessageChannel', 'structuredClone');
  },

  /** A window with `nodeIntegration`, before Chromium 115. */
  'electron-renderer'() {
    addPageGlobals();
    WebAssembly.Instance = new Proxy(WebAssembly.Instance, {
      construct() {
        throw new RangeError('WebAssembly.Instance is disallowed on the main thread');
      },
    });
  },

  /** An app may add pouchdb-adapter-idb to the Node build. The name alone must decide nothing. */
  'idb-adapter'() {
    PouchDB.adapter('idb', PouchDB.adapters.memory, false);
  },

  /** The main process of Electron 22. */
  'electron-main'() {
    deleteGlobals(...FETCH_GLOBALS, ...COMPRESSION_GLOBALS);
    deleteGlobals('crypto', 'Blob', 'BroadcastChannel', 'structuredClone', 'navigator');
  },

  'before-node-20.16'() {
    Reflect.deleteProperty(process, 'getBuiltinModule');
  },
};

function addPageGlobals() {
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
  });
}

/** @param {string[]} names */
function deleteGlobals(...names) {
  for (const name of names) delete globalThis[name];
}

const [url, ...environments] = process.argv.slice(2);

const PouchDB = require('pouchdb').plugin(require('pouchdb-adapter-memory'));
for (const name of environments) ENVIRONMENTS[name]();
const { default: fastSync } = await importPlugin();
PouchDB.plugin(fastSync);

const db = new PouchDB('child', { adapter: 'memory' });
await db.put({
  _id: 'local-doc',
  _attachments: {
    'large.bin': { content_type: 'application/octet-stream', data: Buffer.alloc(400_000, 7) },
  },
});
const sync = db.sync(url, { fastSync: { compressUploads: true } });
const { push, pull } = await sync;
const data = await db.getAttachment('served', 'a.txt');
console.log(
  JSON.stringify({
    written: [push.docs_written, pull.docs_written],
    isBuffer: Buffer.isBuffer(data),
    text: data.toString(),
    usedEngine: sync.fastSync.stats.pull.withoutEngine === null,
  }),
);
