// A database as the place where checkpoints are stored. Both ends of a replication have this role.
import type { Doc, NewDoc } from '../protocol/types.ts';
import type { Database } from './database.ts';

export interface CheckpointDatabase extends Database {
  /** An app that has replaced `put` expects to see a checkpoint for every batch. */
  readonly needsEveryCheckpoint: boolean;

  /**
   * Reads a checkpoint document. As with PouchDB's replicator, the app's wrappers see the call.
   *
   * @throws with status 404 if there is none.
   */
  getCheckpoint(id: string): Promise<Doc>;

  /** @throws with status 409 after a conflict. */
  putCheckpoint(checkpoint: NewDoc): Promise<void>;
}
