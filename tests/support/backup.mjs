// Backups of the scripted server's databases.

/**
 * Takes a backup of a database to which documents are only added afterwards.
 * @param {import('./fake-couchdb/database.mjs').Database} database
 * @returns {() => void} restores it
 */
export function backUp(database) {
  const docs = new Map(database.docs);
  const locals = structuredClone(database.locals);
  return () => {
    database.docs = new Map(docs);
    database.locals = structuredClone(locals);
  };
}
