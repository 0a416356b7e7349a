// The points at which an extension takes part in one attempt of a replication. For how it gets
// there, see replication/extension.ts.
//
// Hooks run one after the other, in the order of the extensions. All but `onEvent` and `wrapUpload`
// are awaited, and one that throws fails the attempt. `afterWrite`, `onDoubt` and `onEvent` may be
// called after the attempt has ended, because what they report has happened nevertheless.
import type { ChangesPage } from '../databases/common/changes-reader.ts';
import type { DownloadEvent } from '../databases/common/downloader.ts';
import type { SendUpload, WriteResult } from '../databases/common/write.ts';
import type { DiffResult } from '../protocol/diff-result.ts';
import type { Change, Doc, RevisionRef, Seq } from '../protocol/types.ts';

type Done = Promise<void> | void;

export interface Hooks {
  /** No request has been sent yet. Return a wait if somebody else works on the same checkpoint. */
  beforeStart?(): Promise<StartWait | undefined>;
  /** The feed is being read from its beginning, and its diffs wait for this hook. */
  beforeFeed?(transfer: TransferAhead): Done;
  /** The checkpoints have been read, and no batch has been taken. */
  afterStart?(start: Start): Done;
  /** The first pass has taken a batch. The page at the end of the feed is an empty one. */
  beforeBatch?(page: ChangesPage): Done;
  /** The batches of the two passes overlap. Later hooks get the same array of `changes`. */
  afterDiff?(changes: Change[], diff: DiffResult): Done;
  beforeWrite?(docs: Doc[]): Done;
  /** A part of a batch was written or has failed. Its `change` event follows. Not for `beforeFeed`. */
  afterWrite?(result: WriteResult, changes: Change[]): Done;
  /** A batch is finished, or has failed. Its checkpoint is at most scheduled. */
  afterAdvance?(advance: Advance): Done;
  /** The feed has no more changes at the moment, and the checkpoint covers all that it has listed. */
  afterCatchUp?(): Done;
  /** A one-shot replication has emitted `paused`, and is about to emit `complete`. */
  beforeComplete?(): Done;

  /** The server may not have what it has confirmed. */
  onDoubt?(doubt: Doubt): Done;
  /** Return true if the target may have these new edits, so that they are compared first. */
  mayTargetHave?(changes: Change[]): Promise<boolean>;
  /** Returns what sends an upload of the planned route, in place of `send`. */
  wrapUpload?(send: SendUpload): SendUpload;
  /** Must not throw. */
  onEvent?(event: HookEvent): void;
}

/**
 * Writes documents ahead of the others, without events, and returns the revisions that the target
 * has. Returns `undefined` instead if the replication turns out to have a checkpoint.
 */
export type TransferAhead = (changes: Change[]) => Promise<RevisionRef[] | undefined>;

export interface StartWait {
  /** The attempt only reads checkpoints until then. With true, it reads them again afterwards. */
  finished: Promise<boolean>;
}

export interface Start {
  /** The sequence that both checkpoints have reached, or 0. */
  checkpointSeq: Seq;
}

export interface Advance {
  /** All changes of the batch. Empty if they were filtered out, or are echoes. */
  batch: Change[];
  /** Those of them that are present, written, denied or skipped. After a failure, that is not all. */
  changes: Change[];
  skippedIds: ReadonlySet<string>;
  /** That holds for every change up to here. `undefined` if this has not moved. */
  seq: Seq | undefined;
  /** The batch has emptied the feed. */
  isCaughtUp: boolean;
}

export type Doubt =
  /** Its checkpoint has gone back. The cause may also be a stale replica or a cache. */
  | { type: 'restored' }
  /** A write got status 202, so one node of a cluster may hold its only copy. */
  | { type: 'noQuorum' };

/** The last event of a replication, and its argument. */
export type Outcome =
  { event: 'complete'; value: { status: string } } | { event: 'error'; value: Error };

export type HookEvent =
  | DownloadEvent
  /** Revisions are known that the target lacks. */
  | { type: 'transferring' }
  /** One response of the target has confirmed these revisions. */
  | { type: 'written'; revisions: RevisionRef[] }
  /** The number of changes that are left has changed without a batch. */
  | { type: 'remaining'; changeCount: number }
  /** Requests are still being repeated after several seconds. */
  | { type: 'requestsFailing'; error: Error | null }
  /** PouchDB's built-in replicator continues, and only `ended` follows. */
  | { type: 'handedOver' }
  /** The replication is about to emit its last event. Only its last attempt gets this. */
  | { type: 'ended'; outcome: Outcome };

/** The hooks of all extensions for one attempt. */
export class HookList {
  readonly #list: Hooks[];

  constructor(list: Hooks[] = []) {
    this.#list = list;
  }

  has(name: keyof Hooks): boolean {
    return this.#list.some((hooks) => hooks[name] !== undefined);
  }

  /** Calls one hook of each extension, and returns their results. */
  async run<Result>(call: (hooks: Hooks) => Promise<Result> | Result): Promise<Result[]> {
    const results: Result[] = [];
    for (const hooks of this.#list) results.push(await call(hooks));
    return results;
  }

  notify(event: HookEvent): void {
    for (const hooks of this.#list) hooks.onEvent?.(event);
  }

  wrapUpload(send: SendUpload): SendUpload {
    return this.#list.reduce((inner, hooks) => hooks.wrapUpload?.(inner) ?? inner, send);
  }
}
