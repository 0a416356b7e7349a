// The entry point of a client process. It reads job.json from the working directory, runs the round
// trip in client.mjs, and writes the result to result.json.

import { readFileSync, writeFileSync } from 'node:fs';
import PouchDB from 'pouchdb';
import fastSync from '../../../dist/index.js';
import { runRoundTrip } from './client.mjs';

const job = JSON.parse(readFileSync('job.json', 'utf8'));
const result = await runRoundTrip(PouchDB, fastSync, job);
writeFileSync('result.json', JSON.stringify(result));
