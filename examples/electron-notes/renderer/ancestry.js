// Tells an old revision of a note from a conflicting one, however many saves lie between them.
//
// PouchDB and CouchDB only remember the last 1,000 revisions of a document (`revs_limit`), and
// autosave writes as many in 17 minutes. If a device has missed more, its revision becomes a
// conflict. So each note has a shorter record of its own, in the field `ancestry`. A run is a chain
// of saves by one window, and the record has the last generation of each run: `{ [run]: 1050 }`.

/** The number at the start of `_rev`, or 0 for a new note. */
const generationOf = ({ _rev = '0' }) => parseInt(_rev, 10);

/** A revision that no run has recorded, such as one from another program, is a run of its own. */
function runOf(note) {
  const runs = Object.keys(note.ancestry ?? {});
  return runs.find((run) => note.ancestry[run] === generationOf(note)) ?? note._rev;
}

/** Returns the ancestry that any child of a revision has. */
export const ancestryAfter = (parent) =>
  parent._rev ? { ...parent.ancestry, [runOf(parent)]: generationOf(parent) } : {};

/** Returns the ancestry for a save. A run must not branch, so only its own window continues it. */
export function ancestryOfSave(parent, continuesRun) {
  const run = continuesRun ? runOf(parent) : crypto.randomUUID();
  return { ...ancestryAfter(parent), [run]: generationOf(parent) + 1 };
}

/** Whether `leaf`, which needs its `_revisions`, descends from `old` without PouchDB knowing it. */
export function isForgottenAncestor(old, leaf) {
  const lastForgotten = leaf._revisions.start - leaf._revisions.ids.length;
  return generationOf(old) <= Math.min(lastForgotten, leaf.ancestry?.[runOf(old)] ?? 0);
}
