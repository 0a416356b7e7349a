// The state of one direction of a replication that outlives its attempts.
import type { Database } from '../databases/database.ts';
import { isPlainRemote } from '../databases/open.ts';
import type { RequestFailures } from '../http/request-failures.ts';
import {
  type BuiltinReplication,
  type EventEmitter,
  isLive,
  type ReplicateOptions,
} from '../pouchdb-internals/members.ts';
import { isRelativeSeq, seqNumber } from '../protocol/sequences.ts';
import type { Seq } from '../protocol/types.ts';
import { EventStream, type Outcome } from '../transfer/events.ts';
import type { TransferContext, TransferOptions } from '../transfer/types.ts';
import { ActiveTask } from './active-task.ts';
import type { Attempt } from './attempt.ts';
import { BuiltinLimits } from './builtin-limits.ts';
import { OutageProbe } from './checkpoints/outage-probe.ts';
import { OwnCheckpoint } from './checkpoints/own-checkpoint.ts';
import { RestoreDetector } from './checkpoints/restore-detector.ts';
import type { Replication } from './emitters.ts';
import type { AttemptView, Call, CallDirection, Extension } from './extension.ts';
import type { FeedDeferral } from './feed-deferral.ts';
import type { PulledRevisions } from './pulled-revisions.ts';
import type { PushPosition } from './push-position.ts';
import type { ServerPair } from './server-pair.ts';

/** What a direction needs from its call, and so from the other direction of a `sync`. */
export interface Group {
  /** Returns the source and the target for the next attempt. */
  chooseDatabases(): [Database, Database];
  /** Returns the ID of the checkpoint documents, given the results of the databases' `id()`. */
  computeReplicationId(sourceId: string, targetId: string): Promise<string>;
  /** Resolves when this direction may send its first requests. */
  waitForTurn(): Promise<void>;
  /** Ends the other direction's {@link waitForTurn}. It may be called repeatedly. */
  letOtherDirectionStart(): void;
  /** Is called if the server may have been restored. */
  restartOtherDirection: () => void;
  /** Calls the built-in `PouchDB.replicate` with the databases of this direction. */
  startBuiltinReplicator(options: ReplicateOptions): BuiltinReplication;
  /** Is called when this direction no longer needs the databases. It may be called repeatedly. */
  onStopped(): void;
  /**
   * Is called before the last event. Returns a promise if that event has to wait, which never
   * rejects.
   */
  beforeEnd(): Promise<void> | undefined;
}

export interface DirectionOptions {
  /** Until the first attempt, without subscribers. */
  context: TransferContext;
  call: Call;
  direction: CallDirection;
  extensions: Extension[];
  /** `undefined` unless exactly one of the databases is remote. */
  pair: ServerPair | undefined;
  pulled: PulledRevisions | undefined;
  /** Only for a `sync` between a local and a remote database. */
  feedDeferral: FeedDeferral | undefined;
  pushPosition: PushPosition | undefined;
  group: Group;
}

export class Direction {
  readonly replication: Replication;
  readonly pair: ServerPair | undefined;
  readonly pulled: PulledRevisions | undefined;
  readonly failures: RequestFailures;
  readonly restoreDetector = new RestoreDetector();
  readonly outageProbe = new OutageProbe();
  readonly feedDeferral: FeedDeferral | undefined;
  readonly pushPosition: PushPosition | undefined;
  readonly group: Group;
  /** `undefined` unless the replication has a filter. */
  readonly ownCheckpoint: OwnCheckpoint | undefined;
  readonly activeTask: ActiveTask;
  readonly builtinLimits: BuiltinLimits;
  /** Is set when a batch or several attempts have failed, until something is written. */
  isCareful = false;
  /** The most changes that an attempt has finished from the latest starting point. */
  furthest: { since: Seq; count: number } | undefined;
  /** Where the latest attempt has started. After a backoff, it is `undefined`. */
  latestSince: Seq | undefined;
  /** Whether the `first` event has been emitted. */
  hasEmittedFirst = false;
  readonly #options: DirectionOptions;
  #context: TransferContext;

  /** The app's `since` option, until it has been stored as the checkpoint. */
  #unsavedSince: Seq | undefined;
  #wasSeqUnstable = false;

