// Maintains the entry of a replication in `PouchDB.activeTasks`, which exists since PouchDB 8.
import type { Database } from '../databases/database.ts';
import { seqNumber } from '../protocol/sequences.ts';
import type { Seq } from '../protocol/types.ts';
import { canonicalUrl } from '../util/url.ts';

export class ActiveTask {
  readonly #source: Database;
  readonly #label: string;
  #id: string | undefined;
  #completedCount = 0;

  constructor(source: Database, isLive: boolean) {
    this.#source = source;
    this.#label = isLive ? 'continuous replication' : 'replication';
  }

  /** Replaces the entry with one for a new attempt. */
  start(since: Seq): void {
    this.remove();
    this.#id = this.#source.pouch.activeTasks?.add({ name: this.#label });
    this.#completedCount = 0;
    if (this.#id === undefined) return;
    this.#addDetails(this.#id, since).catch(
      this.#source.log.ignoreFailureOf('Describing the active task'),
    );
  }

  /** Records that further changes were processed. */
  advance(changeCount: number): void {
    const tasks = this.#source.pouch.activeTasks;
    this.#completedCount += changeCount;
    if (!tasks || this.#id === undefined) return;
    // Changes may have been added since the attempt started.
    const totalCount = Math.max(this.#completedCount, tasks.get(this.#id)?.total_items ?? 0);
    tasks.update(this.#id, { completed_items: this.#completedCount, total_items: totalCount });
  }

  remove(): void {
    if (this.#id !== undefined) this.#source.pouch.activeTasks?.remove(this.#id);
    this.#id = undefined;
  }

  async #addDetails(id: string, since: Seq): Promise<void> {
    const { pouch } = this.#source;
    const info = await this.#source.info();
    const task = pouch.activeTasks?.get(id);
    if (!task) return;
    // If the server sends no name, PouchDB fills in the URL, including its password.
    task.name = `${this.#label} from ${canonicalUrl(info.db_name ?? pouch)}`;
    task.total_items = seqNumber(info.update_seq) - (seqNumber(since) || 0);
  }
}
