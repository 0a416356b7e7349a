// Simulates backing up and restoring a database on the fake server.

/**
 * Backs up a database's documents, including `_local` documents. Revision trees are not copied, so
 * a restore removes documents that were added later, but does not undo edits of existing ones.
 *
 * @param {import('../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @returns {() => void} A function that restores the backup.
 */
export function backUpDatabase(database) {
  const docs = new Map(database.docs);
  const localDocs = structuredClone(database.localDocs);
  return () => {
    database.docs = new Map(docs);
    database.localDocs = structuredClone(localDocs);
  };
}
