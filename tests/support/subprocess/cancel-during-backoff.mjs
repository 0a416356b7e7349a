// Cancels a replication during a backoff. The process must then exit by itself.
// Arguments: fast|plain, to|from, the URL of a database that throttles.

import { setTimeout as sleep } from 'node:timers/promises';
import { pouches } from '../pouchdb.mjs';

const [mode, direction, url] = process.argv.slice(2);
const PouchDB = pouches()[/** @type {'fast' | 'plain'} */ (mode)];
const db = new PouchDB('local', { adapter: 'memory' });
await db.put({ _id: 'mine' });
const replication = db.replicate[direction](url);
while (replication.fastSync.stats.retries === 0) await sleep(5);
replication.cancel();
await replication;
