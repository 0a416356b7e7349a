// Starts an attempt: it identifies the databases, reads the checkpoints and starts the pipeline.
//
// Done one after the other, these steps cost several round trips each time an app is opened. So the
// first attempt guesses its starting point from the local checkpoint, and starts the pipeline at
// once. Nothing is written until the server's checkpoint has confirmed the guess. If the guess was
// wrong, that pipeline is discarded. An attempt that has to wait for another tab makes no guess.
//
// With a password, only one request is sent until it has succeeded. If possible, that is the feed.
import { hasStatus, isLockout, RestartRequiredError } from '../core/errors.js';
import { FeedLogin, type Interruption } from '../databases/common/changes-reader.js';
import type { Server } from '../databases/couch/server/server.js';
import { type CachedServer, loadCachedServer } from '../databases/local/known-servers.js';
import type { LocalDatabase } from '../databases/local/local-database.js';
import { serverOf } from '../databases/open.js';
import { isRemote } from '../databases/remote-database.js';
import { PullTracker } from '../pending/pull-tracker.js';
import { PushTracker } from '../pending/push-tracker.js';
import { scopeOf, UNFILTERED_SCOPE } from '../pending/scope.js';
import { Pipeline } from '../pipeline/pipeline.js';
import { replicatePriorityDocs } from '../pipeline/priority-docs.js';
import { startTimeout } from '../platform/timers.js';
import type { CheckpointDoc } from '../protocol/checkpoint.js';
import { isEmptyDatabase } from '../protocol/database-info.js';
import { RevisionSet } from '../protocol/revision-set.js';
import type { Seq } from '../protocol/types.js';
import type { First } from '../public-types.js';
import { awaitLater, createChildController, resolveWithin, throwIfAborted } from '../util/async.js';
import { Attempt, type AttemptCallbacks } from './attempt.js';
import {
  Checkpointer,
  type StartingPoint,
  waitForFinalCheckpoint,
} from './checkpoints/checkpointer.js';
import { type FeedGuard, UnconfirmedFeedError } from './checkpoints/feed-guard.js';
import type { Direction } from './direction.js';
import { Echoes } from './echoes.js';
import {
  createPullRecorder,
  hasPullCheckpoint,
  pairKeyOf,
  type PullMemory,
  type PullRecorder,
  takeMemory,
} from './pull-memory.js';
import type { CatchUpWait } from './tabs/catch-up-lock.js';

/** If the local database takes longer to open, a login with `GET /db` makes use of that time. */
const MAX_GUESS_WAIT_MS = 300;

export interface StartupOptions extends AttemptCallbacks {
  direction: Direction;
  /** An earlier attempt of this replication has failed or was restarted. */
  isRetry: boolean;
  /** Is called if work in the background fails. */
  onError: (error: unknown) => void;
  /** Aborts when the attempt ends. */
  signal: AbortSignal;
}

/** Where a pipeline starts, and what is known about the target. */
interface PipelineStart {
  since: Seq;
  isTargetEmpty: boolean;
  /** This replication has run before, between the same two databases. */
  hasRunBefore: boolean;
}

interface Guess extends PipelineStart {
  /** Set if the server was reached in an earlier session. */
  knownServer?: CachedServer & { replicationId: string };
}

interface Checkpoints {
  checkpointer: Checkpointer;
  startingPoint: StartingPoint;
}

interface RunningPipeline {
  start: PipelineStart;
  pipeline: Pipeline;
  push: PushTracker | undefined;
  pull: PullTracker | undefined;
  echoes: Echoes | undefined;
  controller: AbortController;
  /** Set if its first request was the login. */
  login: FeedLogin | undefined;
}

export class AttemptStartup {
  readonly #options: StartupOptions;
  readonly #direction: Direction;
  readonly #feedGuard: FeedGuard;
  /** The pipeline that was started from a guess. */
  #speculative: RunningPipeline | undefined;
  #priorityRevisions: Promise<RevisionSet> | undefined;
  #checkpointer: Checkpointer | undefined;
  /** The pipeline that the attempt uses, once that is decided. */
  #running: RunningPipeline | undefined;
  #replicationId: string | undefined;
  /** Set if another tab was catching up when the attempt started. */
  #catchUpWait: CatchUpWait | undefined;
  #isWritingEarlyCheckpoint = false;
  /** Only for a push. */
  #pullMemory: PullMemory | undefined;

  constructor(options: StartupOptions) {
    this.#options = options;
    this.#direction = options.direction;
    this.#feedGuard = options.direction.createFeedGuard(options.signal);
  }

