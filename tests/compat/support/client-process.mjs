// The entry point of a client process. It reads job.json from the working directory, runs the round
// trip in client.mjs, and writes the result to result.json. Its argument names PouchDB's build.
// It prints each step, so the `stdout` in the error of a timeout shows where it has stopped.

import { readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import process from 'node:process';
import fastSync from '../../../dist/index.js';
import { runRoundTrip } from './client.mjs';

const require = createRequire(import.meta.url);

function loadBrowserBuild() {
  // The script of the memory adapter installs itself into this global.
  globalThis.PouchDB = require('pouchdb/dist/pouchdb.js');
  require('pouchdb/dist/pouchdb.memory.js');
  return globalThis.PouchDB;
}

const PouchDB = process.argv[2] === 'browser' ? loadBrowserBuild() : require('pouchdb');
const job = JSON.parse(readFileSync('job.json', 'utf8'));
const result = await runRoundTrip(PouchDB, fastSync, job, console.log);
writeFileSync('result.json', JSON.stringify(result));
console.log('exiting, with the result written');
