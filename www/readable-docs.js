// Records when documents become readable. On a new device, an app becomes usable as soon as the most
// recently changed ones are.

/** How many recent documents must be readable. */
export const RECENT_DOC_COUNT = 200;

/**
 * How many of the latest changes count as recent. CouchDB interleaves the changes of its shards, so
 * the feed is only roughly in write order.
 */
const RECENT_WINDOW = 5 * RECENT_DOC_COUNT;

export class ReadableDocsTracker {
  /** @type {Map<string, number>} */
  #readableMsById = new Map();

  /**
   * The number of documents written, including deleted ones. PouchDB's `docs_written` differs: it
   * counts each leaf revision, and omits what the `first` option has fetched.
   */
  get count() {
    return this.#readableMsById.size;
  }

  /**
   * Records when the replication first writes each document.
   *
   * @param {any} replication
   * @param {() => number} elapsedMs
   * @param {(count: number, ms: number) => void} onWrite - Called after each batch.
   */
  observe(replication, elapsedMs, onWrite) {
    const record = (/** @type {string[]} */ ids) => {
      const ms = elapsedMs();
      for (const id of ids) {
        if (!this.#readableMsById.has(id)) this.#readableMsById.set(id, ms);
      }
      onWrite(this.count, ms);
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
  async getRecentDocsMs(source) {
    const { results } = await source.changes({ descending: true, limit: RECENT_WINDOW });
    const times = results.flatMap(({ id }) => this.#readableMsById.get(id) ?? []);
    times.sort((a, b) => a - b);
    return times[Math.min(RECENT_DOC_COUNT, results.length) - 1] ?? null;
  }
}
