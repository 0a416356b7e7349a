// Pushes one file, and prints the peak resident set size in bytes. It runs as a separate process, so
// that the memory of the test runner and of the server is not counted.
//
//   node push-memory.mjs builtin|plugin URL BYTES

import { randomBytes } from 'node:crypto';
import fastSync from '../../../dist/index.js';
import { loadFreshPouchDB } from '../pouchdb.mjs';

const [mode, url, byteCount] = process.argv.slice(2);
const PouchDB = loadFreshPouchDB();
if (mode === 'plugin') PouchDB.plugin(fastSync);
const db = new PouchDB('videos', { adapter: 'memory' });

// PouchDB needs 4 GB of memory to store a file of 100 MB, so the adapter only returns one.
await db.putAttachment('video', 'file', randomBytes(1), 'video/mp4');
db._getAttachment = (...args) => args.at(-1)(null, randomBytes(Number(byteCount)));

await db.replicate.to(url);
console.log(process.resourceUsage().maxRSS * 1024);
