// Works around a race in `_changes` of pouchdb-adapter-leveldb-core (7.3 to 9.0). If a document's newest
// revision is a losing conflict, the adapter reads the winner's body separately and without a lock. An edit
// can compact that body away first, and the adapter then throws an uncaught TypeError.

const LEVEL_ADAPTERS = ['leveldb', 'memory', 'localstorage'];

/** @type {WeakSet<object>} */
const guardedHandles = new WeakSet();

/**
 * Wraps `_changes` of a LevelDB-based handle whose writes delete recent revisions. Other handles are not modified.
 * The wrapper has to be on the handle, because a live feed calls the handle's `changes()` for every read.
 * @param {any} handle a local PouchDB
 */
export function guardLevelChanges(handle) {
  const compactsOnWrite = handle.auto_compaction || handle.__opts?.revs_limit;
  if (!compactsOnWrite || !LEVEL_ADAPTERS.includes(handle.adapter) || guardedHandles.has(handle))
    return;
  guardedHandles.add(handle);
  const read = handle._changes.bind(handle);
  handle._changes = (/** @type {any} */ options) =>
    options.continuous || options.descending ? read(options) : readWithRetry(read, options);
}

/**
 * Ignores all rows from the first one without a body, and then reads again from there. Skipping that row
 * could lose a change, because the adapter also reports a read error as a missing body.
 * @param {(options: any) => { cancel: () => void }} read the adapter's `_changes`
 * @param {any} options of `_changes`. `complete` receives an error if the same row has no body twice
 * @param {number} [retriedSeq] the row at which the previous read failed
 * @returns {{ cancel: () => void }}
 */
function readWithRetry(read, options, retriedSeq) {
  /** @type {{ id: string, seq: number } | undefined} */
  let failedRow;
  let rowCount = 0;
  let isComplete = false;
  let feed = read({ ...options, processChange, filter, complete });
  return { cancel: () => feed.cancel() };

  /** @param {any} doc @param {any} metadata @param {any} adapterOptions */
  function processChange(doc, metadata, adapterOptions) {
    if (!doc) failedRow ??= metadata;
    return failedRow ? {} : options.processChange(doc, metadata, adapterOptions);
  }

  /** @param {any} doc @param {any} request */
  function filter(doc, request) {
    if (failedRow) return false;
    if (typeof options.filter === 'function' && !options.filter.call(undefined, doc, request))
      return false;
    rowCount += 1;
    return true;
  }

  /** The adapter may call this more than once. @param {any} error @param {any} response */
  function complete(error, response) {
    if (isComplete) return;
    isComplete = true;
    if (error || !failedRow) options.complete(error, response);
    else if (failedRow.seq === retriedSeq)
      options.complete(new Error(`The winning revision of ${failedRow.id} could not be read`));
    else retryFrom(failedRow.seq, response.results);
  }

  /** @param {number} seq @param {any[]} earlierRows */
  function retryFrom(seq, earlierRows) {
    const completeWithEarlierRows = (/** @type {any} */ error, /** @type {any} */ response) => {
      options.complete(
        error,
        response && { ...response, results: [...earlierRows, ...response.results] },
      );
    };
    const limit = options.limit > 0 ? options.limit - rowCount : undefined;
    feed = readWithRetry(
      read,
      { ...options, since: seq - 1, limit, complete: completeWithEarlierRows },
      seq,
    );
  }
}
