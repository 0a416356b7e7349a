// Writes documents during a live sync until the process is killed. It prints the ID of each
// document after the write has succeeded.
//
//   node sync-until-killed.mjs URL DB_PATH RUN_NUMBER
//
// RUN_NUMBER becomes part of the IDs, so that several runs can use the same database.

import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import fastSync from '../../../dist/index.js';

const WRITE_INTERVAL_MS = 5;

const PouchDB = createRequire(import.meta.url)('pouchdb').plugin(fastSync);
const [url, dbPath, runNumber] = process.argv.slice(2);
const db = new PouchDB(dbPath);
db.sync(url, { live: true, retry: true, batch_size: 50 });
for (let docNumber = 0; ; docNumber += 1) {
  const { id } = await db.put({ _id: `device-${runNumber}-${docNumber}` });
  process.stdout.write(`${id}\n`);
  await sleep(WRITE_INTERVAL_MS);
}
