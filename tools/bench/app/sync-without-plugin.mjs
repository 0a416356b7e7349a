// The smallest app that syncs. It is only built, to measure its size.
import PouchDB from 'pouchdb';

new PouchDB('notes').sync('https://couch.example.com/notes');
