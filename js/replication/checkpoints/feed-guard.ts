// Keeps an attempt from storing a position that it has read before the source was restored.
//
// A restored server reuses its sequences, so such a checkpoint would skip changes for good. PouchDB
// is protected by stopping at the first failed request. The plugin retries instead, and has also
// read far ahead. So if the server may have been down since a position was read, no checkpoint is
// written, and the feed is read again.
//
// A position is confirmed, and no longer affected by failures, once the source has stored a
// checkpoint after reaching it. Any backup then has that position, or lacks that checkpoint.
import { RestartRequiredError } from '../../core/restarts.js';
import type { Database } from '../../databases/database.js';
import { serverOf } from '../../databases/open.js';
import { formatSeq } from '../../protocol/sequences.js';
import type { Seq } from '../../protocol/types.js';
import { onAbort } from '../../util/async.js';

export interface FeedGuardOptions {
  source: Database;
  /** The guard of the previous attempt, if there was one. */
  previous: FeedGuard | undefined;
  /** Aborts when the attempt ends. */
  signal: AbortSignal;
}

/** Belongs to one attempt. It only has an effect if the source is a server. */
export class FeedGuard {
  readonly #source: Database;
  #latestPosition: string | undefined;
  /** The number of failures before the first unconfirmed position, if there is such a position. */
  #earlierFailureCount: number | undefined;
  /** The planned route aborts its requests at the end of the attempt, and those do not count. */
  #finalFailureCount: number | undefined;
  #needsEarlyCheckpoint: boolean;
  #isBacklogConfirmed = false;

  constructor({ source, previous, signal }: FeedGuardOptions) {
    this.#source = source;
    this.#needsEarlyCheckpoint =
      previous !== undefined && (previous.isInDoubt || previous.#needsEarlyCheckpoint);
    onAbort(signal, () => {
      if (serverOf(source)) this.#finalFailureCount = this.#failureCount;
    });
  }

  /**
   * Whether the attempt has to write a checkpoint before it reads the feed, and then call
   * {@link confirmBacklog}. Otherwise, a request that keeps failing would restart every attempt.
   */
  get needsEarlyCheckpoint(): boolean {
    return this.#needsEarlyCheckpoint;
  }

  /** Whether a request has failed since an unconfirmed position was read, so {@link check} throws. */
  get isInDoubt(): boolean {
    return this.#failureCount > (this.#earlierFailureCount ?? Infinity);
  }

  /** Treats all positions as confirmed until {@link markCaughtUp} is called. */
  confirmBacklog(): void {
    this.#isBacklogConfirmed = true;
  }

  /** Call this when the attempt has stored the end of the feed. */
  markCaughtUp(): void {
    this.#isBacklogConfirmed = false;
    this.#needsEarlyCheckpoint = false;
  }

  /** Call this when a pipeline starts. It replaces the positions of an earlier one. */
  startAt(since: Seq): void {
    this.#latestPosition = formatSeq(since);
    this.#earlierFailureCount = undefined;
  }

  /** Call this as soon as a response of the source has named a position. */
  recordPosition(seq: Seq): void {
    const position = formatSeq(seq);
    if (position === this.#latestPosition) return;
    this.#latestPosition = position;
    if (!this.#isBacklogConfirmed) this.#earlierFailureCount ??= this.#failureCount;
  }

  /**
   * Call this before each try to write a checkpoint.
   *
   * @throws {RestartRequiredError} if it must not be written.
   */
  check(): void {
    if (this.isInDoubt) throw new RestartRequiredError('feedInDoubt');
  }

  /** Returns a function to call if the source stores the checkpoint that is about to be sent. */
  prepareConfirmation(): () => void {
    const position = this.#latestPosition;
    return () => {
      if (position === this.#latestPosition) this.#earlierFailureCount = undefined;
    };
  }

  get #failureCount(): number {
    return this.#finalFailureCount ?? this.#source.liveness?.failureCount ?? 0;
  }
}
