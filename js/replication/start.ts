// Starts an attempt: it identifies the databases, reads the checkpoints and starts the transfer.
//
// Done one after the other, these steps cost several round trips each time an app is opened. So the
// first attempt guesses its starting point from the local checkpoint, and starts the transfer at
// once. Nothing is written until the server's checkpoint has confirmed the guess. If the guess was
// wrong, that transfer is discarded. An attempt that an extension makes wait does not guess.
//
// With a password, only one request is sent until it has succeeded. If possible, that is the feed.
import { hasStatus, isLockout } from '../core/errors.ts';
import { builtinReadSize } from '../core/options.ts';
import { RestartRequiredError } from '../core/restarts.ts';
import { FeedLogin } from '../databases/common/feed.ts';
import type { Server } from '../databases/couch/server/server.ts';
import { type CachedServer, loadCachedServer } from '../databases/local/known-servers.ts';
import type { LocalDatabase } from '../databases/local/local-database.ts';
import { isPlainRemote, serverOf } from '../databases/open.ts';
import { queryChanges } from '../databases/pouch/pouch-source.ts';
import { mayBeOutage } from '../http/error-classes.ts';
import { startTimeout } from '../platform/timers.ts';
import type { CheckpointDoc } from '../protocol/checkpoint.ts';
import { isEmptyDatabase } from '../protocol/database-info.ts';
import type { RevisionSet } from '../protocol/revision-set.ts';
import { scopeOf, UNFILTERED_SCOPE } from '../protocol/scope.ts';
import { formatSeq } from '../protocol/sequences.ts';
import type { Seq } from '../protocol/types.ts';
import type { First } from '../public-types.ts';
import { startTransfer } from '../transfer/transfer.ts';
import type { Transfer, TransferContext } from '../transfer/types.ts';
import { prepareQuorumCheck } from '../transfer/write.ts';
import {
  awaitLater,
  createChildController,
  createDeferred,
  resolveWithin,
  throwIfAborted,
} from '../util/async.ts';
import type { Attempt } from './attempt.ts';
import {
  Checkpointer,
  type StartingPoint,
  waitForFinalCheckpoint,
} from './checkpoints/checkpointer.ts';
import { OutageGuard } from './checkpoints/outage-guard.ts';
import type { Direction } from './direction.ts';
import { transferFirst } from './first.ts';
import type { StartedAttempt } from './reporter.ts';

/** If the local database takes longer to open, a login with `GET /db` makes use of that time. */
const MAX_GUESS_WAIT_MS = 300;

/** A new device may have indexes, settings and a few notes before its first pull. */
const MAX_NEW_DEVICE_CHANGES = 20;

/** Where a transfer starts, and what is known about the target. */
interface TransferStart {
  since: Seq;
  isTargetEmpty: boolean;
  /** The few documents of a new device. */
  targetIds?: ReadonlySet<string>;
  /** This replication has run before, between the same two databases. */
  hasRunBefore: boolean;
}

interface Guess extends TransferStart {
  /** Set if the server was reached in an earlier session. */
  knownServer?: CachedServer & { replicationId: string };
}

interface Checkpoints {
  checkpointer: Checkpointer;
  startingPoint: StartingPoint;
}

interface RunningTransfer {
  start: TransferStart;
  transfer: Transfer;
  controller: AbortController;
  /** Set if its first request was the login. */
  login: FeedLogin | undefined;
}

export class Startup {
  readonly #attempt: Attempt;

  readonly #direction: Direction;
  readonly #context: TransferContext;
  readonly #guard: OutageGuard;

  /** The transfer that was started from a guess. */
  #speculative: RunningTransfer | undefined;
  #writtenAhead: Promise<RevisionSet> | undefined;
  readonly #confirmedSince = createDeferred<Seq>();
  /** The transfer that the attempt uses, once that is decided. */
  #running: RunningTransfer | undefined;
  #replicationId: string | undefined;
  /** Set if an extension makes the attempt wait. With true, the checkpoints are read again. */
  #startWait: Promise<boolean> | undefined;

  constructor(direction: Direction, attempt: Attempt) {
    this.#attempt = attempt;

    this.#direction = direction;
    this.#context = direction.context;
    this.#guard = new OutageGuard(direction.failures);
  }

