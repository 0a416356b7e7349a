// Syncs a new database with one document, runs the doctor, and prints both outcomes as JSON.
//
//   node sync-and-diagnose.mjs URL [own-agent]

import http from 'node:http';
import PouchDB from 'pouchdb';
import memory from 'pouchdb-adapter-memory';
import fastSync from '../../../dist/index.js';
import { diagnose } from '../../../tools/doctor/index.js';

PouchDB.plugin(memory).plugin(fastSync);
const [url, usesOwnAgent] = process.argv.slice(2);
if (usesOwnAgent) http.globalAgent = new (class extends http.Agent {})({ keepAlive: true });

const db = new PouchDB('client', { adapter: 'memory' });
await db.put({ _id: 'own' });
const sync = db.sync(url);
const errorCode = await sync.then(
  () => null,
  ({ code }) => code,
);
const { pull, push } = sync.fastSync.stats;
const { doc_count: docCount } = await db.info();
const { skipped } = await diagnose(new PouchDB(url));

console.log(JSON.stringify({ errorCode, retries: pull.retries + push.retries, docCount, skipped }));
