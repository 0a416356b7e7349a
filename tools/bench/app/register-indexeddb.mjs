// Runs before list-main.mjs, if the database uses the `indexeddb` adapter.
import PouchDB from 'pouchdb';
import indexeddb from 'pouchdb-adapter-indexeddb';

PouchDB.plugin(indexeddb);
