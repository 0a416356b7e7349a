// The name of a replication's checkpoints. It has to be PouchDB's own to the byte, in
// every version and every build, or what was reached before is lost. So PouchDB computes
// it: its replicator is started between two stand-ins, and the first thing that it asks
// the target for is the checkpoint.

/**
 * @param {any} PouchDB
 * @param {any} stock PouchDB's own `replicate`
 * @param {{ id: () => Promise<string> }[]} ends source and target
 * @param {any} options of the replication
 * @returns {Promise<string>} `_local/…`
 */
export async function replicationId(
  PouchDB,
  stock,
  ends,
  { doc_ids, filter, view, query_params, selector },
) {
  const [source, target] = await Promise.all(ends.map((end) => end.id()));
  return new Promise((resolve, reject) => {
    const standIn = (/** @type {string} */ id) => ({
      id: async () => id,
      get: (/** @type {string} */ checkpoint) => {
        resolve(checkpoint);
        // It gets no answer, and so does nothing more.
        return new Promise(() => {});
      },
      once() {},
      removeListener() {},
      activeTasks: { remove() {} },
    });
    const asked = { doc_ids, filter, view, query_params, selector, checkpoint: 'target' };
    stock.call(PouchDB, standIn(source), standIn(target), asked).catch(reject);
  });
}
