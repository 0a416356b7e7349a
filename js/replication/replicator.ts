// Runs one direction of a replication: one attempt after the other, with a backoff after a failure,
// until one completes, fails for good, or is cancelled.
import {
  DatabaseDeletedError,
  inspectError,
  isDenial,
  isStorageError,
  isWrongPassword,
  requestError,
  WithheldEventsError,
} from '../core/errors.ts';
import { type RestartReason, RestartRequiredError } from '../core/restarts.ts';
import { isLocal, isPlainRemote } from '../databases/open.ts';
import { backoffOf, MIN_WORK_DELAY_MS } from '../http/backoff.ts';
import { isNetworkError, isTimeout, mayBeOutage } from '../http/error-classes.ts';
import { RequestFailures } from '../http/request-failures.ts';
import { isKnownToBeDeleted } from '../pouchdb-internals/adapters/idb-identity.ts';
import { isLive } from '../pouchdb-internals/members.ts';
import type { EventStream } from '../transfer/events.ts';
import { MissingRevisionError } from '../transfer/undelivered.ts';
import { Notifier, resolveWithin, sleep, throwIfAborted } from '../util/async.ts';
import { canonicalUrl } from '../util/url.ts';
import { Attempt, type AttemptEnd } from './attempt.ts';
import { fallBackToBuiltin } from './builtin-fallback.ts';
import { RollbackError } from './checkpoints/restore-detector.ts';
import { Direction, type DirectionOptions } from './direction.ts';
import { ReplicationEvents } from './events.ts';
import { Reporter } from './reporter.ts';
import { Startup } from './start.ts';

/** If this many restarts make no progress, the next one counts as a failure. */
const MAX_CONSECUTIVE_RESTARTS = 6;

/** The same if a failure has ended the attempts, and no repeat of its request has succeeded. */
const MAX_FAILED_RESTARTS = 2;

/** The delay of the second restart in a row. It doubles for each further one. */
const RESTART_DELAY_MS = 250;

/** An error waits this long for the last checkpoint, so that the app still hears of it in time. */
const MAX_FINAL_CHECKPOINT_WAIT_MS = 2_000;

export class Replicator {
  readonly #direction: Direction;
  readonly #events: ReplicationEvents;
  /** The latest attempt. During a backoff, it has ended. */
  #attempt: Attempt;
  #startup: Startup | undefined;
  /** Set once the latest attempt has started. */
  #reporter: Reporter | undefined;
  /** Resolves when the work of the latest attempt has stopped. */
  #work = Promise.resolve();
  /** An attempt may notice a restore after its end. */
  readonly #eventsByAttempt = new WeakMap<Attempt, EventStream>();
  #hasStopped = false;
  #lastBackoffMs = 0;
  readonly #retryRequested = new Notifier();
  #consecutiveRestarts = 0;
  /** The latest of those, as long as each has left a failure unresolved. */
  #failedRestarts = 0;
  /** A failed checkpoint is reported both in the background and to the step that awaits it. */
  #lastRollback: RollbackError | undefined;

