// The ways in which the app with an index finds its newest notes.

/** The notes that the list shows. */
export const LIST_LENGTH = 50;

/** @typedef {{ _id: string, editedAt: number, text: string }} Note */

/**
 * @typedef {object} Query
 * @property {(db: any) => Promise<unknown>} [createIndex]
 * @property {(note: Note) => void} [onChange] - Called for each note in the local changes feed.
 * @property {(db: any) => Promise<Note[]>} readNewest - The most recently edited note comes first.
 */

/** @type {Map<string, Note>} */
const notesInMemory = new Map();

/** @type {Record<'find' | 'view' | 'memory', Query>} */
export const QUERIES = {
  find: {
    createIndex: (db) => db.createIndex({ index: { fields: ['editedAt'] } }),
    async readNewest(db) {
      const { docs } = await db.find({
        selector: { editedAt: { $gte: 0 } },
        sort: [{ editedAt: 'desc' }],
        limit: LIST_LENGTH,
      });
      return docs;
    },
  },
  view: {
    createIndex(db) {
      const map = "function (doc) { if (doc.type === 'note') emit(doc.editedAt); }";
      return db.put({ _id: '_design/notes', views: { byEdit: { map } } });
    },
    async readNewest(db) {
      const options = { descending: true, include_docs: true, limit: LIST_LENGTH };
      const { rows } = await db.query('notes/byEdit', options);
      return rows.map(({ doc }) => doc);
    },
  },
  memory: {
    onChange(note) {
      notesInMemory.set(note._id, note);
    },
    async readNewest() {
      const notes = [...notesInMemory.values()];
      notes.sort((a, b) => b.editedAt - a.editedAt);
      return notes.slice(0, LIST_LENGTH);
    },
  },
};
