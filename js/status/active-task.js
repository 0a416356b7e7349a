// The entry of a replication in `PouchDB.activeTasks`, which PouchDB has since version 8.
import { remoteIdentity } from '../util/url.js';

export class Task {
  /**
   * @param {import('../database/database.js').Database} source
   * @param {any} options of the replication
   */
  constructor(source, options) {
    this.source = source;
    this.kind = options.live || options.continuous ? 'continuous replication' : 'replication';
    /** Where there is none, as in version 7, nothing is noted. */
    this.tasks = source.handle.activeTasks;
    /** @type {string | undefined} */
    this.id = undefined;
    this.done = 0;
  }

  /**
   * An attempt begins.
   * @param {any} since
   */
  begin(since) {
    this.end();
    if (!this.tasks) return;
    const id = this.tasks.add({ name: this.kind });
    this.id = id;
    this.done = 0;
    const described = this.source
      .info()
      .then((/** @type {any} */ { db_name: name, update_seq: seq }) => {
        const task = this.tasks.get(id);
        if (!task) return;
        // If the server sends no name, PouchDB fills in the URL, with its password.
        task.name = `${this.kind} from ${remoteIdentity(name ?? this.source.handle)}`;
        task.total_items = parseInt(seq, 10) - (parseInt(since, 10) || 0);
      });
    described.catch(() => {});
  }

  /** @param {number} rows that were dealt with */
  move(rows) {
    this.done += rows;
    if (!this.id) return;
    // More may have come since it began.
    const total = Math.max(this.done, this.tasks.get(this.id)?.total_items ?? 0);
    this.tasks.update(this.id, { completed_items: this.done, total_items: total });
  }

  /** @param {any} [error] */
  end(error) {
    if (this.id) this.tasks.remove(this.id, error);
    this.id = undefined;
  }
}
