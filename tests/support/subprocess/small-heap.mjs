// Runs replications in a process of their own, so that a test can limit its heap.
//
//   node --max-old-space-size=64 small-heap.mjs DIRECTORY withWasm|withoutWasm URL STEP...
//
// The steps share one LevelDB database. It prints JSON: the number that each step has returned.

import { join } from 'node:path';
import fastSync, { pendingUploads, verify } from '../../../dist/index.js';
import { loadFreshPouchDB } from '../pouchdb.mjs';

const [directory, variant, url, ...stepNames] = process.argv.slice(2);
const plugin = variant === 'withWasm' ? fastSync : fastSync.with({ wasm: new Uint8Array(8) });
const PouchDB = loadFreshPouchDB().plugin(plugin);
const db = new PouchDB(join(directory, 'db'));
const copyUrl = `${url}-copy`;
const filter = (doc) => doc.text !== undefined;
const countWritten = async (replication) => (await replication).docs_written;

const steps = {
  pull: () => countWritten(db.replicate.from(url)),
  async filteredPullWithFirst() {
    await db.replicate.from(url, { filter, fastSync: { first: { limit: 1_000 } } });
    return (await db.info()).doc_count;
  },
  async waitingFiles() {
    const pull = db.replicate.from(url, { fastSync: { filesLast: true } });
    const count = await new Promise((resolve) => {
      pull.on('status', ({ filesLeft }) => filesLeft && resolve(filesLeft.count));
    });
    pull.cancel();
    await pull;
    return count;
  },
  pendingUploads: async () => (await pendingUploads(db, copyUrl, { filter })).length,
  filteredPush: () => countWritten(db.replicate.to(copyUrl, { filter })),
  verify: async () => (await verify(db, url, { filter })).missingOnLocal.length,
};

const results = {};
for (const name of stepNames) results[name] = await steps[name]();
console.log(JSON.stringify(results));
await db.close();
