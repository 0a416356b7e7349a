// Runs one replication and prints its status. The process must then exit by itself.
// Arguments: from|to|sync, a database URL, and optionally "live". A live replication is cancelled once it
// has caught up; SIGINT cancels any.

import fastSync from '../../../dist/index.js';
import { loadFreshPouchDB } from '../pouchdb.mjs';

/** An idle connection may be kept for some seconds, but not a request or its timeout. */
const EXIT_TIMEOUT_MS = 20_000;

const [direction, url, mode] = process.argv.slice(2);
const PouchDB = loadFreshPouchDB().plugin(fastSync);
const db = new PouchDB('child', { adapter: 'memory' });
if (direction !== 'from') await db.put({ _id: 'local' });
const options = mode === 'live' ? { live: true, retry: true } : {};
const replication =
  direction === 'sync' ? db.sync(url, options) : db.replicate[direction](url, options);
if (options.live) replication.once('paused', () => setImmediate(() => replication.cancel()));
process.once('SIGINT', () => replication.cancel());
console.log(
  await replication.then(
    (/** @type {any} */ result) => (result.push ?? result).status,
    () => 'error',
  ),
);

setTimeout(() => {
  throw new Error(`the process is kept alive by: ${process.getActiveResourcesInfo()}`);
}, EXIT_TIMEOUT_MS).unref();
