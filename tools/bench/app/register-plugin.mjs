// Runs before the app, in the variants that use the plugin.
import PouchDB from 'pouchdb';
import fastSync from '../../../dist/index.js';

PouchDB.plugin(fastSync);
