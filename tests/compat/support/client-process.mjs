// Runs the round trip of job.json in the working directory, and writes result.json.

import { readFileSync, writeFileSync } from 'node:fs';
import PouchDB from 'pouchdb';
import fastSync from '../../../dist/index.js';
import { roundTrip } from './client.mjs';

const job = JSON.parse(readFileSync('job.json', 'utf8'));
const result = await roundTrip(PouchDB, fastSync, job);
writeFileSync('result.json', JSON.stringify(result));
