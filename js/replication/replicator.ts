// Runs one direction of a replication. It passes inputs to the state machine, runs the effects that
// it returns, and emits the events. It also owns the abort signal of the current attempt.
import {
  DatabaseDeletedError,
  inspectError,
  isStorageError,
  isWrongPassword,
  requestError,
  RestartRequiredError,
  WithheldEventsError,
} from '../core/errors.js';
import { isLocal, isPlainRemote } from '../databases/open.js';
import { backoffOf, MIN_WORK_DELAY_MS } from '../http/backoff.js';
import {
  isFetchFailure,
  isNetworkError,
  isThrottled,
  markAsNetworkError,
} from '../http/error-classes.js';
import type { FailureClock, Work } from '../http/failure-clock.js';
import { MAX_RETRY_DELAY_MS, retryDelay } from '../http/retry.js';
import { retryAfterOf } from '../http/retry-after.js';
import { isKnownToBeDeleted } from '../pouchdb-internals/adapters/idb-identity.js';
import { isLive } from '../pouchdb-internals/members.js';
import { formatSeq } from '../protocol/sequences.js';
import { createAbortController, Notifier, resolveWithin, sleep } from '../util/async.js';
import { isRecord } from '../util/guards.js';
import { canonicalUrl } from '../util/url.js';
import type { Attempt } from './attempt.js';
import { AttemptStartup } from './attempt-startup.js';
import { fallBackToBuiltin } from './builtin-fallback.js';
import { RollbackError } from './checkpoints/restore-detector.js';
import { Direction, type DirectionOptions } from './direction.js';
import {
  type CheckpointInfo,
  createMachine,
  type Effect,
  type Failure,
  failureOf,
  type Input,
  isStopping,
  type MachineState,
  type ReplicationEvent,
  type ReplicationResult,
  step,
  type Task,
} from './state-machine.js';

/** If this many restarts do not reach the end of the feed, the next one counts as a failure. */
const MAX_CONSECUTIVE_RESTARTS = 6;

/** An error waits this long for the last checkpoint, so that the app still hears of it in time. */
const MAX_FINAL_CHECKPOINT_WAIT_MS = 2_000;

/** The effects whose result is the next input of the state machine. */
type AsyncEffect = Exclude<Effect, { type: 'emit' | 'fallBackToBuiltin' | 'complete' | 'fail' }>;

export class Replicator {
  readonly #direction: Direction;
  #state: MachineState;
  /** Its signal belongs to the current attempt, or to the backoff between two attempts. */
  #controller = createAbortController();
  #startup: AttemptStartup | undefined;
  #attempt: Attempt | undefined;
  #startTime = new Date().toISOString();
  #lastBackoffMs = 0;
  readonly #retryRequested = new Notifier();
  #consecutiveRestarts = 0;
  /** The attempt that falls back to PouchDB's limits is a retry, which the failure clock times. */
  readonly #fallback: Work;
  /** A failed checkpoint is reported both to `onError` and to the task that awaits it. */
  #lastRollback: RollbackError | undefined;
  /** The error of a failing document that the status shows. */
  #documentError: unknown;
  /** A document's failure is reported both during its write and afterwards. */
  #lastDocumentFailure: unknown;