  /** Whether the attempt has got as far as a write that PouchDB only sends after `active`. */
  get isWritingEarlyCheckpoint(): boolean {
    return this.#isWritingEarlyCheckpoint;
  }

  /** @throws if a database fails, or the signal aborts. */
  async run(): Promise<Attempt> {
    const { hooks, remoteState } = this.#direction;
    await hooks.waitForTurn();
    if (this.#options.isRetry) remoteState?.reset();
    const guessing = awaitLater(this.#prepareLocally());
    await this.#logIn(guessing);
    const guess = await guessing;
    throwIfAborted(this.#options.signal);
    const { replicationId, actualId } = await this.#connect(guess);

    const finding = this.#findStart(replicationId, actualId);
    // The plain route sends one request at a time.
    if (!this.#server) await finding;
    const validation = this.#validatePullMemory();
    const [{ checkpointer, startingPoint }, isMemoryValid] = await Promise.all([
      finding,
      validation,
    ]);
    this.#checkpointer = checkpointer;
    const isTargetEmpty = await this.#isTargetEmpty();
    const wasServerBehind = await this.#handleServerBehind(startingPoint);
    const confirmed = isMemoryValid ? this.#confirmGuess(guess, startingPoint) : undefined;
    // If a known server has lost its checkpoint, the database may be gone too.
    if (guess?.knownServer && !confirmed?.start.hasRunBefore) await this.#ensureDatabasesExist();
    if (!wasServerBehind) await this.#checkUploadRecords(startingPoint);

    throwIfAborted(this.#options.signal);
    const { since, sharesSession: hasRunBefore } = startingPoint;
    const resumeSeq = this.#direction.stages.waiting.resume(checkpointer.fingerprint);
    this.#isWritingEarlyCheckpoint = this.#feedGuard.needsEarlyCheckpoint;
    if (this.#isWritingEarlyCheckpoint) await this.#writeEarlyCheckpoint(checkpointer);
    this.#isWritingEarlyCheckpoint = false;
    const running =
      confirmed ??
      this.#replacePipeline({ since: resumeSeq ?? since, isTargetEmpty, hasRunBefore });
    this.#running = running;
    return this.#createAttempt(running, checkpointer, replicationId, since);
  }

  /** Once the signal has aborted, waits until the attempt's last checkpoint is written. */
  async waitForFinalCheckpoint(): Promise<void> {
    if (this.#replicationId) await waitForFinalCheckpoint(this.#replicationId);
  }

  /** The remote database of a local one, if it is on the planned route. */
  get #server(): Server | undefined {
    const { remoteState } = this.#direction;
    return remoteState && serverOf(remoteState.remote);
  }

  /** Gets the lock and opens the local database, which can take as long as a round trip. */
  async #prepareLocally(): Promise<Guess | undefined> {
    const { catchUpLock, name } = this.#direction;
    if (catchUpLock) this.#catchUpWait = await catchUpLock.startAttempt(name, this.#options.signal);
    const [guess] = await Promise.all([this.#guessStart(), this.#takePullMemory()]);
    return guess;
  }

  // Pulled revisions

  /** Echoes are looked up before a local checkpoint. A push without one compares them at once. */
  get #postponesEchoes(): boolean {
    const { context, isPush } = this.#direction;
    const { checkpoint } = context.options;
    return isPush && context.target.canSkipDiff && checkpoint !== false && checkpoint !== 'target';
  }

  async #takePullMemory(): Promise<void> {
    const { context, remoteState, isPush } = this.#direction;
    // A push of a few IDs leaves the memory to the regular one.
    if (!remoteState || !isPush || context.options.doc_ids) return;
    const pairKey = await pairKeyOf(remoteState);
    throwIfAborted(this.#options.signal);
    const memory = takeMemory(pairKey);
    if (this.#postponesEchoes && !this.#options.isRetry) this.#pullMemory = memory;
  }

  /** Returns false if the memory was discarded. Never rejects. */
  async #validatePullMemory(): Promise<boolean> {
    const { remoteState } = this.#direction;
    if (!remoteState || !this.#pullMemory) return true;
    if (await hasPullCheckpoint(remoteState, this.#pullMemory)) return true;
    this.#pullMemory = undefined;
    return false;
  }

  #createEchoes(signal: AbortSignal): Echoes | undefined {
    const { context, stages, remoteState } = this.#direction;
    const { target } = context;
    if (!remoteState || !this.#postponesEchoes || !isRemote(target)) return undefined;
    const { recentPulls } = remoteState;
    const earlierPulls = this.#pullMemory?.revisions;
    return new Echoes({
      context: { ...context, target },
      diff: stages.diff,
      recentPulls,
      earlierPulls,
      signal,
    });
  }

  async #createPullRecorder(replicationId: string): Promise<PullRecorder | undefined> {
    const { context, remoteState, isPush } = this.#direction;
    const { checkpoint = true } = context.options;
    if (!remoteState || isPush || checkpoint !== true) return undefined;
    return createPullRecorder(await pairKeyOf(remoteState), replicationId);
  }

  // Guessing the starting point

  /** A guess is only possible if both checkpoints are used, and nothing overrides them. */
  get #mayGuess(): boolean {
    const { context, hasUnsavedSince } = this.#direction;
    if (this.#options.isRetry || this.#catchUpWait) return false;
    return !hasUnsavedSince && (context.options.checkpoint ?? true) === true;
  }

  /** Returns where the attempt most likely starts, without sending a request. */
  async #guessStart(): Promise<Guess | undefined> {
    const { context, hooks, remoteState } = this.#direction;
    const local = remoteState?.local;
    const remote = this.#server;
    if (!this.#mayGuess || !local || !remote) return undefined;
    const isPull = local === context.target;
    const [server, isTargetEmpty] = await Promise.all([
      loadCachedServer(local, remote.pouch).catch(
        context.log.ignoreFailureOf("Reading the server's ID"),
      ),
      isPull && local.isEmpty(),
    ]);
    if (!server)
      return isTargetEmpty ? { since: 0, isTargetEmpty, hasRunBefore: false } : undefined;

    remote.identity.useCachedId(server.id);
    const localId = await local.id();
    const replicationId = await (isPull
      ? hooks.computeReplicationId(server.id, localId)
      : hooks.computeReplicationId(localId, server.id));
    const checkpoint = await readLocalCheckpoint(local, replicationId);
    const since = checkpoint?.last_seq || 0;
    // The `first` documents are written at once. In a database with earlier records, that must wait
    // for the restore check, which samples the newest ones.
    if (since === 0 && !isTargetEmpty && this.#direction.pendingFirst) return undefined;
    return {
      since,
      isTargetEmpty,
      hasRunBefore: Boolean(checkpoint?.session_id),
      knownServer: { ...server, replicationId },
    };
  }

  /** Guesses that a replication to a server starts at 0 if one of its databases is empty. */
  async #guessFirstPush(): Promise<Guess | undefined> {
    const { context, isPush, remoteState } = this.#direction;
    const { source, target } = context;
    if (!this.#mayGuess || !isPush) return undefined;
    const start = { since: 0, isTargetEmpty: false, hasRunBefore: false };
    // A new device has nothing to push. Starting later would mean reading all that the pull writes.
    if (remoteState && (await source.isEmpty())) return start;
    const info = source.needsSequentialRequests ? undefined : serverOf(target)?.infoCache.latest;
    return info && isEmptyDatabase(info) ? { ...start, isTargetEmpty: true } : undefined;
  }

  #discardGuess(): void {
    this.#speculative?.controller.abort();
    this.#speculative = undefined;
  }

  #startSpeculatively(guess: Guess | undefined): void {
    if (!guess || this.#speculative) return;
    const { source } = this.#direction.context;
    throwIfAborted(this.#options.signal);
    this.#speculative = this.#startPipeline(guess);
    if (guess.knownServer?.isCouch) source.prepareReads?.();
  }

  /** Returns the speculative pipeline if the checkpoints agree with its guess. */
  #confirmGuess(
    guess: Guess | undefined,
    { since, sharesSession }: StartingPoint,
  ): RunningPipeline | undefined {
    const speculative = this.#speculative;
    if (!speculative || speculative.pipeline.hasFailed) return undefined;
    // The database may have been deleted, and then the pipeline's first requests get a 404.
    if (guess?.knownServer && !sharesSession) return undefined;
    const isCorrect =
      speculative.start.since === since && speculative.start.hasRunBefore === sharesSession;
    return isCorrect ? speculative : undefined;
  }

  // Connecting

  /**
   * Sends the first requests, including those of the speculative pipeline, and returns the
   * replication ID to read the checkpoints with. For a known server that is the cached ID, and
   * `actualId` resolves once the server has identified itself.
   */
  async #connect(
    guess: Guess | undefined,
  ): Promise<{ replicationId: string; actualId: Promise<string> }> {
    // The responses of a known server show that the database exists, so that is not checked first.
    if (guess?.knownServer) {
      this.#startSpeculatively(guess);
      return { replicationId: guess.knownServer.replicationId, actualId: this.#identify() };
    }

    // This comes first, because the feed reader learns the server's type from the same response.
    const databasesExist = awaitLater(this.#ensureDatabasesExist());
    this.#startSpeculatively(guess);
    // There may be a password that the plugin cannot see, and on a new device a typo is likely. So
    // only two requests are sent at first.
    if (guess && !this.#speculative?.login) await databasesExist;
    const actualId = this.#identify();
    this.#onFirstRequestsSent();
    await databasesExist;
    if (!guess) this.#startSpeculatively(await this.#guessFirstPush());
    return { replicationId: await actualId, actualId };
  }

  /** Sends one request to each server that needs a password. They may share an account, so they take turns. */
  async #logIn(guessing: Promise<Guess | undefined>): Promise<void> {
    const { isRetry, signal } = this.#options;
    const { source, target } = this.#direction.context;
    for (const database of [target, source]) {
      const server = serverOf(database);
      // The other direction of a `sync` may just have logged in.
      if (!server || (server.client.login.isAccepted && !isRetry)) continue;
      if (!isRetry) server.prepareConnections();
      // A password that the app's `fetch` adds is only known from an earlier session.
      const usesPassword = server.usesPassword || (await guessing)?.knownServer?.usesPassword;
      if (!usesPassword) continue;
      const start = database === source ? await this.#guessLoginFeed(guessing) : undefined;
      throwIfAborted(signal);
      await (start ? this.#logInWithFeed(server, start) : database.ensureExists?.());
    }
  }

  /** Returns where the feed starts, if it should be the login. */
  async #guessLoginFeed(guessing: Promise<Guess | undefined>): Promise<Guess | undefined> {
    const { context, pendingFirst, isPush } = this.#direction;
    // A filter may delay the response for minutes, and the `first` option has requests of its own.
    const isFiltered =
      scopeOf(context.options) !== UNFILTERED_SCOPE || context.source.hasCustomFeed;
    if (!this.#mayGuess || isFiltered || pendingFirst) return undefined;
    return isPush
      ? this.#guessFirstPush()
      : resolveWithin(guessing, MAX_GUESS_WAIT_MS, this.#options.signal);
  }

  /** Starts the speculative pipeline. If its first request fails, PouchDB's login follows. */
  async #logInWithFeed(source: Server, start: Guess): Promise<void> {
    const { signal } = this.#options;
    const login = new FeedLogin(signal);
    const running = this.#startPipeline(start, login);
    // If the feed is stuck, the push should get the next turn in the lockout guard, after the timeout.
    const letPushStart = () => this.#direction.hooks.letOtherDirectionStart();
    const timer = startTimeout(letPushStart, source.liveness.stallTimeoutMs / 2);
    const failure = await login.outcome;
    clearTimeout(timer);
    throwIfAborted(signal);
    if (!failure) {
      this.#speculative = running;
      return;
    }
    running.controller.abort();
    // With any other error, a gateway may only have rejected the parameters.
    if (hasStatus(failure.error, 401) || isLockout(failure.error)) throw failure.error;
    await (hasStatus(failure.error, 404)
      ? source.infoCache.createIfAllowed()
      : source.ensureExists());
  }

  /**
   * Ends the wait of a `sync`'s push. After a login with the feed, the first downloads get the open
   * connections, so it lasts until they are queued or the checkpoints are read.
   */
  #onFirstRequestsSent(): void {
    if (!this.#speculative?.login) this.#direction.hooks.letOtherDirectionStart();
  }

  async #ensureDatabasesExist(): Promise<void> {
    const { source, target } = this.#direction.context;
    await Promise.all([source.ensureExists?.(), target.ensureExists?.()]);
  }

  /** Computes the replication ID from the databases' current IDs, and opens the record store. */
  #identify(): Promise<string> {
    const { context, hooks, remoteState } = this.#direction;
    const replicationId = Promise.all([context.source.id(), context.target.id()]).then(
      ([sourceId, targetId]) => hooks.computeReplicationId(sourceId, targetId),
    );
    return awaitLater(Promise.all([replicationId, remoteState?.recordStore()]).then(([id]) => id));
  }

  // Checkpoints

  /** Reads the checkpoints, and waits if another tab is catching up. */
  async #findStart(replicationId: string, actualId: Promise<string>): Promise<Checkpoints> {
    const checkpoints = await this.#readCheckpoints(replicationId, actualId);
    const continuesFromOtherTab = await this.#catchUpWait?.finished;
    return continuesFromOtherTab ? this.#readCheckpoints(replicationId, actualId) : checkpoints;
  }

  #createCheckpointer(replicationId: string): Checkpointer {
    const { signal } = this.#options;
    const { context, restoreDetector, ownCheckpoint } = this.#direction;
    const { source, target, options, log } = context;
    throwIfAborted(signal);
    this.#replicationId = replicationId;
    const mode = options.checkpoint;
    return new Checkpointer({
      source,
      target,
      replicationId,
      mode,
      restoreDetector,
      feedGuard: this.#feedGuard,
      ownCheckpoint,
      getEchoes: () => this.#running?.echoes,
      prepareQuorumCheck: () => this.#running?.push?.prepareQuorumCheck(),
      onError: (error) => this.#onCheckpointError(error),
      log,
      signal,
    });
  }

  #onCheckpointError(error: unknown): void {
    // The documents that are on their way are valid either way, and would be downloaded again.
    if (error instanceof UnconfirmedFeedError && this.#running)
      this.#running.pipeline.stopReading(error);
    else this.#options.onError(error);
  }

  /** See {@link FeedGuard.needsEarlyCheckpoint}. */
  async #writeEarlyCheckpoint(checkpointer: Checkpointer): Promise<void> {
    checkpointer.touch();
    await checkpointer.flush();
    throwIfAborted(this.#options.signal);
    this.#feedGuard.confirmBacklog();
  }

  async #readCheckpoints(replicationId: string, actualId: Promise<string>): Promise<Checkpoints> {
    const checkpointer = this.#createCheckpointer(replicationId);
    await this.#direction.saveSince(checkpointer, this.#feedGuard);
    let isReading = true;
    // What a guess downloads is lost if the checkpoints cannot confirm it.
    const reading = checkpointer.read(() => {
      if (isReading) this.#discardGuess();
    });
    this.#onFirstRequestsSent();
    const startingPoint = await reading;
    isReading = false;
    this.#direction.hooks.letOtherDirectionStart();
    if ((await actualId) !== replicationId) {
      this.#direction.ownCheckpoint?.forget();
      throw new RestartRequiredError('The server at this URL has been replaced');
    }
    return { checkpointer, startingPoint };
  }

  /** Returns whether the server's checkpoint is behind the local one, as it is after a restore. */
  async #handleServerBehind({ isSourceAhead, isTargetAhead }: StartingPoint): Promise<boolean> {
    const { context, isPush, remoteState, hooks } = this.#direction;
    if (!(isPush ? isSourceAhead : isTargetAhead)) return false;
    if (isPush) await remoteState?.checkForRestore(context.options, { isSuspected: true });
    else await hooks.onRemoteBehind();
    return true;
  }

  /** The database must exist by now, or its 404 would hide that it was deleted. */
  async #checkUploadRecords({ since, sharesSession }: StartingPoint): Promise<void> {
    const { context, isPush, remoteState } = this.#direction;
    const { options } = context;
    await remoteState?.checkInterruptedPull();
    // With `since`, or without a session in both checkpoints, nothing shows that the server still
    // has what was recorded earlier.
    if (sharesSession && options.since === undefined) return;
    // A push that compares every change notices by itself which ones the server has lost.
    if (isPush && since === 0 && scopeOf(options) === UNFILTERED_SCOPE) return;
    await remoteState?.checkForRestore(isPush && since !== 0 ? options : {});
  }

  // The pipeline

  async #isTargetEmpty(): Promise<boolean> {
    const { target, stats } = this.#direction.context;
    if (this.#speculative) return this.#speculative.start.isTargetEmpty;
    // A server's information is cached, so it is out of date once any tab has written documents.
    return stats.docsWritten === 0 && !this.#catchUpWait && target.isEmpty();
  }

  #replacePipeline(start: PipelineStart): RunningPipeline {
    if (this.#speculative) {
      this.#direction.context.log.debug('The guess was not confirmed; reading the feed again');
      this.#speculative.controller.abort();
    }
    return this.#startPipeline(start);
  }

  #startPipeline(start: PipelineStart, login?: FeedLogin): RunningPipeline {
    const { since, isTargetEmpty, hasRunBefore } = start;
    const { context, stages, isPush, remoteState, pendingFirst } = this.#direction;
    const { options } = context;
    const push = remoteState && isPush ? new PushTracker(remoteState, options, since) : undefined;
    const pull = remoteState && !isPush ? new PullTracker(remoteState, options, since) : undefined;
    if (pendingFirst && since === 0 && serverOf(context.source)) {
      this.#priorityRevisions ??= this.#replicatePriorityDocs(pendingFirst, pull);
    } else if (pendingFirst && since === 0 && context.source.isRemote) {
      // The plain route ignores the option, but the app may be waiting for the event.
      this.#direction.emitFirst([]);
    }
    const controller = createChildController(this.#options.signal);
    const echoes = this.#createEchoes(controller.signal);
    this.#feedGuard.startAt(since);
    const pipeline = new Pipeline({
      context,
      stages,
      since,
      hints: {
        isTargetEmpty,
        hasRunBefore,
        isRetry: this.#options.isRetry,
        uploads: push,
        echoes,
        priorityRevisions: this.#priorityRevisions,
      },
      defersFiles: context.pluginOptions.filesLast,
      prepareQuorumCheck: () => push?.prepareQuorumCheck(),
      onDocumentFailed: this.#options.onDocumentFailed,
      feed: {
        deferral: isPush ? this.#direction.feedDeferral : undefined,
        onPosition: (seq) => this.#feedGuard.recordPosition(seq),
        onReconnect: (interruption) => this.#onReconnect(interruption),
        login,
      },
      checkFeed: () => this.#feedGuard.check(),
      onPrefetch: login && (() => this.#direction.hooks.letOtherDirectionStart()),
      signal: controller.signal,
    });
    return { start, pipeline, push, pull, echoes, controller, login };
  }

  /** The server may have been restored while the feed was interrupted. */
  #onReconnect({ wasOutage }: Interruption): void {
    // Without checkpoints nothing reveals a restore, so the feed is read again, as by PouchDB.
    const hasNoCheckpoints = this.#direction.context.options.checkpoint === false;
    if (hasNoCheckpoints && wasOutage) {
      this.#options.requestRestart('the feed was interrupted, and there are no checkpoints');
    } else {
      this.#checkpointer?.checkSource();
    }
  }

  /** Implements the `first` option, and returns the revisions that are stored. */
  async #replicatePriorityDocs(
    first: First,
    observer: PullTracker | undefined,
  ): Promise<RevisionSet> {
    const { context, stages } = this.#direction;
    const { signal } = this.#options;
    try {
      const transfer = replicatePriorityDocs({ context, stages, first, observer, signal });
      // This comes second, so that the request for the feed is among the first ones.
      context.source.prepareReads?.();
      const stored = await transfer;
      if (!signal.aborted)
        this.#direction.emitFirst(Array.from(new Set(stored.map(({ id }) => id))));
      return new RevisionSet(stored);
    } catch (error) {
      context.log.warn(
        'Fetching the `first` documents failed; they will arrive with the others',
        error,
      );
      return new RevisionSet();
    }
  }

  /** The feed does not show attachments, but the size of a whole database includes them. */
  async #reportBacklogSize(): Promise<void> {
    const { source, options, stats } = this.#direction.context;
    if (scopeOf(options) !== UNFILTERED_SCOPE) return;
    const info = await serverOf(source)?.infoCache.cached();
    stats.progress.setReportedBytes(info?.sizes?.external ?? 0);
  }

  async #createAttempt(
    { pipeline, push, pull }: RunningPipeline,
    checkpointer: Checkpointer,
    replicationId: string,
    since: Seq,
  ): Promise<Attempt> {
    const { direction, signal } = this.#options;
    direction.activeTask.start(since);
    if (since === 0) void this.#reportBacklogSize();
    await push?.loadEarlierRecords();
    return new Attempt({
      direction,
      since,
      pipeline,
      checkpointer,
      rememberPull: await this.#createPullRecorder(replicationId),
      push,
      pull,
      callbacks: this.#options,
      signal,
    });
  }
}

/** Returns `undefined` if there is no checkpoint, or if it cannot be read. */
async function readLocalCheckpoint(
  local: LocalDatabase,
  replicationId: string,
): Promise<CheckpointDoc | undefined> {
  await waitForFinalCheckpoint(replicationId);
  try {
    return await local.getCheckpoint(replicationId);
  } catch (error) {
    if (!hasStatus(error, 404)) local.log.debug('Reading the local checkpoint failed', error);
    return undefined;
  }
}
