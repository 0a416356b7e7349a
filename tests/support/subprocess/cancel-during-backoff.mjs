// Cancels a replication during a backoff. The process must then exit by itself.
// Arguments: withWasm|withoutWasm, to|from, the URL of a database that throttles.

import { setTimeout as sleep } from 'node:timers/promises';
import { createPouchVariants } from '../pouchdb.mjs';

const [mode, direction, url] = process.argv.slice(2);
const PouchDB = createPouchVariants()[/** @type {'withWasm' | 'withoutWasm'} */ (mode)];
const db = new PouchDB('local', { adapter: 'memory' });
await db.put({ _id: 'local-doc' });
const replication = db.replicate[direction](url);
while (replication.fastSync.stats.retries === 0) await sleep(5);
replication.cancel();
await replication;
