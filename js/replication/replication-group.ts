// Starts the replicators of one `replicate()` or `sync()` call, and owns what they share: the two
// databases, and which revisions were just pulled.
import { Log } from '../core/log.ts';
import { stallTimeoutOf } from '../core/options.ts';
import type { RestartReason } from '../core/restarts.ts';
import { type Database, isRemote } from '../databases/database.ts';
import { isLocal, onUsableRoute, openDatabase } from '../databases/open.ts';
import { type ConnectivityChange, onConnectivityChange } from '../platform/connectivity.ts';
import { getHttpOrigin, HIDDEN_SOURCE_ADVICE } from '../pouchdb-internals/builtin-code.ts';
import {
  type BuiltinReplicate,
  isLive,
  type PouchConstructor,
  type PouchInstance,
} from '../pouchdb-internals/members.ts';
import { computeReplicationId } from '../pouchdb-internals/replication-id.ts';
import { EventStream } from '../transfer/events.ts';
import { createDeferred, whenSettled } from '../util/async.ts';
import { redactedUrl } from '../util/url.ts';
import type { Group } from './direction.ts';
import { type Call, type CallDirection, type Extension, pushOf } from './extension.ts';
import { FeedDeferral } from './feed-deferral.ts';
import { PulledRevisions } from './pulled-revisions.ts';
import { PushPosition } from './push-position.ts';
import { Replicator } from './replicator.ts';
import { ServerPair } from './server-pair.ts';

/** The adapter registries of the PouchDB modules for which the warning below has been logged. */
const warnedModules = new WeakSet<object>();

export interface StartParams {
  PouchDB: PouchConstructor;
  builtinReplicate: BuiltinReplicate;
  call: Call;
  extensions: Extension[];
}

export async function startReplication(params: StartParams): Promise<void> {
  const { directions, pluginOptions } = params.call;
  const [{ source, target, stats }] = directions;
  const log = new Log(pluginOptions.logger).child(redactedUrl(target._remote ? target : source));
  const stallTimeout = stallTimeoutOf(
    pluginOptions,
    directions.map(({ options }) => options.timeout),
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
  readonly #databases: [Database, Database];
  /** The same two, on the routes that the next attempt takes. */
  #usableDatabases: [Database, Database];
  readonly #log: Log;
  readonly #pair: ServerPair | undefined;
  readonly #pulled: PulledRevisions | undefined;
  readonly #feedDeferral: FeedDeferral | undefined;
  readonly #pushPosition: PushPosition | undefined;
  readonly #replicators = new Map<CallDirection, Replicator>();
  readonly #runningDirections: Set<CallDirection>;
  /** The directions that have started, and have not got to their last event. */
  #unendedCount = 0;
  #stopWatchingConnectivity: (() => void) | undefined;

  constructor(params: StartParams, databases: [Database, Database], log: Log) {
    const { directions } = params.call;
    const push = pushOf(params.call);
    this.#params = params;
    this.#databases = databases;
    this.#usableDatabases = onUsableRoute(databases);
    this.#log = log;
    this.#pair = ServerPair.between(...this.#usableDatabases);
    this.#pulled = this.#pair && PulledRevisions.of(this.#pair);
    this.#runningDirections = new Set(directions);
    const pull = directions.find((direction) => direction !== push);
    if (this.#pair && push && pull) {
      this.#feedDeferral = new FeedDeferral(this.#pair.local, pull.stats);
      this.#pushPosition = new PushPosition(this.#pair.local);
    }
  }

  start(): void {
    const { directions } = this.#params.call;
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
      this.#startDirection(direction, this.#groupOf(direction, previousStarted, started.resolve));
      previousStarted = started.promise;
    }
  }

  /** Returns the source and the target. If a route changes, the other direction restarts too. */
  #chooseDatabases(direction: CallDirection): [Database, Database] {
    const unusable = this.#usableDatabases.filter(({ whyUnusable }) => whyUnusable);
    if (unusable.length > 0) {
      this.#usableDatabases = onUsableRoute(this.#usableDatabases);
      const remote = this.#usableDatabases.find(isRemote);
      if (remote) this.#pair?.changeRoute(remote);
      this.#restartOthers(direction, 'routeChanged');
    }
    const [first, second] = this.#usableDatabases;
    return direction.source === first.pouch ? [first, second] : [second, first];
  }

  #restartOthers(reporter: CallDirection, reason: RestartReason): void {
    for (const direction of this.#runningDirections) {
      if (direction !== reporter) this.#replicators.get(direction)?.restart(reason);
    }
  }

  #startDirection(direction: CallDirection, group: Group): void {
    const { call, extensions } = this.#params;
    const [source, target] = this.#chooseDatabases(direction);
    const context = {
      source,
      target,
      options: direction.options,
      pluginOptions: call.pluginOptions,
      stats: direction.stats,
      log: this.#log.child(target.isRemote ? 'push' : 'pull'),
      events: new EventStream(),
    };
    const replicator = new Replicator({
      context,
      call,
      direction,
      extensions,
      pair: this.#pair,
      pulled: this.#pulled,
      feedDeferral: this.#feedDeferral,
      pushPosition: this.#pushPosition,
      group,
    });
    this.#unendedCount += 1;
    this.#replicators.set(direction, replicator);
    replicator.start();
  }

  #groupOf(
    direction: CallDirection,
    turn: Promise<void>,
    letOtherDirectionStart: () => void,
  ): Group {
    const { PouchDB, builtinReplicate } = this.#params;
    const { source, target, options } = direction;
    return {
      chooseDatabases: () => this.#chooseDatabases(direction),
      computeReplicationId: (sourceId, targetId) =>
        computeReplicationId({ PouchDB, builtinReplicate, sourceId, targetId, options }),
      waitForTurn: () => turn,
      letOtherDirectionStart,
      restartOtherDirection: () => this.#restartOthers(direction, 'restoreFoundByOtherDirection'),
      startBuiltinReplicator: (builtinOptions) =>
        builtinReplicate.call(PouchDB, source, target, builtinOptions),
      onStopped: () => this.#onStopped(direction),
      beforeEnd: () => this.#beforeEnd(),
    };
  }

  #onConnectivityChange({ isNewNetwork }: ConnectivityChange): void {
    if (isNewNetwork) {
      for (const database of this.#databases) database.resetConnections?.();
    }
    for (const direction of this.#runningDirections)
      this.#replicators.get(direction)?.wakeUp(isNewNetwork);
  }

  #onStopped(direction: CallDirection): void {
    this.#runningDirections.delete(direction);
    this.#feedDeferral?.end();
    if (this.#runningDirections.size > 0) return;
    this.#stopWatchingConnectivity?.();
    for (const database of this.#databases) database.close?.();
  }

  /** The direction that ends last waits for the local writes of both. */
  #beforeEnd(): Promise<void> | undefined {
    this.#unendedCount -= 1;
    if (this.#unendedCount > 0) return undefined;
    const locals = this.#databases.filter(isLocal);
    const closing = locals.flatMap((local) => local.pendingWrites.close() ?? []);
    return closing.length > 0 ? whenSettled(Promise.all(closing)) : undefined;
  }
}
