// Backups of the scripted server's databases.

/**
 * Takes a backup of a database to which documents are only added afterwards.
 * @param {import('./fake-couchdb/database.mjs').Database} database
 * @returns {() => void} restores it
 */
export function backUpDatabase(database) {
  const docs = new Map(database.docs);
  const locals = structuredClone(database.localDocs);
  return () => {
    database.docs = new Map(docs);
    database.localDocs = structuredClone(locals);
  };
}