  /** @throws if a database fails, or the signal aborts. */
  async run(): Promise<StartedAttempt> {
    const { group, activeTask, isPush, feedDeferral } = this.#direction;
    const { events, log, stats } = this.#context;
    const { signal } = this.#attempt;
    await group.waitForTurn();
    const guessing = awaitLater(this.#prepareLocally());
    await this.#logIn(guessing);
    const guess = await guessing;
    throwIfAborted(signal);
    const { replicationId, actualId } = await this.#connect(guess);

    const { checkpointer, startingPoint } = await this.#findStart(replicationId, actualId);
    const isTargetEmpty = await this.#isTargetEmpty();
    await this.#handleServerBehind(startingPoint);
    const confirmed = this.#confirmGuess(guess, startingPoint);
    // If a known server has lost its checkpoint, the database may be gone too.
    if (guess?.knownServer && !confirmed?.start.hasRunBefore) await this.#ensureDatabasesExist();

    throwIfAborted(signal);
    const { since, sharesSession } = startingPoint;
    await events.emit({ type: 'started', checkpointSeq: since });
    throwIfAborted(signal);
    this.#confirmedSince.resolve(since);
    const continuesEarlierCall = since !== 0 && stats.docsWritten === 0;
    if (!isPush && continuesEarlierCall) feedDeferral?.end();
    this.#running =
      confirmed ?? this.#replaceTransfer({ since, isTargetEmpty, hasRunBefore: sharesSession });
    log.debug(`The attempt starts at sequence ${formatSeq(since)}`);
    activeTask.start(since);
    const { transfer } = this.#running;
    return {
      checkpointSeq: since,
      transfer,
      checkpointer,
      guard: this.#guard,
    };
  }

  /** Once the signal has aborted, waits until the attempt's last checkpoint is written. */
  async waitForFinalCheckpoint(): Promise<void> {
    if (this.#replicationId) await waitForFinalCheckpoint(this.#replicationId);
  }

  /** The remote database of a local one, if it is on the planned route. */
  get #server(): Server | undefined {
    const { pair } = this.#direction;
    return pair && serverOf(pair.remote);
  }

  /** Opening the local database can take as long as a round trip. */
  async #prepareLocally(): Promise<Guess | undefined> {
    const waits: Promise<boolean>[] = [];
    await this.#context.events.emit({ type: 'preparing', waits });
    if (waits.length > 0)
      this.#startWait = awaitLater(Promise.all(waits).then((results) => results.includes(true)));
    return this.#guessStart();
  }

  // Guessing the starting point

  /** A guess is only possible if both checkpoints are used, and nothing overrides them. */
  get #mayGuess(): boolean {
    const { hasUnsavedSince } = this.#direction;
    if (this.#attempt.isRetry || this.#startWait) return false;
    return !hasUnsavedSince && (this.#context.options.checkpoint ?? true) === true;
  }

  /** Returns where the attempt most likely starts, without sending a request. */
  async #guessStart(): Promise<Guess | undefined> {
    const { group, pair } = this.#direction;
    const context = this.#context;
    const local = pair?.local;
    const remote = this.#server;
    if (!this.#mayGuess || !local || !remote) return undefined;
    const isPull = local === context.target;
    const [server, isTargetEmpty] = await Promise.all([
      loadCachedServer(local, remote.pouch).catch(
        context.log.ignoreFailureOf("Reading the server's ID"),
      ),
      isPull && local.isEmpty(),
    ]);
    if (!server) return isPull ? this.#guessFirstPull(local, isTargetEmpty) : undefined;

    remote.identity.useCachedId(server.id);
    const localId = await local.id();
    const replicationId = await (isPull
      ? group.computeReplicationId(server.id, localId)
      : group.computeReplicationId(localId, server.id));
    const checkpoint = await readLocalCheckpoint(local, replicationId);
    return {
      since: checkpoint?.last_seq || 0,
      isTargetEmpty,
      hasRunBefore: Boolean(checkpoint?.session_id),
      knownServer: { ...server, replicationId },
    };
  }

  async #guessFirstPull(local: LocalDatabase, isTargetEmpty: boolean): Promise<Guess | undefined> {
    const start = { since: 0, isTargetEmpty, hasRunBefore: false };
    if (isTargetEmpty) return start;
    const onError = local.log.ignoreFailureOf('Listing the local documents');
    const targetIds = await readIdsIfNew(local).catch(onError);
    return targetIds && { ...start, targetIds };
  }