  constructor(parts: DirectionOptions, failures: RequestFailures) {
    const { source, options } = parts.context;
    const context = { ...parts.context, failures };
    this.#options = { ...parts, context };
    this.failures = failures;
    this.replication = parts.direction.replication;
    this.pair = parts.pair;
    this.pulled = parts.pulled;
    this.feedDeferral = parts.feedDeferral;
    this.pushPosition = parts.pushPosition;
    this.group = parts.group;
    this.#context = context;
    recordRoute(context);
    this.ownCheckpoint = options.filter ? new OwnCheckpoint() : undefined;
    this.activeTask = new ActiveTask(source, isLive(options));
    this.builtinLimits = new BuiltinLimits(() => this.#context);
    this.#unsavedSince = options.since;
  }

  /** That of the latest attempt. An attempt keeps its own, because it may outlast its end. */
  get context(): TransferContext {
    return this.#context;
  }

  /** How careful the next attempt is. */
  get care(): TransferOptions['care'] {
    if (this.outageProbe.isBlocked || this.builtinLimits.isActive) return 'always';
    return this.isCareful ? 'untilWritten' : 'none';
  }

  get emitters(): EventEmitter[] {
    return Array.from(new Set([this.#options.call.emitter, this.replication]));
  }

  get isPush(): boolean {
    return this.#context.target.isRemote;
  }

  /** Whether the app has passed `since`, and it has not been stored as the checkpoint yet. */
  get hasUnsavedSince(): boolean {
    return this.#unsavedSince !== undefined;
  }

  /** Chooses the databases of a new attempt, and attaches the extensions to it. */
  prepare(attempt: Attempt): void {
    const { call, direction, extensions, pair, pulled } = this.#options;
    const [source, target] = this.group.chooseDatabases();

    // With the previous events, each attempt would keep all earlier ones in memory.
    const context = { ...this.#options.context, source, target };
    recordRoute(context);
    if (attempt.isRetry) pair?.forgetId();
    const view: AttemptView = {
      call,
      direction,
      context,
      pair,
      isRetry: attempt.isRetry,
      signal: attempt.signal,
      restart: (reason) => attempt.restart('requested', reason),
      startPushNow: () => this.feedDeferral?.end(),
    };
    const attached = extensions.flatMap((extension) => extension.attach(view) ?? []);
    this.#context = {
      ...context,
      events: new EventStream([pulled?.attach(context) ?? {}, ...attached]),
    };
  }

  /** Call this when a batch has been written. */
  recordWrite(): void {
    this.builtinLimits.recordWrite();
    this.isCareful = false;
  }

  /** Emits the last event: at once as in PouchDB, unless local writes are pending. */
  end(outcome: Outcome): void {
    const emit = () => this.replication.end(outcome.event, outcome.value);
    this.#context.events.notify({ type: 'ended', outcome });
    const writing = this.group.beforeEnd();
    if (writing) void writing.then(emit);
    else emit();
  }

  /** Returns the app's `since` as a sequence, until {@link markSinceSaved} is called. */
  async resolveSince({ isRetry }: Attempt): Promise<Seq | undefined> {
    const { source, options } = this.context;
    if (this.#unsavedSince === undefined || !isRelativeSeq(options.since))
      return this.#unsavedSince;
    if (isRetry) source.forgetInfo?.();
    const { update_seq: currentSeq } = await source.info();
    if (currentSeq === undefined) throw new Error('The source does not report its update_seq');
    // A restart must not resolve `now` to a later sequence. After a restore, it is an earlier one.
    const hasGoneBack = seqNumber(currentSeq) < seqNumber(this.#unsavedSince);
    if (isRelativeSeq(this.#unsavedSince) || hasGoneBack) this.#unsavedSince = currentSeq;
    return this.#unsavedSince;
  }

  /** Call this when `since` is stored as the checkpoint. Later attempts resume from there. */
  markSinceSaved(): void {
    this.#unsavedSince = undefined;
  }

  /** Reacts to a checkpoint of the server that has gone back. */
  async handleRestore(
    events: EventStream,
    { restartsOther }: { restartsOther: boolean },
  ): Promise<void> {
    if (!this.pair) return;
    this.pulled?.clear();
    if (restartsOther) this.group.restartOtherDirection();
    await events.emit({ type: 'restored' });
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

function recordRoute({ source, target, stats }: TransferContext): void {
  const plainRemote = [source, target].find(isPlainRemote);
  if (plainRemote) stats.recordEngineFallback(plainRemote.reason);
}
