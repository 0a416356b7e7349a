// The events from which the extensions learn what an attempt does. For how they subscribe, see
// replication/extension.ts.

import type { ChangesPage } from '../databases/common/feed.ts';
import type { DownloadEvent } from '../databases/common/fetch-result.ts';
import type { WriteResult } from '../databases/common/write.ts';
import type { DiffResult } from '../protocol/diff-result.ts';
import type { Change, Doc, RevisionRef, Seq } from '../protocol/types.ts';

/**
 * The attempt waits for the listeners of these events, and fails if one throws. Those about writes
 * and doubts may follow its end, because what they report has happened nevertheless.
 */
export type AwaitedEvent =
  /**
   * No request has been sent yet. If somebody else works on the same checkpoint, add a promise for
   * the end of that. With true, the checkpoints are read again afterwards.
   */
  | { type: 'preparing'; waits: Promise<boolean>[] }
  /** Both checkpoints have reached `checkpointSeq`, which may be 0. No batch has begun. */
  | { type: 'started'; checkpointSeq: Seq }
  /** These look like new edits. Add those that the target may have, so that they are compared. */
  | { type: 'assuming'; changes: Change[]; doubtful: Change[] }
  /** A batch of the first pass begins. The page at the end of the feed is an empty one. */
  | { type: 'batchBegun'; page: ChangesPage }
  /** The batches of the two passes overlap. Later events have the same array of `changes`. */
  | { type: 'compared'; changes: Change[]; diff: DiffResult }
  | { type: 'writing'; docs: Doc[] }
  /** A part of a batch was written or has failed. Its `change` event follows. Not for `first`. */
  | { type: 'written'; result: WriteResult; changes: Change[] }
  /** A batch is over, or has failed. No checkpoint covers it yet. */
  | ({ type: 'batchFinished'; batch: Change[]; isCaughtUp: boolean } & BatchProgress)
  /** The feed has no more changes at the moment, and the checkpoint covers all that it has listed. */
  | { type: 'caughtUp' }
  /** A one-shot replication has emitted `paused`, and is about to emit `complete`. */
  | { type: 'completing' }
  /** The server's checkpoint has gone back. The cause may also be a stale replica or a cache. */
  | { type: 'restored' }
  /** A write got status 202, so one node of a cluster may hold its only copy. */
  | { type: 'quorumMissed' };

/** The listeners of these events must not throw. */
export type Notification =
  | DownloadEvent
  /** Revisions are known that the target lacks. */
  | { type: 'transferring' }
  /** One response of the target has confirmed these revisions. */
  | { type: 'confirmed'; revisions: RevisionRef[] }
  /** The number of changes that are left has changed without a batch. */
  | { type: 'remaining'; changeCount: number }
  /** Requests are still being repeated after several seconds. */
  | { type: 'requestsFailing'; error: Error | null }
  /** PouchDB's built-in replicator continues, and only `ended` follows. */
  | { type: 'handedOver' }
  /** The replication is about to emit its last event. Only its last attempt gets this. */
  | { type: 'ended'; outcome: Outcome };

/** How far a batch has got. */
export interface BatchProgress {
  /** The changes that are present, written, denied or skipped. After a failure, that is not all. */
  changes: Change[];
  skippedIds: ReadonlySet<string>;
  /** That holds for every change up to here. `undefined` if this has not moved. */
  seq: Seq | undefined;
}

/** The last event of a replication, and its argument. */
export type Outcome =
  { event: 'complete'; value: { status: string } } | { event: 'error'; value: Error };

type TransferEvent = AwaitedEvent | Notification;
type EventsByType = { [Event in TransferEvent as Event['type']]: Event };

/** One subscriber's listeners, by the types of their events. */
export type Listeners = {
  [Type in keyof EventsByType]?: (event: EventsByType[Type]) => Promise<void> | void;
};

/** Passes each event to the subscribers of one attempt, in their order. */
export class EventStream {
  readonly #subscribers: Listeners[];

  constructor(subscribers: Listeners[] = []) {
    this.#subscribers = subscribers;
  }

  async emit(event: AwaitedEvent): Promise<void> {
    for (const listeners of this.#subscribers) await deliver(listeners, event.type, event);
  }

  notify(event: Notification): void {
    for (const listeners of this.#subscribers) void deliver(listeners, event.type, event);
  }
}

function deliver<Type extends keyof EventsByType>(
  listeners: Listeners,
  type: Type,
  event: EventsByType[Type],
): Promise<void> | void {
  return listeners[type]?.(event);
}
