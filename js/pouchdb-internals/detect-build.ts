// Connects the platform detection to the PouchDB constructor that the app uses.
import { detectPouchBuild } from '../platform/environment.js';
import { getEventEmitterClass, type PouchConstructor } from './members.js';

/** Records whether `PouchDB` is the Node or the browser build. Call this before any request. */
export function detectBuild(PouchDB: PouchConstructor): void {
  detectPouchBuild(getEventEmitterClass(PouchDB), Boolean(PouchDB.adapters?.idb));
}