  constructor(options: DirectionOptions) {
    const failures = new RequestFailures({
      retries: Boolean(options.context.options.retry),
      onLasting: (error) => this.#events.reportFailing(error),
      onRecovered: () => {
        direction.context.events.notify({ type: 'requestsFailing', error: null });
        this.#events.reportResumed({ isCaughtUp: this.#isCaughtUp });
      },
    });
    const direction: Direction = new Direction(options, failures);
    this.#direction = direction;
    this.#events = new ReplicationEvents({
      replication: direction.replication,
      notify: (event) => direction.context.events.notify(event),
      // As in PouchDB, the backoff only grows while no change can be read.
      onProgress: () => (this.#lastBackoffMs = 0),
    });
    this.#attempt = this.#createAttempt({ isRetry: false });
  }

  start(): void {
    this.#direction.replication.setCancelHandler(() => this.#cancel());
    void this.#run();
  }

  /** Starts a new attempt, unless one is just starting anyway. */
  restart(reason: RestartReason): void {
    if (this.#attempt.step !== 'starting') this.#attempt.restart(reason);
  }

  /**
   * Ends a backoff, or makes an idle live replication check for changes at once.
   *
   * @param isNewNetwork - All requests were aborted, so other work in progress has to start again.
   */
  wakeUp(isNewNetwork: boolean): void {
    const reporter = this.#reporter;
    this.#retryRequested.notifyAll();
    if (this.#attempt.signal.aborted) {
      this.#lastBackoffMs = 0;
    } else if (reporter?.isIdle && !(isNewNetwork && reporter.hasBackgroundWork)) {
      reporter.pollNow(isNewNetwork);
    } else if (isNewNetwork) {
      this.#attempt.restart('networkChanged');
    }
  }

  // Attempts

  async #run(): Promise<void> {
    while (!this.#hasStopped) {
      this.#work = this.#runAttempt(this.#attempt);
      const end = this.#limitRestarts(await this.#attempt.ended);
      if (this.#hasStopped) return;
      if (end.type === 'restart') this.#prepareRestart(end.cause);
      else if (end.type === 'failed' && this.#mayRetry(end.error)) await this.#backOff(end.error);
      else if (end.type !== 'retry') return this.#finish(end);
      this.#attempt = this.#createAttempt({ isRetry: true });
    }
  }

  #createAttempt({ isRetry }: { isRetry: boolean }): Attempt {
    const attempt: Attempt = new Attempt({
      isRetry,
      classifyError: (error) => this.#classifyError(error, attempt),
      log: this.#direction.context.log,
    });
    return attempt;
  }

  /** Never rejects. */
  async #runAttempt(attempt: Attempt): Promise<void> {
    const direction = this.#direction;
    const events = this.#events;
    const { signal } = attempt;
    this.#reporter = undefined;
    events.startAttempt();
    try {
      // The first restart is immediate, as it is usually the only one.
      const doublings = this.#consecutiveRestarts - 2;
      if (doublings >= 0) await sleep(RESTART_DELAY_MS * 2 ** doublings, signal);
      throwIfAborted(signal);
      direction.prepare(attempt);
      this.#eventsByAttempt.set(attempt, direction.context.events);
      const { source, target } = direction.context;
      for (const { liveness } of [source, target]) liveness?.watch(direction.failures, signal);
      if (direction.builtinLimits.isActive) {
        await this.#startup?.waitForFinalCheckpoint();
        await direction.builtinLimits.waitForEarlierRequests(signal);
      }
      throwIfAborted(signal);
      this.#startup = new Startup(direction, attempt);
      const parts = await this.#startup.run();
      throwIfAborted(signal);
      const onSecondPassError = (error: unknown) => void this.#failSecondPass(error, attempt);
      this.#reporter = new Reporter({ ...parts, direction, attempt, events, onSecondPassError });
      await this.#reporter.run();
      attempt.end({ type: 'complete' });
    } catch (error) {
      await attempt.fail(error);
    }
  }

  /** Lets the first pass of a live replication run during the backoff. Never rejects. */
  async #failSecondPass(error: unknown, attempt: Attempt): Promise<void> {
    const end = await this.#classifyError(error, attempt);
    if (attempt.signal.aborted) return;
    if (end.type !== 'failed' || !this.#mayRetry(end.error)) return attempt.end(end);
    // The next attempt has to read all notes behind the file again.
    await this.#backOff(end.error, MIN_WORK_DELAY_MS);
    attempt.end({ type: 'retry' });
  }

  /** Whether a live replication has reached the end of the feed in its latest attempt. */
  get #isCaughtUp(): boolean {
    return isLive(this.#direction.context.options) && Boolean(this.#reporter?.hasReachedEnd);
  }

  // Restarts and retries

  /** Turns a restart into a failure if there have been too many. */
  #limitRestarts(end: AttemptEnd): AttemptEnd {
    if (this.#reporter?.hasProgressed || this.#reporter?.hasPaused) this.#consecutiveRestarts = 0;
    if (end.type !== 'restart' || !end.cause.mayRecur) return end;
    const { failures } = this.#direction;
    const { cause: failure } = end.cause;
    const isFailing = failures.isFailing || failure instanceof MissingRevisionError;
    const earlierCount = Math.min(this.#failedRestarts, this.#consecutiveRestarts);
    this.#failedRestarts = failure && isFailing ? earlierCount + 1 : 0;
    this.#consecutiveRestarts += 1;
    // A request that runs ahead may fail each time before the first checkpoint is written.
    if (failure && this.#consecutiveRestarts > 1) this.#direction.isCareful = true;
    const isWithinLimits =
      this.#consecutiveRestarts <= MAX_CONSECUTIVE_RESTARTS &&
      this.#failedRestarts <= MAX_FAILED_RESTARTS;
    // The app knows of a lasting failure, so its backoff applies.
    const isLasting = failure && failures.retries && failures.isLasting();
    if (isWithinLimits && !isLasting) return end;
    this.#consecutiveRestarts = 0;
    if (failure) return { type: 'failed', error: failure };
    const url = canonicalUrl(this.#direction.context.target.pouch);
    const context = { operation: 'Too many restarts', url };
    const error = requestError(context, end.cause.message, { code: 'fast_sync_restarts' });
    return { type: 'failed', error };
  }

  #prepareRestart(cause: RestartRequiredError): void {
    const { log } = this.#direction.context;
    if (cause.mayRecur) log.warn('Restarting from the checkpoint', cause);
    else log.debug('Restarting', cause.message);
  }

  #mayRetry(error: unknown): boolean {
    const { options } = this.#direction.context;
    // As in PouchDB, `retry` does not apply to a denial.
    if (isDenial(error) || error instanceof DatabaseDeletedError) return false;
    // PouchDB has no timeouts, so its live replications outlast a host that has fallen asleep.
    return Boolean(options.retry) || (isLive(options) && isTimeout(error));
  }

  async #backOff(error: unknown, minDelayMs = 0): Promise<void> {
    const { context, group, failures } = this.#direction;
    const { source, target, options, log } = context;
    group.letOtherDirectionStart();
    failures.stop();
    this.#consecutiveRestarts = 0;
    this.#direction.latestSince = undefined;
    log.warn('The replication has failed, and will retry', error);
    this.#events.reportRetry(error);
    if (this.#hasStopped) return;

    this.#lastBackoffMs = backoffOf(options, log)(this.#lastBackoffMs);
    const delayMs = Math.max(this.#lastBackoffMs, failures.remainingDelayMs(error), minDelayMs);
    log.debug(`Starting the next attempt in ${delayMs} ms`);
    await this.#retryRequested.wait(undefined, delayMs);
    for (const remote of [source, target].filter(isPlainRemote)) remote.forgetId();
  }

  // Errors

  /** See `AttemptOptions.classifyError`. */
  async #classifyError(thrown: unknown, attempt: Attempt): Promise<AttemptEnd> {
    const { log } = this.#direction.context;
    // A checkpoint would fail too, and `idb` may never say so. The next call would wait for it.
    if (isStorageError(thrown) && !attempt.signal.aborted) this.#reporter?.discardCheckpoint();
    if (thrown instanceof RollbackError)
      await this.#handleRollback(thrown, attempt).catch(log.ignoreFailureOf('Recording a restore'));
    const error = await this.#recoverAndExplain(thrown);
    if (error instanceof RestartRequiredError) return { type: 'restart', cause: error };
    if (error instanceof WithheldEventsError) return { type: 'eventsWithheld' };
    const reason = attempt.signal.aborted ? undefined : this.#findFallback(error);
    if (reason) return { type: 'restart', cause: new RestartRequiredError(reason) };
    if (attempt.signal.aborted || !this.#deservesRestart(error)) return { type: 'failed', error };
    return { type: 'restart', cause: new RestartRequiredError('interrupted', undefined, error) };
  }

  /** Whether another attempt will probably succeed, so that the app need not be told. */
  #deservesRestart(error: unknown): boolean {
    // It may have been purged or replaced, which only the feed shows.
    if (error instanceof MissingRevisionError) return true;
    // Among many requests on a lossy link, one may be dropped several times in a row.
    const { failures } = this.#direction;
    const wasDropped = failures.isFailing && isNetworkError(failures.outageError);
    return wasDropped && mayBeOutage(error) && Boolean(this.#reporter?.hasProgressed);
  }

  /** Returns the reason to restart if the next attempt will do more as PouchDB does. */
  #findFallback(error: unknown): RestartReason | undefined {
    const { context, builtinLimits } = this.#direction;
    if (isWrongPassword(error) || isStorageError(error)) return undefined;
    // Other requests would not change the outcome of a local write.
    if (this.#attempt.step === 'writing' && !context.target.isRemote) return undefined;
    if (context.source.whyUnusable || context.target.whyUnusable) return 'routeChanged';
    const isCatchingUp = this.#reporter !== undefined && !this.#isCaughtUp;
    const isReadingPage = isCatchingUp && this.#attempt.step === 'reading';
    const progress = {
      isCatchingUp,
      hasBacklog: isReadingPage || Boolean(this.#reporter?.hasBacklog),
    };
    return builtinLimits.activateAfter(error, progress) ? 'builtinLimits' : undefined;
  }

  async #handleRollback(error: RollbackError, attempt: Attempt): Promise<void> {
    const events = this.#eventsByAttempt.get(attempt);
    if (!events || error === this.#lastRollback || !error.database.isRemote) return;
    this.#lastRollback = error;
    await this.#direction.handleRestore(events, { restartsOther: true });
  }

  /** Reopens a local database that the error has closed, and returns the error to report. */
  async #recoverAndExplain(thrown: unknown): Promise<unknown> {
    const { source, target } = this.#direction.context;
    const local = [source, target].find(isLocal);
    // This may come from a direct call to the local database. A server's error has a name in `error`.
    const { code, error: serverError } = inspectError(thrown);
    const mayBeLocal = local && code === undefined && serverError === undefined;
    let error = mayBeLocal ? await local.recoverFrom(thrown) : thrown;
    if (isKnownToBeDeleted(source.pouch) || isKnownToBeDeleted(target.pouch))
      error = new DatabaseDeletedError();
    for (const database of [source, target]) await database.explainError?.(error);
    return error;
  }

  // The end

  /** As in PouchDB, this completes at once, unless the checkpoint of a batch is being written. */
  #cancel(): void {
    if (this.#hasStopped) return;
    const attempt = this.#attempt;
    const isCheckpointing = attempt.step === 'checkpointing' && !attempt.signal.aborted;
    attempt.end({ type: 'cancelled' });
    this.#stop();
    if (isCheckpointing) void this.#work.then(() => this.#complete('cancelled'));
    else this.#complete('cancelled');
  }

  async #finish(end: AttemptEnd): Promise<void> {
    this.#stop();
    if (end.type === 'failed') return this.#fail(end.error);
    if (end.type !== 'eventsWithheld') return this.#complete('complete');
    const checkpointWritten = this.#startup?.waitForFinalCheckpoint();
    return fallBackToBuiltin(this.#direction, this.#events.counters, checkpointWritten);
  }

  #stop(): void {
    const { group, failures, activeTask } = this.#direction;
    this.#hasStopped = true;
    this.#retryRequested.notifyAll();
    group.letOtherDirectionStart();
    failures.stop();
    activeTask.remove();
    group.onStopped();
  }

  #complete(status: 'complete' | 'cancelled'): void {
    const { stats, log } = this.#direction.context;
    stats.end();
    log.debug(`${this.#attempt.step} -> ended`);
    this.#direction.end({ event: 'complete', value: this.#events.finalResultOf(status) });
  }

  async #fail(error: unknown): Promise<void> {
    const { stats, log } = this.#direction.context;
    stats.end();
    log.warn('The replication has failed', error);
    const publicError = this.#events.finalErrorOf(error);
    // If the app starts a new replication at once, that should continue where this one has ended.
    if (this.#startup)
      await resolveWithin(this.#startup.waitForFinalCheckpoint(), MAX_FINAL_CHECKPOINT_WAIT_MS);
    this.#direction.end({ event: 'error', value: publicError });
  }
}
