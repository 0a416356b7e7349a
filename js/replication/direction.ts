// The state of one direction of a replication that outlives its attempts.
import { builtinReadSize } from '../core/options.js';
import { isPlainRemote } from '../databases/open.js';
import type { Source } from '../databases/source.js';
import type { Target } from '../databases/target.js';
import type { RemoteState } from '../pending/remote-state.js';
import type { TransferContext } from '../pipeline/context.js';
import { createStages, type Stages } from '../pipeline/stages.js';
import {
  type BuiltinReplication,
  isLive,
  type ReplicateOptions,
} from '../pouchdb-internals/members.js';
import { isRelativeSeq, seqNumber } from '../protocol/sequences.js';
import type { Seq } from '../protocol/types.js';
import type { First } from '../public-types.js';
import { ActiveTask } from '../status/active-task.js';
import type { Outcome, StatusReporter } from '../status/status-tracker.js';
import type { Checkpointer } from './checkpoints/checkpointer.js';
import { FeedGuard } from './checkpoints/feed-guard.js';
import { OwnCheckpoint } from './checkpoints/own-checkpoint.js';
import { RestoreDetector } from './checkpoints/restore-detector.js';
import type { Replication } from './emitters.js';
import type { FeedDeferral } from './feed-deferral.js';
import type { PushProgress } from './push-progress.js';
import type { CatchUpLock, DirectionName } from './tabs/catch-up-lock.js';

/** Connects a direction with the other direction of a `sync`. */
export interface DirectionHooks {
  /** Returns the source and the target for the next attempt. */
  chooseDatabases(): [Source, Target];
  /** Returns the ID of the checkpoint documents, given the results of the databases' `id()`. */
  computeReplicationId(sourceId: string, targetId: string): Promise<string>;
  /** Resolves when this direction may send its first requests. */
  waitForTurn(): Promise<void>;
  /** Ends the other direction's {@link waitForTurn}. It may be called repeatedly. */
  letOtherDirectionStart(): void;
  /** Is called if the server's checkpoint is older than expected, so it may have been restored. */
  onRemoteBehind(): Promise<void>;
  /** Calls the built-in `PouchDB.replicate` with the databases of this direction. */
  startBuiltinReplicator(options: ReplicateOptions): BuiltinReplication;
  /** A one-shot replication awaits this before it completes. A rejection fails the attempt. */
  beforeComplete(signal: AbortSignal): Promise<void>;
  /** Is called when this direction no longer needs the databases. It may be called repeatedly. */
  onStopped(): void;
  /**
   * Is called before the last event. Returns a promise if that event has to wait, which never
   * rejects.
   */
  beforeEnd(outcome: Outcome): Promise<void> | undefined;
}

export interface DirectionOptions {
  context: TransferContext;
  replication: Replication;
  /** `undefined` unless exactly one of the databases is remote. */
  remoteState: RemoteState | undefined;
  /** `undefined` unless other tabs can run the same replication. */
  catchUpLock: CatchUpLock | undefined;
  /** Only for a `sync` between a local and a remote database. */
  feedDeferral: FeedDeferral | undefined;
  pushProgress: PushProgress | undefined;
  status: StatusReporter;
  hooks: DirectionHooks;
}

/** The parts that depend on the routes of the two databases. */
interface DatabaseParts {
  context: TransferContext;
  stages: Stages;
  restoreDetector: RestoreDetector;
}

export class Direction {
  readonly replication: Replication;
  readonly remoteState: RemoteState | undefined;
  readonly catchUpLock: CatchUpLock | undefined;
  readonly feedDeferral: FeedDeferral | undefined;
  readonly pushProgress: PushProgress | undefined;
  readonly status: StatusReporter;
  readonly hooks: DirectionHooks;
  /** `undefined` unless the replication has a filter. */
  readonly ownCheckpoint: OwnCheckpoint | undefined;
  readonly activeTask: ActiveTask;
  #parts: DatabaseParts;
  #hasBuiltinLimits = false;
  /** The app's `since` option, until it has been stored as the checkpoint. */
  #unsavedSince: Seq | undefined;
  #wasSeqUnstable = false;
  #latestFeedGuard: FeedGuard | undefined;
  #hasEmittedFirst = false;