  /** Guesses that a replication to a server starts at 0 if one of its databases is empty. */
  async #guessFirstPush(): Promise<Guess | undefined> {
    const { isPush, pair } = this.#direction;
    const { source, target } = this.#context;
    if (!this.#mayGuess || !isPush) return undefined;
    const start = { since: 0, isTargetEmpty: false, hasRunBefore: false };
    // An empty database has nothing to push. Starting later would mean reading all that the pull writes.
    if (pair && (await source.isEmpty())) return start;
    const info = isPlainRemote(source) ? undefined : serverOf(target)?.infoCache.latest;
    return info && isEmptyDatabase(info) ? { ...start, isTargetEmpty: true } : undefined;
  }

  #discardGuess(): void {
    this.#speculative?.controller.abort();
    this.#speculative = undefined;
  }

  #startSpeculatively(guess: Guess | undefined): void {
    if (!guess || this.#speculative) return;
    throwIfAborted(this.#attempt.signal);
    this.#speculative = this.#startTransfer(guess);
    if (guess.knownServer?.isCouch) serverOf(this.#context.source)?.prepareReads();
  }

  /** Returns the speculative transfer if the checkpoints agree with its guess. */
  #confirmGuess(
    guess: Guess | undefined,
    { since, sharesSession }: StartingPoint,
  ): RunningTransfer | undefined {
    const speculative = this.#speculative;
    if (!speculative || speculative.transfer.hasFailed || this.#guard.isInDoubt) return undefined;
    // The database may have been deleted, and then the transfer's first requests get a 404.
    if (guess?.knownServer && !sharesSession) return undefined;
    const isCorrect =
      speculative.start.since === since && speculative.start.hasRunBefore === sharesSession;
    return isCorrect ? speculative : undefined;
  }

  // Connecting

  /**
   * Sends the first requests, including those of the speculative transfer, and returns the
   * replication ID to read the checkpoints with. For a known server that is the cached ID, and
   * `actualId` resolves once the server has identified itself.
   */
  async #connect(
    guess: Guess | undefined,
  ): Promise<{ replicationId: string; actualId: Promise<string> }> {
    // The responses of a known server show that the database exists, so that is not checked first.
    if (guess?.knownServer) {
      // Without a shared session, the guess would not be confirmed.
      if (guess.hasRunBefore) this.#startSpeculatively(guess);
      return { replicationId: guess.knownServer.replicationId, actualId: this.#identify() };
    }

    // This comes first, because the feed learns the server's type from the same response.
    const databasesExist = awaitLater(this.#ensureDatabasesExist());
    this.#startSpeculatively(guess);
    // There may be a password that the plugin cannot see, and on a new device a typo is likely. So
    // only two requests are sent at first. After a failure, one shows whether it has ended.
    if ((guess || this.#attempt.isRetry) && !this.#speculative?.login) await databasesExist;
    const actualId = this.#identify();
    this.#onFirstRequestsSent();
    await databasesExist;
    if (!guess) this.#startSpeculatively(await this.#guessFirstPush());
    return { replicationId: await actualId, actualId };
  }

  /** Sends one request to each server that needs a password. They may share an account, so they take turns. */
  async #logIn(guessing: Promise<Guess | undefined>): Promise<void> {
    const { isRetry, signal } = this.#attempt;
    const { source, target } = this.#context;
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
    const { options, source } = this.#context;
    // A filter may delay the response for minutes, and documents ahead of the feed have own requests.
    const isFiltered = scopeOf(options) !== UNFILTERED_SCOPE || source.hasCustomFeed;
    if (!this.#mayGuess || isFiltered || this.#first) return undefined;
    return this.#direction.isPush
      ? this.#guessFirstPush()
      : resolveWithin(guessing, MAX_GUESS_WAIT_MS, this.#attempt.signal);
  }

  /** Starts the speculative transfer. If its first request fails, PouchDB's login follows. */
  async #logInWithFeed(source: Server, start: Guess): Promise<void> {
    const { signal } = this.#attempt;
    const login = new FeedLogin(signal);
    const running = this.#startTransfer(start, login);
    // If the feed is stuck, the push should get the next turn in the lockout guard, after the timeout.
    const letPushStart = () => this.#direction.group.letOtherDirectionStart();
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
    if (mayBeOutage(failure.error)) this.#direction.failures.record('feed', failure.error);
    await (hasStatus(failure.error, 404)
      ? source.infoCache.createIfAllowed()
      : source.ensureExists());
  }

  /**
   * Ends the wait of a `sync`'s push. After a login with the feed, the first downloads get the open
   * connections, so it lasts until they are queued or the checkpoints are read.
   */
  #onFirstRequestsSent(): void {
    if (!this.#speculative?.login) this.#direction.group.letOtherDirectionStart();
  }

  async #ensureDatabasesExist(): Promise<void> {
    const { source, target } = this.#context;
    await Promise.all([source.ensureExists?.(), target.ensureExists?.()]);
  }

  /** Computes the replication ID from the databases' current IDs, and stores that of the server. */
  #identify(): Promise<string> {
    const { group, pair } = this.#direction;
    const { source, target } = this.#context;
    const replicationId = Promise.all([source.id(), target.id()]).then(([sourceId, targetId]) =>
      group.computeReplicationId(sourceId, targetId),
    );
    return awaitLater(Promise.all([replicationId, pair?.identify()]).then(([id]) => id));
  }

  // Checkpoints

  /** Reads the checkpoints, and waits if an extension has asked for that. */
  async #findStart(replicationId: string, actualId: Promise<string>): Promise<Checkpoints> {
    const { isPush, pulled } = this.#direction;
    const pullCheck = isPush ? this.#checkPull() : undefined;
    if (!isPush && pulled) pulled.checkpointId = replicationId;
    const checkpoints = await this.#readCheckpoints(replicationId, actualId);
    await pullCheck;
    const haveAdvanced = await this.#startWait;
    return haveAdvanced ? this.#readCheckpoints(replicationId, actualId) : checkpoints;
  }

  /** Compares the checkpoints of an earlier pull, if edits could pass its revisions. Never rejects. */
  async #checkPull(): Promise<void> {
    const { pair, pulled } = this.#direction;
    // The engine skips no fewer, and none in a retry.
    const minEchoes = builtinReadSize(this.#context.options.batch_size) / 2;
    if (!pair || !pulled || pulled.size < minEchoes || this.#attempt.isRetry || !this.#server)
      return;
    await pulled.clearIfRestored(pair);
    if (pulled.size === 0) this.#discardGuess();
  }

  #createCheckpointer(replicationId: string): Checkpointer {
    const { signal } = this.#attempt;
    const { ownCheckpoint, restoreDetector, outageProbe, failures } = this.#direction;
    const { source, target, options, log } = this.#context;
    throwIfAborted(signal);
    this.#replicationId = replicationId;
    const mode = options.checkpoint;
    return new Checkpointer({
      source,
      target,
      replicationId,
      mode,
      restoreDetector,
      guard: this.#guard,
      outageProbe,
      failures,
      ownCheckpoint,
      prepareQuorumCheck: () => prepareQuorumCheck(this.#context),
      onError: (error) => this.#onCheckpointError(error),
      wasCancelled: () => this.#attempt.wasCancelled,
      log,
      signal,
    });
  }

  #onCheckpointError(error: unknown): void {
    // The documents that are on their way are valid either way, and would be downloaded again.
    const isInDoubt =
      error instanceof RestartRequiredError && error.restartReason === 'interrupted';
    const transfer = this.#running?.transfer;
    if (isInDoubt && transfer?.checkGuard) transfer.checkGuard();
    else void this.#attempt.fail(error);
  }

  async #readCheckpoints(replicationId: string, actualId: Promise<string>): Promise<Checkpoints> {
    const checkpointer = this.#createCheckpointer(replicationId);
    const since = await this.#direction.resolveSince(this.#attempt);
    if (since !== undefined) await this.#saveSince(checkpointer, since);
    let isReading = true;
    // What a guess downloads is lost if the checkpoints cannot confirm it.
    const reading = checkpointer.read(() => {
      if (isReading) this.#discardGuess();
    });
    this.#onFirstRequestsSent();
    const startingPoint = await reading;
    isReading = false;
    this.#direction.group.letOtherDirectionStart();
    if ((await actualId) !== replicationId) {
      this.#direction.ownCheckpoint?.forget();
      throw new RestartRequiredError('serverReplaced');
    }
    return { checkpointer, startingPoint };
  }

  /** Stores the app's `since` as the checkpoint, as PouchDB does. That erases the sign of a restore. */
  async #saveSince(checkpointer: Checkpointer, since: Seq): Promise<void> {
    this.#guard.start();
    await this.#handleServerBehind(await checkpointer.read());
    await checkpointer.overwrite(since);
    this.#direction.markSinceSaved();
  }

  /** After a restore, the server's checkpoint is behind the local one. */
  async #handleServerBehind({ isSourceAhead, isTargetAhead }: StartingPoint): Promise<void> {
    const { isPush } = this.#direction;
    if (!(isPush ? isSourceAhead : isTargetAhead)) return;
    // If both directions restarted the other, they could keep doing so.
    await this.#direction.handleRestore(this.#context.events, { restartsOther: !isPush });
  }

  // The transfer

  async #isTargetEmpty(): Promise<boolean> {
    const { target, stats } = this.#context;
    if (this.#speculative) return this.#speculative.start.isTargetEmpty;
    // The plain loop would not make up for the round trip.
    if (isPlainRemote(target)) return false;
    // A server's information is cached, so it is out of date once anybody has written documents.
    return stats.docsWritten === 0 && !this.#startWait && target.isEmpty();
  }

  #replaceTransfer(start: TransferStart): RunningTransfer {
    if (this.#speculative) {
      this.#context.log.debug('The guess was not confirmed; reading the feed again');
      this.#speculative.controller.abort();
    }
    return this.#startTransfer(start);
  }

  #startTransfer(start: TransferStart, login?: FeedLogin): RunningTransfer {
    const { since, ...hints } = start;
    const direction = this.#direction;
    const { isPush, pulled, latestSince, group } = direction;
    const context = this.#context;
    const { isRetry, signal } = this.#attempt;
    if (since === 0) this.#writtenAhead ??= this.#writeFirst(start);
    const controller = createChildController(signal);
    const predecessor = formatSeq(since) === formatSeq(latestSince ?? 0) ? 'stuck' : 'advanced';
    direction.latestSince = since;
    this.#guard.start();
    const transfer = startTransfer({
      context,
      task: 'replicate',
      since,
      hints: { ...hints, isRetry, pulls: isPush ? pulled : undefined },
      feed: { deferral: isPush && since === 0 ? direction.feedDeferral : undefined, login },
      care: direction.care,
      predecessor: latestSince === undefined ? 'none' : predecessor,
      guard: this.#guard,
      writtenAhead: this.#writtenAhead,
      skipsFiles: context.pluginOptions.filesLast,
      onPrefetch: login && (() => group.letOtherDirectionStart()),
      signal: controller.signal,
    });
    return { start, transfer, controller, login };
  }

  /** The `first` option, if it applies to a feed that starts at 0. */
  get #first(): First | undefined {
    const { source, target, pluginOptions } = this.#context;
    const isPull = source.isRemote && !target.isRemote;
    return isPull && !this.#direction.hasEmittedFirst ? pluginOptions.first : undefined;
  }

  #writeFirst({ isTargetEmpty }: TransferStart): Promise<RevisionSet> | undefined {
    const direction = this.#direction;
    const first = this.#first;
    return (
      first &&
      transferFirst({
        context: this.#context,
        first,
        // Other documents may come from an earlier pull.
        mayWrite: async () => isTargetEmpty || (await this.#confirmedSince.promise) === 0,
        onStored(ids) {
          direction.hasEmittedFirst = true;
          for (const emitter of direction.emitters) emitter.emit('first', { ids });
        },
        signal: this.#attempt.signal,
      })
    );
  }
}

/** Returns `undefined` unless so little was written that PouchDB has probably not pulled either. */
async function readIdsIfNew(local: LocalDatabase): Promise<Set<string> | undefined> {
  if (local.hasCustomFeed || (await local.updateSeq()) > MAX_NEW_DEVICE_CHANGES) return undefined;
  const { results } = await queryChanges(local, { since: 0, return_docs: true });
  return new Set(results.map(({ id }) => id));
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
