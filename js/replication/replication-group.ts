// Starts the replicators of one `replicate()` or `sync()` call, and owns what they share: the two
// databases, the knowledge about the server, and the status.
import { Log } from '../core/log.js';
import { stallTimeoutOf } from '../core/options.js';
import type { StatsCollector } from '../core/stats.js';
import { isLocal, type OpenDatabase, openDatabase, usableDatabaseOf } from '../databases/open.js';
import { isRemote } from '../databases/remote-database.js';
import { RemoteState } from '../pending/remote-state.js';
import { type ConnectivityChange, onConnectivityChange } from '../platform/connectivity.js';
import { getHttpOrigin, HIDDEN_SOURCE_ADVICE } from '../pouchdb-internals/builtin-code.js';
import {
  type BuiltinReplicate,
  detectBuild,
  type EventEmitter,
  isLive,
  type PouchConstructor,
  type PouchInstance,
  type ReplicateOptions,
} from '../pouchdb-internals/members.js';
import { computeReplicationId } from '../pouchdb-internals/replication-id.js';
import { isRelativeSeq } from '../protocol/sequences.js';
import type { Options } from '../public-types.js';
import type { StatusStore } from '../status/status-store.js';
import { type Outcome, StatusTracker } from '../status/status-tracker.js';
import { createDeferred, onAbort, throwIfAborted, whenSettled } from '../util/async.js';
import { redactedUrl } from '../util/url.js';
import type { DirectionHooks } from './direction.js';
import type { Replication } from './emitters.js';
import { FeedDeferral } from './feed-deferral.js';
import { PushProgress } from './push-progress.js';
import { Replicator } from './replicator.js';
import type { CatchUpLock, DirectionName } from './tabs/catch-up-lock.js';
import { createCatchUpLock } from './tabs/tab-coordination.js';

/** The adapter registries of the PouchDB modules for which the warning below has been logged. */
const warnedModules = new WeakSet<object>();

export interface DirectionParams {
  source: PouchInstance;
  target: PouchInstance;
  options: ReplicateOptions;
  stats: StatsCollector;
  replication: Replication;
}

export interface StartParams {
  PouchDB: PouchConstructor;
  builtinReplicate: BuiltinReplicate;
  /** The plugin's options. */
  pluginOptions: Options;
  /** A `sync` has a second direction, with the same databases in reverse. */
  directions: [DirectionParams] | [DirectionParams, DirectionParams];
  /** The object that the app holds. */
  emitter: EventEmitter;
  statusStore: StatusStore;
  /** Runs a completed direction of a `sync` again, without `retry`. */
  repeat?: (direction: DirectionParams) => Replication;
}

export async function startReplication(params: StartParams): Promise<void> {
  const { PouchDB, pluginOptions } = params;
  const [{ source, target, stats }] = params.directions;
  detectBuild(PouchDB);
  const log = new Log(pluginOptions.logger).child(redactedUrl(target._remote ? target : source));
  const stallTimeout = stallTimeoutOf(
    pluginOptions,
    params.directions.map(({ options }) => options.timeout),
  );
  const options = { stats, log, pluginOptions: { ...pluginOptions, stallTimeout } };
  const openingFirst = openDatabase(source, options);
  const [first, second] = await Promise.all([
    openingFirst,
    target === source ? openingFirst : openDatabase(target, options),
  ]);
  for (const pouch of [source, target]) warnIfOpenedUnseen(pouch, log);
  new ReplicationGroup(params, [first, second], log).start();
}

/** Warns once if the plugin cannot send the requests to a server itself, and the app can fix it. */
function warnIfOpenedUnseen(pouch: PouchInstance, log: Log): void {
  const { adapters } = pouch.constructor;
  const hasHttpAdapter = pouch.adapter === 'http' || pouch.adapter === 'https';
  if (!hasHttpAdapter || getHttpOrigin(pouch) || !adapters || warnedModules.has(adapters)) return;
  warnedModules.add(adapters);
  log.warnAboutSetup(
    "The database was opened, or PouchDB's HTTP adapter was replaced, before this plugin was " +
      "installed. So the sync uses PouchDB's own requests, which are slower. Call " +
      'PouchDB.plugin(fastSync) before you install other plugins or open a database. ' +
      HIDDEN_SOURCE_ADVICE,
  );
}