  constructor(parts: DirectionOptions) {
    const { context } = parts;
    const { source, options } = context;
    this.replication = parts.replication;
    this.remoteState = parts.remoteState;
    this.catchUpLock = parts.catchUpLock;
    this.feedDeferral = parts.feedDeferral;
    this.pushProgress = parts.pushProgress;
    this.status = parts.status;
    this.hooks = parts.hooks;
    this.#parts = this.#createParts(context);
    this.ownCheckpoint = options.filter ? new OwnCheckpoint() : undefined;
    this.activeTask = new ActiveTask(source, isLive(options));
    this.#unsavedSince = options.since;
  }

  get context(): TransferContext {
    return this.#parts.context;
  }

  get stages(): Stages {
    return this.#parts.stages;
  }

  get restoreDetector(): RestoreDetector {
    return this.#parts.restoreDetector;
  }

  /** Call this before each attempt. */
  chooseDatabases(): void {
    const [source, target] = this.hooks.chooseDatabases();
    const hasChanged = source !== this.context.source || target !== this.context.target;
    const context = { ...this.context, source, target, hasBuiltinLimits: this.#hasBuiltinLimits };
    this.#parts = hasChanged ? this.#createParts(context) : { ...this.#parts, context };
  }

  /** Makes all further attempts send no larger or more parallel requests than PouchDB. */
  useBuiltinLimits(): void {
    this.#hasBuiltinLimits = true;
  }

  #createParts(context: TransferContext): DatabaseParts {
    const { source, target, options, stats } = context;
    const plainRemote = [source, target].find(isPlainRemote);
    if (plainRemote) stats.recordEngineFallback(plainRemote.reason);
    const stages = createStages(context, {
      retriesInBackground: isLive(options) && Boolean(options.retry),
      onWritten: (revisions) => this.status.onPresent(revisions),
    });
    const restoreDetector = new RestoreDetector(target, builtinReadSize(options.batch_size));
    return { context, stages, restoreDetector };
  }

  get isPush(): boolean {
    return this.context.target.isRemote;
  }

  get name(): DirectionName {
    return this.isPush ? 'push' : 'pull';
  }

  /** Whether the app has passed `since`, and it has not been stored as the checkpoint yet. */
  get hasUnsavedSince(): boolean {
    return this.#unsavedSince !== undefined;
  }

  /** The `first` option of a pull, until its event has been emitted. */
  get pendingFirst(): First | undefined {
    return this.isPush || this.#hasEmittedFirst ? undefined : this.context.pluginOptions.first;
  }

  emitFirst(ids: string[]): void {
    this.#hasEmittedFirst = true;
    this.replication.emit('first', { ids });
  }

  /** Emits the last event: at once as in PouchDB, unless local writes are pending. */
  end(outcome: Outcome): void {
    const emit = () => this.replication.end(outcome.event, outcome.value);
    const writing = this.hooks.beforeEnd(outcome);
    if (writing) void writing.then(emit);
    else emit();
  }

  /** @param signal - Aborts when the new attempt ends. */
  createFeedGuard(signal: AbortSignal): FeedGuard {
    const { source } = this.context;
    const previous = this.#latestFeedGuard;
    this.#latestFeedGuard = new FeedGuard({ source, previous, signal });
    return this.#latestFeedGuard;
  }

  /**
   * Stores the app's `since` as the checkpoint, as PouchDB does. Later attempts resume from there.
   */
  async saveSince(checkpointer: Checkpointer, feedGuard: FeedGuard): Promise<void> {
    if (this.#unsavedSince === undefined) return;
    const { source, options } = this.context;
    if (isRelativeSeq(options.since)) {
      if (feedGuard.needsEarlyCheckpoint) source.forgetInfo?.();
      const { update_seq: currentSeq } = await source.info();
      if (currentSeq === undefined) throw new Error('The source does not report its update_seq');
      feedGuard.recordPosition(currentSeq);
      // A restart must not resolve `now` to a later sequence. After a restore, it is an earlier one.
      const hasGoneBack = seqNumber(currentSeq) < seqNumber(this.#unsavedSince);
      if (isRelativeSeq(this.#unsavedSince) || hasGoneBack) this.#unsavedSince = currentSeq;
    }
    await checkpointer.overwrite(this.#unsavedSince);
    this.#unsavedSince = undefined;
  }

  /**
   * Records whether the source's sequences are stable, which they are not while another tab can
   * write at earlier ones. Returns true if they have just become stable again.
   */
  updateSeqStability(isStable: boolean): boolean {
    const hasBecomeStable = isStable && this.#wasSeqUnstable;
    this.#wasSeqUnstable = !isStable;
    return hasBecomeStable;
  }
}
