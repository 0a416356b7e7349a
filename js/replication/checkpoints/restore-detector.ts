// Detects that a database was restored or recreated, because its checkpoint has gone back. Nothing
// else looks for a restore. For a backup that has the last checkpoint, see outage-guard.ts.
import { RestartRequiredError } from '../../core/restarts.ts';
import type { Database } from '../../databases/database.ts';
import type { CheckpointDoc } from '../../protocol/checkpoint.ts';
import { canonicalUrl } from '../../util/url.ts';
import type { CheckpointStore } from './checkpoint-store.ts';

/**
 * If a checkpoint goes back more often in a row, its reads are probably stale because of a cache.
 * That is then ignored, as by PouchDB, until a read is fresh again.
 */
const MAX_CONSECUTIVE_ROLLBACKS = 2;

export class RollbackError extends RestartRequiredError {
  readonly database: Database;

  constructor(database: Database) {
    super('restored', canonicalUrl(database.pouch));
    this.database = database;
  }
}

/** Lives as long as the replication, because it counts across attempts. */
export class RestoreDetector {
  readonly #rollbackCounts = new WeakMap<Database, number>();

  /** @throws {RestartRequiredError} if the stored document is older than the last known one. */
  check(store: CheckpointStore, stored: CheckpointDoc | undefined): void {
    const { database } = store;
    if (!store.isBehind(stored)) return;
    if (this.hasStaleReads(database))
      return database.log.warn('Ignoring an old checkpoint, because reads seem to be cached');
    this.#rollbackCounts.set(database, (this.#rollbackCounts.get(database) ?? 0) + 1);
    if (store.wasOverwritten(stored)) throw new RestartRequiredError('checkpointOverwritten');
    throw new RollbackError(database);
  }

  /** Whether {@link check} would ignore a checkpoint that has gone back. */
  hasStaleReads(database: Database): boolean {
    return (this.#rollbackCounts.get(database) ?? 0) >= MAX_CONSECUTIVE_ROLLBACKS;
  }

  /** Call this after a write. */
  async resetIfReadsAreFresh(store: CheckpointStore): Promise<void> {
    if (!this.#rollbackCounts.has(store.database)) return;
    if (await store.readsOwnWrite()) this.#rollbackCounts.delete(store.database);
  }
}
