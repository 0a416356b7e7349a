// Works around a race in `_changes` of pouchdb-adapter-leveldb-core (7.3 to 9.0).
//
// If a document's newest revision is a losing conflict, the adapter reads the winner's body
// separately and without a lock. An edit can compact that body away first, and the adapter then
// throws an uncaught TypeError.
import type { AdapterChanges, AdapterChangesOptions, PouchInstance } from '../members.ts';

const LEVEL_ADAPTERS = ['leveldb', 'memory', 'localstorage'];

const guardedInstances = new WeakSet<PouchInstance>();

/** Whether the adapter is one of PouchDB's own that are built on pouchdb-adapter-leveldb-core. */
export function usesLevelDb(db: PouchInstance): boolean {
  return LEVEL_ADAPTERS.includes(db.adapter);
}

/** Whether a write can delete the bodies of recent revisions. */
export function compactsOnWrite(db: PouchInstance): boolean {
  return Boolean(db.auto_compaction) || Boolean(db.__opts?.revs_limit);
}

/**
 * Wraps `_changes` of a LevelDB-based instance whose writes delete recent revisions. Other
 * instances are not modified. The wrapper has to be on the instance, because a live feed calls the
 * instance's `changes()` for every read.
 */
export function guardLevelChanges(db: PouchInstance): void {
  if (!compactsOnWrite(db) || !usesLevelDb(db) || guardedInstances.has(db)) return;
  guardedInstances.add(db);
  const read = db._changes.bind(db);
  db._changes = (options) =>
    options.continuous || options.descending ? read(options) : readWithRetry(read, options);
}

/**
 * Ignores all rows from the first one that has no body, and then reads again from there. Skipping
 * that row could lose a change, because the adapter also reports a read error as a missing body.
 * If the same row has no body twice, `options.complete` receives an error.
 *
 * @param retriedSeq - The sequence at which the previous read failed.
 */
function readWithRetry(
  read: AdapterChanges,
  options: AdapterChangesOptions,
  retriedSeq?: number,
): ReturnType<AdapterChanges> {
  let failedRow: { id: string; seq: number } | undefined;
  let rowCount = 0;
  let isComplete = false;

  const retryFrom = (seq: number, earlierRows: unknown[]) => {
    const limit = options.limit && options.limit > 0 ? options.limit - rowCount : undefined;
    const complete: AdapterChangesOptions['complete'] = (error, response) => {
      const merged = response && { ...response, results: [...earlierRows, ...response.results] };
      options.complete(error, merged);
    };
    feed = readWithRetry(read, { ...options, since: seq - 1, limit, complete }, seq);
  };

  let feed = read({
    ...options,
    processChange(doc, metadata, adapterOptions) {
      if (!doc) failedRow ??= metadata;
      return failedRow ? {} : options.processChange(doc, metadata, adapterOptions);
    },
    filter(doc, request) {
      const { filter } = options;
      if (failedRow || (typeof filter === 'function' && !filter(doc, request))) return false;
      rowCount += 1;
      return true;
    },
    complete(error, response) {
      // The adapter may call this more than once.
      if (isComplete) return;
      isComplete = true;
      if (error || !failedRow) {
        options.complete(error, response);
      } else if (failedRow.seq === retriedSeq) {
        options.complete(new Error(`The winning revision of ${failedRow.id} could not be read`));
      } else {
        retryFrom(failedRow.seq, response?.results ?? []);
      }
    },
  });
  return { cancel: () => feed.cancel() };
}
