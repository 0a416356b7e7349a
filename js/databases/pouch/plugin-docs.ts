// Reads and writes the plugin's own `_local` documents in a local database. They are never
// replicated, and bypass the app's wrappers, which are meant for the app's documents.
import { hasStatus } from '../../core/errors.js';
import type { PouchInstance } from '../../pouchdb-internals/members.js';
import { getRawReader, withoutWrappers } from '../../pouchdb-internals/wrappers.js';
import type { NewDoc } from '../../protocol/types.js';
import { fromCallback } from '../../util/async.js';
import { MAX_LOCAL_DOC_IDLE_MS, type PouchDatabase } from './pouch-database.js';

/** Tries of an update. Conflicts are rare, and only occur if two writers overlap. */
const MAX_UPDATE_TRIES = 5;

/** The fields to set, or `undefined` to leave the document unchanged. */
type Update = object | undefined;

/** Returns a document that only has an `_id` if none is stored. */
export async function readLocalDoc(database: PouchDatabase, id: string): Promise<NewDoc> {
  const get = getRawReader(database.pouch);
  try {
    return await database.call(() => get(id), MAX_LOCAL_DOC_IDLE_MS);
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
    return { _id: id };
  }
}

/** Creates or updates a document. After a conflict, `getUpdate` is called again. */
export async function upsertLocalDoc(
  database: PouchDatabase,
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

export async function removeLocalDoc(database: PouchDatabase, id: string): Promise<void> {
  await upsertLocalDoc(database, id, (doc) => (doc._rev ? { _deleted: true } : undefined));
}

/**
 * Calls the adapter directly, so that a `put` that the app has replaced does not see the document.
 */
function put(db: PouchInstance, doc: NewDoc): Promise<unknown> {
  const write = doc._deleted ? db._removeLocal?.bind(db) : db._putLocal?.bind(db);
  // Only the public method rejects if the instance was closed or destroyed.
  if (!write || db._destroyed || db._closed) return withoutWrappers(db, 'put')(doc);
  return fromCallback((callback) => write(doc, {}, callback));
}
