// Reads and writes the plugin's own `_local` documents in a local database. They are never
// replicated. The adapter is called directly, because a method that the app has wrapped or replaced
// is meant for the app's documents.
import { hasStatus, throwIfSet } from '../../core/errors.ts';
import type { PouchInstance } from '../../pouchdb-internals/members.ts';
import { getRawReader, withoutWrappers } from '../../pouchdb-internals/wrappers.ts';
import type { NewDoc } from '../../protocol/types.ts';
import { fromCallback } from '../../util/async.ts';
import { clone } from '../../util/clone.ts';
import { getProperty, hasMethod, isArray } from '../../util/guards.ts';
import { type LocalDatabase, MAX_LOCAL_DOC_IDLE_MS } from './local-database.ts';

/** Tries of an update. Conflicts are rare, and only occur if two writers overlap. */
const MAX_UPDATE_TRIES = 5;

/** The fields to set, or `undefined` to leave the document unchanged. */
type Update = object | undefined;

/** Returns a document that only has an `_id` if none is stored. */
export async function readLocalDoc(database: LocalDatabase, id: string): Promise<NewDoc> {
  try {
    const doc = await database.call(() => get(database.pouch, id), MAX_LOCAL_DOC_IDLE_MS);
    if (doc) return doc;
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
  }
  return { _id: id };
}

/** Creates or updates a document. After a conflict, `getUpdate` is called again. */
export async function upsertLocalDoc(
  database: LocalDatabase,
  id: string,
  getUpdate: (doc: NewDoc) => Update | Promise<Update>,
): Promise<void> {
  for (let tries = 1; ; tries++) {
    const doc = await readLocalDoc(database, id);
    const update = await getUpdate(doc);
    if (!update) return;
    try {
      const updatedDoc = { ...doc, ...update };
      await database.callWrite(() => put(database.pouch, updatedDoc), MAX_LOCAL_DOC_IDLE_MS);
      return;
    } catch (error) {
      if (!hasStatus(error, 409) || tries === MAX_UPDATE_TRIES) throw error;
    }
  }
}

export async function removeLocalDoc(database: LocalDatabase, id: string): Promise<void> {
  await upsertLocalDoc(database, id, (doc) => (doc._rev ? { _deleted: true } : undefined));
}

async function get(db: PouchInstance, id: string): Promise<NewDoc | undefined> {
  const { taskqueue } = db;
  if (taskqueue?.isReady === false) await fromCallback((callback) => taskqueue.addTask(callback));
  assertOpen(db);
  // The `indexeddb` adapter has `_getLocal` from PouchDB 9 on.
  if (!db._getLocal) return getRawReader(db)(id);
  return fromCallback((callback) => db._getLocal?.(id, callback));
}

/** Does what PouchDB's `put` does with a `_local` document. */
async function put(db: PouchInstance, doc: NewDoc): Promise<unknown> {
  assertOpen(db);
  const write = doc._deleted ? db._removeLocal?.bind(db) : db._putLocal?.bind(db);
  if (write) return fromCallback((callback) => write(doc, {}, callback));
  // An adapter may implement the public methods instead.
  if (!hasMethod(db, '_bulkDocs')) return withoutWrappers(db, 'put')(doc);
  return putInBulk(db, doc);
}

/** For the `indexeddb` adapter. It changes the document, and returns a conflict as a row. */
async function putInBulk(db: PouchInstance, doc: NewDoc): Promise<void> {
  const request = { docs: [clone(doc)] };
  const rows = await fromCallback((callback) =>
    db._bulkDocs(request, { new_edits: true }, callback),
  );
  throwIfSet(isArray(rows) && rows.find((row) => getProperty(row, 'error')));
}

/** These are the errors of PouchDB's methods (`adapterFun` in pouchdb-utils). */
function assertOpen(db: PouchInstance): void {
  if (db._closed) throw new Error('database is closed');
  if (db._destroyed) throw new Error('database is destroyed');
}
