// Cancels a replication during a backoff. The process must then exit by itself.
//
//   node cancel-during-backoff.mjs withWasm|withoutWasm to|from URL
//
// URL must be a database that throttles requests.

import { setTimeout as sleep } from 'node:timers/promises';
import { createPouchVariants } from '../pouchdb.mjs';

const [variant, direction, url] = process.argv.slice(2);
const PouchDB = createPouchVariants()[/** @type {'withWasm' | 'withoutWasm'} */ (variant)];
const db = new PouchDB('local', { adapter: 'memory' });
await db.put({ _id: 'local-doc' });
const replication = db.replicate[direction](url);
while (replication.fastSync.stats.retries === 0) await sleep(5);
replication.cancel();
await replication;
