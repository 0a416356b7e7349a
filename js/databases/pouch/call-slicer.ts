// Keeps a local database responsive if its adapter runs one statement at a time, as those for SQLite
// do. An app's read then waits for all earlier calls, which take three statements for each document.
// So diffs and writes are divided into slices of PouchDB's batch size, and only one slice runs.
import pLimit from 'p-limit';
import { BUILTIN_BATCH_SIZE } from '../../core/options.js';
import { usesIndexedDb } from '../../pouchdb-internals/adapters/indexed-db.js';
import { usesLevelDb } from '../../pouchdb-internals/adapters/level-changes.js';
import type { PouchInstance } from '../../pouchdb-internals/members.js';
import type { RevsDiff, RevsDiffRequest } from '../../protocol/types.js';

export class CallSlicer {
  /** The documents of a slice, each with all its leaves. */
  readonly maxDocs = BUILTIN_BATCH_SIZE;
  readonly #enqueueSlice = pLimit(1);
  /** The diff of a batch ends before the next one starts, because its download waits for it. */
  readonly #enqueueDiff = pLimit(1);

  /** Returns `undefined` for a server, and for the adapters that are known to need no slices. */
  static for(db: PouchInstance): CallSlicer | undefined {
    return db._remote || usesIndexedDb(db) || usesLevelDb(db) ? undefined : new CallSlicer();
  }

  /** Makes the call for one slice as soon as the earlier ones have settled. */
  run<T>(call: () => Promise<T>): Promise<T> {
    return this.#enqueueSlice(call);
  }

  /** Calls `compare` for each slice of the request until one fails, and joins the results. */
  diff(
    request: RevsDiffRequest,
    compare: (slice: RevsDiffRequest) => Promise<RevsDiff>,
  ): Promise<RevsDiff> {
    return this.#enqueueDiff(async () => {
      const remaining = Object.entries(request);
      const diff: RevsDiff = {};
      while (remaining.length > 0) {
        const slice = Object.fromEntries(remaining.splice(0, this.maxDocs));
        Object.assign(diff, await this.run(() => compare(slice)));
      }
      return diff;
    });
  }
}