class ReplicationGroup {
  readonly #params: StartParams;
  /** The source and target of the first direction, as they were opened. */
  readonly #databases: [OpenDatabase, OpenDatabase];
  /** The same two, on the routes that the next attempt takes. */
  #usableDatabases: [OpenDatabase, OpenDatabase];
  readonly #log: Log;
  readonly #remoteState: RemoteState | undefined;
  /** The direction that uploads to a server, if there is one. */
  readonly #push: DirectionParams | undefined;
  readonly #status: StatusTracker;
  readonly #catchUpLock: CatchUpLock | undefined;
  readonly #feedDeferral: FeedDeferral | undefined;
  readonly #pushProgress: PushProgress | undefined;
  readonly #replicators = new Map<DirectionParams, Replicator>();
  readonly #runningDirections: Set<DirectionParams>;
  /** The number of restores that were known when the push completed, if it has. */
  #restoreCountAtPush = Infinity;
  #stopWatchingConnectivity: (() => void) | undefined;

  constructor(params: StartParams, databases: [OpenDatabase, OpenDatabase], log: Log) {
    const { directions, emitter, statusStore, pluginOptions } = params;
    const push = directions.find(({ target }) => target._remote);
    this.#params = params;
    this.#databases = databases;
    this.#usableDatabases = databases;
    this.#log = log;
    this.#remoteState = RemoteState.between(...databases);
    this.#push = push;
    this.#runningDirections = new Set(directions);
    this.#status = new StatusTracker({
      emitter,
      store: statusStore,
      directions,
      push,
      getPushAttempt: () => push && this.#replicators.get(push)?.attempt,
      remoteState: this.#remoteState,
      listServers: () => this.#usableDatabases.flatMap(({ liveness }) => liveness ?? []),
      pluginOptions,
    });
    this.#catchUpLock = this.#remoteState && this.#createCatchUpLock(this.#remoteState);
    const pull = directions.find((direction) => direction !== push);
    if (this.#remoteState && push && pull) {
      this.#feedDeferral = new FeedDeferral(this.#remoteState.local, pull.stats);
      this.#pushProgress = new PushProgress(this.#remoteState.local);
    }
  }

  start(): void {
    const { directions } = this.#params;
    if (directions.some(({ options }) => isLive(options) || options.retry)) {
      this.#stopWatchingConnectivity = onConnectivityChange((change) =>
        this.#onConnectivityChange(change),
      );
    }
    // The pull of a `sync` sends its first requests before the push does. People are waiting to see
    // what is new on the server, and a browser has only a few connections.
    let previousStarted = Promise.resolve();
    for (const direction of [...directions].reverse()) {
      if (direction.replication.cancelled) {
        this.#onStopped(direction);
        continue;
      }
      const started = createDeferred();
      this.#startDirection(
        direction,
        this.#createHooks(direction, previousStarted, started.resolve),
      );
      previousStarted = started.promise;
    }
  }

  #createCatchUpLock(remoteState: RemoteState): CatchUpLock | undefined {
    const directions = this.#params.directions.filter(({ replication }) => !replication.cancelled);
    return createCatchUpLock({
      remoteState,
      directions: directions.map((direction) => ({ ...direction, name: this.#nameOf(direction) })),
      getProgress: () => ({
        progress: this.#status.progressIfSyncing,
        activity: Object.fromEntries(
          directions.map((direction) => [this.#nameOf(direction), this.#activityOf(direction)]),
        ),
      }),
      onHolderProgress: (name, progress) => this.#status.showOtherTab(name === 'push', progress),
      // Unless this push advances, that of each waiting tab reads all pulled documents itself.
      onPoll: () => this.#feedDeferral?.end(),
      log: this.#log,
    });
  }

  #nameOf(direction: DirectionParams): DirectionName {
    return direction === this.#push ? 'push' : 'pull';
  }

  /** The statistics of a push omit the pulled changes that it passes, but its position does not. */
  #activityOf(direction: DirectionParams): number {
    const pushPosition = this.#replicators.get(direction)?.attempt?.pushedSeq ?? 0;
    return direction.stats.activity + pushPosition;
  }

  /** Returns the source and the target. If a route changes, the other direction restarts too. */
  #chooseDatabases(direction: DirectionParams): [OpenDatabase, OpenDatabase] {
    const unusable = this.#usableDatabases.filter(({ whyUnusable }) => whyUnusable);
    if (unusable.length > 0) {
      const [first, second] = this.#usableDatabases;
      this.#usableDatabases = [usableDatabaseOf(first), usableDatabaseOf(second)];
      const remote = this.#usableDatabases.find(isRemote);
      if (this.#remoteState && remote) this.#remoteState.remote = remote;
      this.#restartOthers(direction, 'the route has changed');
    }
    const [first, second] = this.#usableDatabases;
    return direction.source === first.pouch ? [first, second] : [second, first];
  }

  #restartOthers(reporter: DirectionParams, reason: string): void {
    for (const direction of this.#runningDirections) {
      if (direction !== reporter) this.#replicators.get(direction)?.restart(reason);
    }
  }

  #startDirection(direction: DirectionParams, hooks: DirectionHooks): void {
    const [source, target] = this.#chooseDatabases(direction);
    const context = {
      source,
      target,
      options: direction.options,
      pluginOptions: this.#params.pluginOptions,
      stats: direction.stats,
      log: this.#log.child(target.isRemote ? 'push' : 'pull'),
    };
    const replicator = new Replicator({
      context,
      replication: direction.replication,
      remoteState: this.#remoteState,
      catchUpLock: this.#catchUpLock,
      feedDeferral: this.#feedDeferral,
      pushProgress: this.#pushProgress,
      status: this.#status.reporterOf(direction),
      hooks,
    });
    this.#replicators.set(direction, replicator);
    replicator.start();
  }

  #createHooks(
    direction: DirectionParams,
    turn: Promise<void>,
    letOtherDirectionStart: () => void,
  ): DirectionHooks {
    const { PouchDB, builtinReplicate } = this.#params;
    const { source, target, options } = direction;
    return {
      chooseDatabases: () => this.#chooseDatabases(direction),
      computeReplicationId: (sourceId, targetId) =>
        computeReplicationId({ PouchDB, builtinReplicate, sourceId, targetId, options }),
      waitForTurn: () => turn,
      letOtherDirectionStart,
      onRemoteBehind: () => this.#onRemoteBehind(direction),
      startBuiltinReplicator: (builtinOptions) =>
        builtinReplicate.call(PouchDB, source, target, builtinOptions),
      beforeComplete: async (signal) => {
        await this.#repeatLostPush(direction, signal);
        await this.#status.settled();
      },
      onStopped: () => this.#onStopped(direction),
      beforeEnd: (outcome) => this.#beforeEnd(direction, outcome),
    };
  }

  #onConnectivityChange({ isNewNetwork }: ConnectivityChange): void {
    if (isNewNetwork) {
      for (const database of this.#databases) database.resetConnections?.();
    }
    for (const direction of this.#runningDirections)
      this.#replicators.get(direction)?.wakeUp(isNewNetwork);
  }

  /** If one direction finds that the server was restored, the other one is affected too. */
  async #onRemoteBehind(reporter: DirectionParams): Promise<void> {
    if (!this.#remoteState) return;
    this.#restartOthers(reporter, 'the server may have been restored');
    await this.#remoteState.checkForRestore(this.#push?.options ?? {}, { isSuspected: true });
  }

  /** A completed push cannot restart, so a pull that has found a restore since then repeats it. */
  async #repeatLostPush(pull: DirectionParams, signal: AbortSignal): Promise<void> {
    const { repeat } = this.#params;
    const restoreCount = this.#remoteState?.restoreCount ?? 0;
    if (!repeat || !this.#push || restoreCount <= this.#restoreCountAtPush) return;
    // `now` selects nothing from before the call, and a later `now` would skip the edits since.
    if (isRelativeSeq(this.#push.options.since)) return;
    const status = this.#status.reporterOf(pull);
    status.onTransferStarted();
    const push = repeat(this.#push);
    onAbort(signal, () => push.cancel());
    await push;
    throwIfAborted(signal);
    status.onTransferEnded();
  }

  #onStopped(direction: DirectionParams): void {
    this.#runningDirections.delete(direction);
    this.#feedDeferral?.end();
    this.#catchUpLock?.markStopped(this.#nameOf(direction));
    if (this.#runningDirections.size > 0) return;
    this.#stopWatchingConnectivity?.();
    for (const database of this.#databases) database.close?.();
  }

  /** The direction that ends last waits for the local writes of both. */
  #beforeEnd(direction: DirectionParams, outcome: Outcome): Promise<void> | undefined {
    const hasCompleted = outcome.event === 'complete' && outcome.value.status === 'complete';
    if (hasCompleted && direction === this.#push && this.#remoteState)
      this.#restoreCountAtPush = this.#remoteState.restoreCount;
    this.#status.reporterOf(direction).onEnded(outcome);
    if (!this.#status.hasEnded) return undefined;
    const locals = this.#databases.filter(isLocal);
    const closing = locals.flatMap((local) => local.pendingWrites.close() ?? []);
    return closing.length > 0 ? whenSettled(Promise.all(closing)) : undefined;
  }
}
