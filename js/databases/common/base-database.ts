// What the implementations have in common. The interfaces in js/databases/ document the members.
import type { Log } from '../../core/log.ts';
import type { Liveness } from '../../http/liveness.ts';
import type { MethodName } from '../../pouchdb-internals/builtin-code.ts';
import type { ArgsOf, Method, PouchInstance } from '../../pouchdb-internals/members.ts';
import {
  isBuiltinHttpMethod,
  isBuiltinMethod,
  isWrapped,
  withWrappers,
} from '../../pouchdb-internals/wrappers.ts';
import { isEmptyDatabase } from '../../protocol/database-info.ts';
import { type DiffFunction, missingInFeedOrder } from '../../protocol/diff-result.ts';
import { toRevsDiffRequest } from '../../protocol/revisions.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { DatabaseInfo, RevsDiff, RevsDiffRequest, Seq } from '../../protocol/types.ts';
import { throwIfAborted } from '../../util/async.ts';
import { getProperty } from '../../util/guards.ts';
import type { RepeatOptions } from '../database.ts';

export abstract class BaseDatabase {
  readonly pouch: PouchInstance;
  readonly log: Log;
  abstract readonly isRemote: boolean;

  constructor(pouch: PouchInstance, log: Log) {
    this.pouch = pouch;
    this.log = log;
  }

  abstract info(): Promise<DatabaseInfo>;

  /** @param signal - Stops a local database between two slices. */
  abstract revsDiff(request: RevsDiffRequest, signal?: AbortSignal): Promise<RevsDiff>;

  isUnmodified(name: MethodName): boolean {
    return this.isRemote
      ? isBuiltinHttpMethod(this.pouch, name)
      : isBuiltinMethod(this.pouch, name);
  }

  get hasCustomFeed(): boolean {
    return !this.isUnmodified('changes') || isWrapped(this.pouch, 'changes');
  }

  get canSkipDiff(): boolean {
    return this.isUnmodified('revsDiff');
  }

  get needsEveryCheckpoint(): boolean {
    return !this.isUnmodified('put');
  }

  async updateSeq(): Promise<number> {
    const info = await this.info();
    return seqNumber(info.update_seq);
  }

  optionalInfo(): Promise<DatabaseInfo | undefined> {
    return this.info();
  }

  async isEmpty(): Promise<boolean> {
    try {
      const info = await this.optionalInfo();
      return info !== undefined && isEmptyDatabase(info);
    } catch (error) {
      this.log.debug('Checking for an empty database failed; assuming that it is not', error);
      return false;
    }
  }

  createDiff(): DiffFunction {
    return async (rows, signal) => {
      throwIfAborted(signal);
      const diff = await this.revsDiff(toRevsDiffRequest(rows), signal);
      return { missing: missingInFeedOrder(diff, rows), failed: [] };
    };
  }

  wrapBulkDocs(implementation: Method<'bulkDocs'>): Method<'bulkDocs'> {
    return withWrappers(this.pouch, 'bulkDocs', implementation, isReplicatedWrite);
  }

  withRepeats<T>(request: () => Promise<T>, _options: RepeatOptions): Promise<T> {
    return request();
  }
}

export abstract class BaseRemoteDatabase extends BaseDatabase {
  readonly isRemote = true;
  abstract readonly liveness: Liveness;
  #quorumMissCount = 0;

  get quorumMissCount(): number {
    return this.#quorumMissCount;
  }

  protected recordStatus(status: number): void {
    if (status === 202) this.#quorumMissCount += 1;
  }

  assertOpen(): void {
    // This is the error of PouchDB's methods (`adapterFun` in pouchdb-utils).
    if (this.pouch._closed) throw new Error('database is closed');
  }

  stableSeq(seq: Seq): Promise<Seq> {
    return Promise.resolve(seq);
  }
}

/** Whether the wrappers have left the call as it was, apart from its documents. */
function isReplicatedWrite(...[request, options]: ArgsOf<'bulkDocs'>): boolean {
  return request.new_edits === false && !getProperty(options, 'new_edits');
}
