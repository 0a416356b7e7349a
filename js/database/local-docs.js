// `_local` documents of the plugin's own, on the device. They are never replicated, and pass by
// what is wrapped around the database's methods.
import { callLocal, MAX_IDLE_LOCAL_DOC_MS, queueWrite } from '../pouchdb/idb-recovery.js';
import { unwrap } from '../pouchdb/wrappers.js';

/** Another tab may write the same one. */
const TRIES = 5;

/** @param {any} db a PouchDB of this device @param {string} id @returns {Promise<any>} an empty one where there is none */
export async function readNote(db, id) {
  try {
    return await callLocal(db, () => unwrap(db, 'get').method.call(db, id), MAX_IDLE_LOCAL_DOC_MS);
  } catch (/** @type {any} */ error) {
    if (error.status !== 404) throw error;
    return { _id: id };
  }
}

/**
 * @param {any} db @param {string} id
 * @param {(note: any) => any} change returns what the note is to hold besides; nothing to leave it as it is
 */
export async function updateNote(db, id, change) {
  for (let tries = 1; ; tries++) {
    const note = await readNote(db, id);
    const changed = await change(note);
    if (!changed) return;
    try {
      await queueWrite(db, () =>
        callLocal(db, () => put(db, { ...note, ...changed }), MAX_IDLE_LOCAL_DOC_MS),
      );
      return;
    } catch (/** @type {any} */ error) {
      if (error.status !== 409 || tries === TRIES) throw error;
    }
  }
}

/** @param {any} db @param {string} id */
export async function removeNote(db, id) {
  await updateNote(db, id, ({ _rev }) => _rev && { _deleted: true });
}

/**
 * Not by a `put` that the app replaced: that is meant for what PouchDB writes.
 * @param {any} db @param {any} note
 */
function put(db, note) {
  // Only the public method rejects a handle that is no longer usable.
  if (typeof db._putLocal !== 'function' || db._destroyed || db._closed)
    return unwrap(db, 'put').method.call(db, note);
  return new Promise((resolve, reject) => {
    const method = note._deleted ? '_removeLocal' : '_putLocal';
    db[method](note, {}, (/** @type {any} */ error, /** @type {any} */ result) =>
      error ? reject(error) : resolve(result),
    );
  });
}
