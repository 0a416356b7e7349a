// Connects the tests in this folder to a real CouchDB: the one at COUCH_URL if that variable is
// set, or else a temporary one that stops after the tests.

import { after } from 'node:test';
import { startCouchDB } from '../../../tools/servers/couchdb.mjs';
import { connectToRealServer } from '../../support/server-database.mjs';

const couchdb = await startCouchDB();
after(() => couchdb.stop());

/** The real CouchDB. Its `url` contains an admin's credentials. */
export const server = await connectToRealServer(couchdb.url);

/** The plugin with and without WebAssembly, as keys of `createPouchVariants()`. */
export const PLUGIN_MODES = ['withWasm', 'withoutWasm'];
