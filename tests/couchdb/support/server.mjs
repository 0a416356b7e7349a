// The real CouchDB of a test file: the one at COUCH_URL, or a temporary one.

import { after } from 'node:test';
import { startCouchDB } from '../../../scripts/lib/couchdb.mjs';
import { connectToRealServer } from '../../support/server-database.mjs';

const couchdb = await startCouchDB();
after(() => couchdb.stop());

export const server = await connectToRealServer(couchdb.url);

/** The plugin with and without WebAssembly, by their names in `createPouchVariants()`. */
export const PLUGIN_MODES = ['withWasm', 'withoutWasm'];
