// Runs one replication and prints its final status. The process must then exit by itself.
//
//   node replicate-and-exit.mjs from|to|sync URL [live]
//
// A live replication is cancelled once it has caught up. The end of stdin, which must be a pipe,
// cancels any replication. A signal would kill the process on Windows.

import fastSync from '../../../dist/index.js';
import { loadFreshPouchDB } from '../pouchdb.mjs';

/**
 * An idle connection may keep the process alive for a few seconds. A pending request or its timeout
 * must not.
 */
const EXIT_TIMEOUT_MS = 20_000;

const [direction, url, mode] = process.argv.slice(2);
const PouchDB = loadFreshPouchDB().plugin(fastSync);
const db = new PouchDB('child', { adapter: 'memory' });
if (direction !== 'from') await db.put({ _id: 'local' });
const options = mode === 'live' ? { live: true, retry: true } : {};
const replication =
  direction === 'sync' ? db.sync(url, options) : db.replicate[direction](url, options);
if (options.live) replication.once('paused', () => setImmediate(() => replication.cancel()));
process.stdin.once('end', () => replication.cancel());
process.stdin.resume();
process.stdin.unref();
const status = await replication.then(
  (result) => (result.push ?? result).status,
  () => 'error',
);
console.log(status);

setTimeout(() => {
  throw new Error(`The process is kept alive by: ${process.getActiveResourcesInfo()}`);
}, EXIT_TIMEOUT_MS).unref();
