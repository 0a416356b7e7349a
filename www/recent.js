// When the documents that were changed last can be read: from then on, a new device is of use.

/** So many of them. */
export const RECENT = 200;

export class Recent {
  /** ms, by id. @type {Map<string, number>} */
  #readable = new Map();

  /** @param {() => number} clock in ms */
  constructor(clock) {
    this.clock = clock;
  }

  /** @param {any} replication */
  watch(replication) {
    replication.on('first', (/** @type {{ids: string[]}} */ { ids }) => this.#note(ids));
    replication.on('change', (/** @type {{docs: {_id: string}[]}} */ { docs }) =>
      this.#note(docs.map(({ _id }) => _id)),
    );
  }

  /** @param {string[]} ids */
  #note(ids) {
    const ms = this.clock();
    for (const id of ids) if (!this.#readable.has(id)) this.#readable.set(id, ms);
  }

  /** @param {any} source @returns {Promise<number | null>} ms; null if some never came */
  async time(source) {
    // A server mixes the shards of a database: which ones are the very latest, nobody can tell.
    const { results } = await source.changes({ descending: true, limit: 5 * RECENT });
    const times = results.flatMap(
      (/** @type {{id: string}} */ { id }) => this.#readable.get(id) ?? [],
    );
    times.sort((/** @type {number} */ a, /** @type {number} */ b) => a - b);
    return times[Math.min(RECENT, results.length) - 1] ?? null;
  }
}
