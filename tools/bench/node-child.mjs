// The child process of a run in Node. Started by runtimes.mjs.
import { createRequire } from 'node:module';
import { serveParent } from '../shared/child-process.js';
import { createClientMethods } from './client.mjs';

const PouchDB = createRequire(import.meta.url)('pouchdb');

serveParent({ ...createClientMethods(PouchDB), getPid: () => process.pid });
