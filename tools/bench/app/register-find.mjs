// Runs before list-main.mjs, if the list uses pouchdb-find.
import PouchDB from 'pouchdb';
import find from 'pouchdb-find';

PouchDB.plugin(find);
