// Measures when the most recently changed documents become readable. On a new device, that is when
// an app becomes usable.

/** How many recent documents must be readable. */
export const RECENT_DOC_COUNT = 200;

/**
 * How many of the latest changes count as recent. CouchDB interleaves the changes of its shards, so
 * the feed is only roughly in write order.
 */
const RECENT_WINDOW = 5 * RECENT_DOC_COUNT;

export class RecentDocsTracker {
  /** @type {Map<string, number>} */
  #readableMsById = new Map();

  /**
   * Records when the replication first writes each document.
   *
   * @param {any} replication
   * @param {() => number} elapsedMs
   */
  observe(replication, elapsedMs) {
    const record = (/** @type {string[]} */ ids) => {
      const ms = elapsedMs();
      for (const id of ids) {
        if (!this.#readableMsById.has(id)) this.#readableMsById.set(id, ms);
      }
    };
    replication.on('first', ({ ids }) => record(ids));
    replication.on('change', ({ docs }) => record(docs.map(({ _id }) => _id)));
  }

  /**
   * Call this after the replication has completed.
   *
   * @param {PouchDB.Database} source
   * @returns {Promise<number | null>} When enough recent documents were readable, or `null` if too
   *   few of them arrived.
   */
  async getReadableMs(source) {
    const { results } = await source.changes({ descending: true, limit: RECENT_WINDOW });
    const times = results.flatMap(({ id }) => this.#readableMsById.get(id) ?? []);
    times.sort((a, b) => a - b);
    return times[Math.min(RECENT_DOC_COUNT, results.length) - 1] ?? null;
  }
}
