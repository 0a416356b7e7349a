// The same app as sync-without-plugin.mjs, with the plugin.
import PouchDB from 'pouchdb';
import fastSync from '../../../dist/index.js';

PouchDB.plugin(fastSync);
new PouchDB('notes').sync('https://couch.example.com/notes');