  constructor(options: DirectionOptions) {
    const replicateOptions = options.context.options;
    this.#direction = new Direction(options);
    this.#fallback = { kind: this.#direction.isPush ? 'upload' : 'download' };
    this.#state = createMachine({
      isLive: isLive(replicateOptions),
      retries: Boolean(replicateOptions.retry),
    });
  }

  /** The latest attempt that has finished starting. It may have ended since. */
  get attempt(): Attempt | undefined {
    return this.#attempt;
  }

  start(): void {
    this.#direction.replication.setCancelHandler(() => this.#dispatch({ type: 'cancel' }));
    this.#dispatch({ type: 'start' });
  }

  /** Starts a new attempt, unless one is just starting anyway. */
  restart(reason: string): void {
    if (this.#state.phase.name === 'starting' || isStopping(this.#state)) return;
    this.#direction.context.log.debug('Restarting', reason);
    this.#dispatch({ type: 'restart' });
  }

  /**
   * Ends a backoff, or makes an idle live replication check for changes at once.
   *
   * @param isNewNetwork - All requests were aborted, so other work in progress has to start again.
   */
  wakeUp(isNewNetwork: boolean): void {
    const { phase, isCaughtUp } = this.#state;
    const isBusy = this.#attempt?.hasBackgroundWork;
    if (phase.name === 'backingOff') {
      this.#lastBackoffMs = 0;
      this.#retryRequested.notifyAll();
    } else if (phase.name === 'reading' && isCaughtUp && !(isNewNetwork && isBusy)) {
      this.#attempt?.pollNow(isNewNetwork);
    } else if (isNewNetwork && !isStopping(this.#state)) {
      this.#direction.context.log.debug('Restarting', 'the network has changed');
      this.#dispatch({ type: 'restart' });
    }
  }

  // The state machine

  #dispatch(input: Input): void {
    const previous = this.#state;
    const [state, effects] = step(previous, input);
    if (state === previous && effects.length === 0) return;
    this.#state = state;
    if (state.phase.name !== previous.phase.name) {
      this.#direction.context.log.debug(`${previous.phase.name} -> ${state.phase.name}`);
    }
    const hasAttemptEnded =
      state.attempt !== previous.attempt || state.phase.name === 'backingOff' || isStopping(state);
    if (hasAttemptEnded) this.#abortAttempt();

    for (const effect of effects) {
      // If a listener has cancelled the replication, the remaining effects are obsolete.
      if (this.#state !== state) return;
      this.#runEffect(effect, state.attempt);
    }
  }

  /**
   * Stops all work of the attempt, except for writing the checkpoint of what it has transferred.
   */
  #abortAttempt(): void {
    const { hooks, status, activeTask } = this.#direction;
    const controller = this.#controller;
    this.#controller = createAbortController();
    controller.abort();
    if (this.#state.phase.name !== 'starting') hooks.letOtherDirectionStart();
    if (this.#state.phase.name === 'starting') status.setFailing(null);
    else for (const clock of this.#plainClocks) clock.end(this.#fallback);
    if (!isStopping(this.#state)) return;
    activeTask.remove();
    hooks.onStopped();
  }

  #runEffect(effect: Effect, attempt: number): void {
    if (effect.type === 'emit') this.#emit(effect.event);
    else if (effect.type === 'fallBackToBuiltin')
      void fallBackToBuiltin(
        this.#direction,
        effect.counters,
        this.#startup?.waitForFinalCheckpoint(),
      );
    else if (effect.type === 'complete') this.#complete(effect.result);
    else if (effect.type === 'fail') void this.#fail(effect.failure);
    else void this.#runAndDispatch(effect, attempt);
  }

  async #runAndDispatch(effect: AsyncEffect, attempt: number): Promise<void> {
    try {
      this.#dispatch({ ...(await this.#runAsyncEffect(effect, attempt)), attempt });
    } catch (error) {
      await this.#handleError(error, attempt);
    }
  }

  async #runAsyncEffect(effect: AsyncEffect, attempt: number): Promise<Input> {
    if (effect.type === 'startAttempt') return this.#startAttempt(attempt);
    if (effect.type === 'backOff') return this.#backOff(effect.error);
    if (effect.type !== 'awaitListeners') return this.#runTask(effect);
    if (effect.isCompleting) await this.#direction.hooks.beforeComplete(this.#controller.signal);
    return { type: 'emitted' };
  }

  async #startAttempt(attempt: number): Promise<Input> {
    const { signal } = this.#controller;
    const { stats, log } = this.#direction.context;
    // The first restart is immediate, as it is usually the only one.
    const delayMs = retryDelay(this.#consecutiveRestarts - 1);
    if (delayMs > 0) await sleep(delayMs, signal);
    if (!signal.aborted) this.#direction.chooseDatabases();
    this.#watchFailures(attempt, signal);
    if (this.#direction.context.hasBuiltinLimits) await this.#waitForEarlierRequests(signal);
    this.#startTime = new Date().toISOString();
    stats.progress.startAttempt();
    this.#startup = new AttemptStartup({
      direction: this.#direction,
      isRetry: attempt > 1,
      report: (input) => this.#dispatch({ ...input, attempt }),
      onDocumentFailed: (error) => {
        if (!signal.aborted) this.#reportDocumentFailure(error);
      },
      onError: (error) => void this.#handleError(error, attempt),
      requestRestart: (reason) => this.restart(reason),
      signal,
    });
    const started = await this.#startup.run();
    if (!signal.aborted) this.#attempt = started;
    log.debug(`Attempt ${attempt} starts at sequence ${formatSeq(started.since)}`);
    return { type: 'started', since: started.since };
  }

  /** Tells the app of a failure that a lower layer is still retrying. */
  #watchFailures(attempt: number, signal: AbortSignal): void {
    const { source, target, options } = this.#direction.context;
    const { status } = this.#direction;
    const watcher = {
      retries: Boolean(options.retry),
      onFailing: (error: unknown) => {
        status.setFailing(toPublicError(failureOf(this.#state, error)));
        this.#dispatch({ type: 'failing', error, attempt });
      },
      onTrying: () => this.#dispatch({ type: 'resumed', attempt }),
      onRecovered: () => {
        status.setFailing(null);
        this.#dispatch({ type: 'resumed', attempt });
      },
    };
    source.liveness?.clock.watch({ ...watcher, role: 'source' }, signal);
    target.liveness?.clock.watch({ ...watcher, role: 'target' }, signal);
  }

  get #plainClocks(): FailureClock[] {
    const { source, target } = this.#direction.context;
    return [source, target].filter(isPlainRemote).map(({ liveness }) => liveness.clock);
  }

  /** The requests of the previous attempt still count toward a limit on parallel requests. */
  async #waitForEarlierRequests(signal: AbortSignal): Promise<void> {
    const { source, target } = this.#direction.context;
    await this.#startup?.waitForFinalCheckpoint();
    for (const remote of [source, target].filter(isPlainRemote)) await remote.waitUntilIdle(signal);
  }

  async #runTask(task: Task): Promise<Input> {
    const { phase, attempt } = this.#state;
    const { signal } = this.#controller;
    if (!this.#attempt) throw new Error('No attempt has started');
    if (task.type === 'diff')
      for (const clock of this.#plainClocks) clock.recordTry(this.#fallback);
    const result = await this.#attempt.run(task);
    const uploadError =
      this.#direction.isPush && result.type === 'written' && result.result.fatalError;
    if (uploadError && !signal.aborted) this.#restartIfAvoidable(uploadError, attempt);
    if (task.type === 'finishBatch' && !signal.aborted)
      for (const clock of this.#plainClocks) clock.recordSuccess(this.#fallback.kind);
    const hasReachedEnd = phase.name === 'checkpointing' && phase.batch.page.isEnd;
    if (hasReachedEnd && !signal.aborted) this.#consecutiveRestarts = 0;
    // A new attempt only queues its failing documents again in the course of a batch.
    const { firstError } = this.#direction.stages.waiting;
    const isCurrent = firstError !== undefined || task.type === 'finishBatch';
    if (isCurrent && !signal.aborted) this.#showDocumentError(firstError);
    return result;
  }

  async #backOff(error: unknown): Promise<Input> {
    const { source, target, options, log } = this.#direction.context;
    if (this.#startup?.isWritingEarlyCheckpoint) this.#lastBackoffMs = 0;
    this.#lastBackoffMs = backoffOf(options, log)(this.#lastBackoffMs);
    const requestedMs = Math.min(retryAfterOf(error) ?? 0, MAX_RETRY_DELAY_MS);
    // A document that keeps failing is retried no sooner than in a live replication.
    const isDocumentError = error === this.#direction.stages.waiting.firstError;
    const delayMs = Math.max(
      this.#lastBackoffMs,
      requestedMs,
      isDocumentError ? MIN_WORK_DELAY_MS : 0,
    );
    log.debug(`Starting the next attempt in ${delayMs} ms`);
    await this.#retryRequested.wait(this.#controller.signal, delayMs);
    for (const remote of [source, target].filter(isPlainRemote)) remote.forgetId();
    return { type: 'start' };
  }

  // Errors

  /** Turns an error of an attempt into an input. Never rejects. */
  async #handleError(thrown: unknown, attempt: number): Promise<void> {
    const { log } = this.#direction.context;
    if (thrown instanceof RollbackError) {
      await this.#handleRollback(thrown, attempt).catch(log.ignoreFailureOf('Recording a restore'));
    }
    const error = await this.#recoverAndExplain(thrown);
    if (error instanceof RestartRequiredError) this.#restartAfter(error, attempt);
    else if (error instanceof WithheldEventsError)
      this.#dispatch({ type: 'eventsWithheld', attempt });
    else if (!this.#restartIfAvoidable(error, attempt))
      this.#dispatch({ type: 'failed', error, attempt });
  }

  /**
   * Restarts if the next attempt will do more as PouchDB does, and returns whether it has. The
   * planned route gives way to the plain one if it is unusable. That one gives way to PouchDB's
   * limits when it may be throttled, and after any failure in a backlog, because an error rarely
   * shows that a limit has caused it.
   */
  #restartIfAvoidable(error: unknown, attempt: number): boolean {
    if (attempt !== this.#state.attempt) return false;
    if (isWrongPassword(error) || isStorageError(error)) return false;
    const { source, target, hasBuiltinLimits, log } = this.#direction.context;
    if (!source.whyUnusable && !target.whyUnusable) {
      const remotes = [source, target].filter(isPlainRemote);
      if (remotes.length === 0 || hasBuiltinLimits) return false;
      const mayBeThrottled = this.#mayBeThrottled(error);
      if (!mayBeThrottled && !this.#attempt?.hasBacklog) return false;
      if (mayBeThrottled) for (const remote of remotes) remote.slowDown();
      log.warn('Falling back to small, sequential requests', error);
      this.#direction.useBuiltinLimits();
      for (const clock of this.#plainClocks) clock.recordFailure(this.#fallback, error);
    }
    this.#dispatch({ type: 'restart', attempt });
    return true;
  }

  /**
   * An error page, or a missing CORS header, makes a 429 look like a network error. Before the first
   * responses, and once a live replication has caught up, an outage is far more likely.
   */
  #mayBeThrottled(error: unknown): boolean {
    const isCatchingUp = Boolean(this.#attempt?.isRunning) && !this.#state.isCaughtUp;
    return isThrottled(error) || (isCatchingUp && isFetchFailure(error));
  }

  async #handleRollback(error: RollbackError, attempt: number): Promise<void> {
    const { remoteState, hooks } = this.#direction;
    if (error === this.#lastRollback || error.database.pouch !== remoteState?.remote.pouch) return;
    this.#lastRollback = error;
    // Responses from before the restore must not be recorded after the upload records were cleared.
    if (attempt === this.#state.attempt) this.#attempt?.markRestored();
    const clearing = error.isConfirmed ? remoteState.handleRestore() : undefined;
    await Promise.all([clearing, hooks.onRemoteBehind()]);
  }

  /** Reopens a local database that the error has closed, and returns the error to report. */
  async #recoverAndExplain(thrown: unknown): Promise<unknown> {
    const { source, target } = this.#direction.context;
    const local = [source, target].find(isLocal);
    // An error without a code may come from a direct call to the local database.
    let error =
      local && inspectError(thrown).code === undefined ? await local.recoverFrom(thrown) : thrown;
    if (isKnownToBeDeleted(source.pouch) || isKnownToBeDeleted(target.pouch))
      error = new DatabaseDeletedError();
    for (const database of [source, target]) await database.explainError?.(error);
    return error;
  }

  #restartAfter(cause: RestartRequiredError, attempt: number): void {
    if (attempt !== this.#state.attempt) return;
    const { target, log } = this.#direction.context;
    this.#consecutiveRestarts += 1;
    if (this.#consecutiveRestarts <= MAX_CONSECUTIVE_RESTARTS) {
      log.warn('Restarting from the checkpoint', cause);
      this.#dispatch({ type: 'restart', attempt });
      return;
    }
    this.#consecutiveRestarts = 0;
    const context = { operation: 'Too many restarts', url: canonicalUrl(target.pouch) };
    const error = requestError(context, cause.message, { code: 'fast_sync_restarts' });
    this.#dispatch({ type: 'failed', error, attempt });
  }

  // Events

  #emit(event: ReplicationEvent): void {
    const { replication, context } = this.#direction;
    switch (event.name) {
      case 'checkpoint':
        if (replication.listenerCount('checkpoint') > 0) this.#emitCheckpoints(event.listInfos());
        break;
      case 'active':
        // As in PouchDB, the backoff only grows while no change can be read.
        this.#lastBackoffMs = 0;
        this.#emitWithState('active');
        break;
      case 'denied':
        this.#emitWithState('denied', event.error);
        break;
      case 'change':
        this.#emitChange(event);
        break;
      case 'requestError':
        context.log.warn('The replication has failed, and will retry', event.failure.error);
        replication.emit('requestError', toPublicError(event.failure));
        break;
      case 'paused':
        this.#emitPaused(event.failure);
        break;
    }
  }

  #reportDocumentFailure(error: unknown): void {
    if (error === this.#lastDocumentFailure) return;
    this.#lastDocumentFailure = error;
    this.#showDocumentError(error);
    this.#dispatch({ type: 'documentFailed', error });
  }

  /** @param error - `undefined` if no document is failing. */
  #showDocumentError(error: unknown): void {
    if (error === this.#documentError) return;
    this.#documentError = error;
    const publicError = error === undefined ? null : toPublicError(failureOf(this.#state, error));
    this.#direction.status.setDocumentError(publicError);
  }

  #emitCheckpoints(infos: CheckpointInfo[]): void {
    const state = this.#state;
    for (const info of infos) {
      // A listener may have cancelled the replication.
      if (this.#state === state) this.#emitWithState('checkpoint', info);
    }
  }

  #emitChange({ info }: Extract<ReplicationEvent, { name: 'change' }>): void {
    const { waiting } = this.#direction.stages;
    const change = { ok: true, start_time: this.#startTime, ...info };
    if (change.pending !== undefined) change.pending += waiting.countDeferredBesides(info.docs);
    this.#emitWithState('change', change);
  }

  #emitPaused(failure: Failure | undefined): void {
    if (!failure) {
      this.#lastBackoffMs = 0;
      this.#emitWithState('paused');
      return;
    }
    // As in PouchDB, the listeners of a failure still see the previous value of `state`.
    const { publicState } = this.#state;
    this.#direction.replication.emit('paused', toPublicError(failure));
    this.#setPublicState(publicState);
  }

  #emitWithState(name: ReplicationEvent['name'], value?: unknown): void {
    this.#setPublicState(this.#state.publicState);
    this.#direction.replication.emit(name, value);
  }

  #setPublicState(publicState: MachineState['publicState']): void {
    const { replication } = this.#direction;
    if (!replication.cancelled) replication.state = publicState;
  }

  #complete(result: ReplicationResult): void {
    this.#direction.context.stats.end();
    const resultWithTimes = this.#withTimes(result);
    this.#direction.end({ event: 'complete', value: resultWithTimes });
  }

  async #fail({ error, result }: Failure): Promise<void> {
    const { context } = this.#direction;
    context.stats.end();
    context.log.warn('The replication has failed', error);
    const publicError = toPublicError({ error, result: this.#withTimes(result) });
    // If the app starts a new replication at once, that should continue where this one has ended.
    if (this.#startup)
      await resolveWithin(this.#startup.waitForFinalCheckpoint(), MAX_FINAL_CHECKPOINT_WAIT_MS);
    this.#direction.end({ event: 'error', value: publicError });
  }

  #withTimes(
    result: ReplicationResult,
  ): ReplicationResult & { start_time: string; end_time: string } {
    return { ...result, start_time: this.#startTime, end_time: new Date().toISOString() };
  }
}

/**
 * Returns the error with the replication's `result` attached, as PouchDB reports it. It is a copy,
 * because the same error can be reported again with another result.
 */
function toPublicError({ error, result }: Failure): Error {
  const source = isRecord(error) ? error : { message: String(error) };
  // The `name` and `message` of a DOMException are inherited getters.
  const inherited = Object.hasOwn(source, 'message')
    ? {}
    : { name: inspectError(source).name, message: source.message };
  const ownProperties = Object.getOwnPropertyNames(source).map(
    (name) => [name, Reflect.get(source, name)] as const,
  );
  const copy = { ...inherited, ...Object.fromEntries(ownProperties), result };
  inheritFromError(copy);
  if (isNetworkError(error)) markAsNetworkError(copy);
  return copy;
}

/** Unlike with `new Error()`, the properties stay enumerable, as they are in PouchDB's errors. */
function inheritFromError(value: object): asserts value is Error {
  Object.setPrototypeOf(value, Error.prototype);
}
