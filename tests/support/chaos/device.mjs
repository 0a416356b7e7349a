// A device: a local database, the app that currently runs on it, and that app's replications.

import { randomUUID } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { App } from './app.mjs';
import { Oracle } from './oracle.mjs';
import { LocalReplica } from './replicas.mjs';
import { RequestRules } from './request-rules.mjs';
import { sleep } from './runtime.mjs';
import { DATABASE_NAMES } from './scenario.mjs';
import { SECRET } from './server.mjs';
import { Session, TIMEOUT_MS } from './session.mjs';
import { Wrapper } from './wrappers.mjs';

/** Under a rate limit, a replication without `retry` may need several calls. */
const MAX_FINAL_ATTEMPTS = 5;
const ATTEMPT_DELAY_MS = 5000;
/** Long enough for the requests of a cancelled replication to end. */
export const DRAIN_MS = 60_000;

/**
 * @typedef {object} Context The state that all devices of a simulation share.
 * @property {import('./server.mjs').Server} server
 * @property {string} pluginPath
 * @property {boolean} hasExtensions
 * @property {Set<string>} possiblyDamagedIds
 * @property {(violation: import('./oracle.mjs').Violation) => void} onViolation
 * @property {(line: string) => void} log
 */

/** A simulated device. Its local database persists while apps are killed and launched. */
export class Device {
  /**
   * @readonly
   * @type {import('./app.mjs').AppEvents}
   */
  events = new EventEmitter();
  #user;
  #context;
  #requestRules;
  #launchedAt = 0;
  /** @type {Wrapper | undefined} */
  #wrapper;
  #databaseName = randomUUID();
  #local = new LocalReplica(this.#databaseName);
  /** @type {App} */
  #app;
  /**
   * One oracle per remote database, by name.
   *
   * @type {Map<string, Oracle>}
   */
  #oracles = new Map();
  /**
   * The latest replication with each remote database, by name.
   *
   * @type {Map<string, Session>}
   */
  #sessions = new Map();
  /**
   * The replications that the running app has started.
   *
   * @type {{ database: string, scope: import('./oracle.mjs').Scope }[]}
   */
  #startedReplications = [];
  /**
   * The built-in replicator, `since` or a full disk may have left uploads unrecorded. Only a sync
   * whose status is observed compares those.
   */
  #mayLackRecords = false;
  /** When the last call of `verify()` ended, or `Infinity` while it runs. */
  #verifiedAt = -Infinity;
  #isTryingBuiltin = false;
  /**
   * The built-in replicator can give a conflicting leaf the winner's attachment. Like the plain route,
   * it also stores a download that was truncated without an error.
   */
  #mayHaveDamagedFiles = false;

  /**
   * @param {string} user
   * @param {Context} context
   * @param {string} [wrapperKind] How the device's apps wrap PouchDB. See wrappers.mjs.
   */
  constructor(user, context, wrapperKind) {
    this.#user = user;
    this.#context = context;
    const { server, onViolation } = context;
    if (wrapperKind) this.#wrapper = new Wrapper(wrapperKind);
    this.#requestRules = new RequestRules(onViolation);
    server.onRequest(user, (request) => this.#onRequest(request));
    server.onRefusal(user, (refusal, origin) => this.#findSender(origin)?.onRefusal(refusal));
    server.onUpload(user, (docs, origin) => {
      if (this.#isTryingBuiltin) return;
      for (const { _id } of docs) this.#checkWrapper('push', _id);
      this.#findSender(origin)?.onUpload(docs);
    });
    this.events.on('replicatedWrite', (docs) => this.#onReplicatedWrite(docs));
    this.events.on('written', () => this.#local.feed());
    for (const databaseName of DATABASE_NAMES) {
      this.#oracles.set(
        databaseName,
        new Oracle({ server, user, databaseName, local: this.#local, onViolation }),
      );
    }
  }

  get runsBuiltin() {
    return !this.#app.plugin || this.#isTryingBuiltin;
  }

  get #recordsUploads() {
    return this.#context.hasExtensions && Boolean(this.#app.plugin);
  }

  get app() {
    return this.#app;
  }

  get user() {
    return this.#user;
  }

  get local() {
    return this.#local;
  }

  /** @param {string} database */
  oracle(database) {
    return this.#oracles.get(database);
  }

  /**
   * Kills the running app, if there is one, and launches another.
   *
   * @param {any} config An element of a scenario's `apps`.
   */
  async launch(config) {
    await this.kill();
    // When an app switches to the plugin, the built-in replicator may have skipped some leaves.
    if (!this.#app?.plugin && config.replicator !== 'builtin') {
      for (const { database, scope } of this.#startedReplications)
        await this.oracle(database).recordSkipped(scope);
    }
    if (this.#app?.plugin || config.replicator !== 'builtin') this.#startedReplications = [];
    this.#mayHaveDamagedFiles ||= config.replicator !== 'withWasm';
    this.#mayLackRecords ||= config.replicator === 'builtin';
    if (config.fastSync?.compressUploads) this.#requestRules.allowCompression();
    this.#launchedAt = Date.now();
    const { pluginPath } = this.#context;
    await this.#local.leaves();
    this.#app = new App(config, {
      databaseName: this.#databaseName,
      pluginPath,
      wrapper: this.#wrapper,
      onStore: (doc) => this.#onStore(doc),
      events: this.events,
      log: (line) => this.#context.log(`${this.#user}: ${line}`),
    });
  }

  /** @param {import('./server.mjs').ObservedRequest} request */
  #onRequest(request) {
    this.#requestRules.checkForm(request);
    const isFromPlugin = !this.runsBuiltin && request.sentAt > this.#launchedAt;
    if (isFromPlugin && request.isRootRejection) this.#requestRules.checkRootRejection();
    this.#findSender(request)?.onRequest(request);
  }

  /**
   * Returns the plugin's current replication, if nothing else can have sent the request.
   *
   * @param {import('./server.mjs').RequestOrigin} origin
   */
  #findSender({ database, sentAt }) {
    const session = this.#sessions.get(database);
    if (!session || this.runsBuiltin) return undefined;
    return sentAt > Math.max(session.startedAt, this.#verifiedAt) ? session : undefined;
  }

  /**
   * Waits until a request of this device reaches the gateway, or until the timeout.
   *
   * @param {string} endpoint A part of the URL.
   * @param {number} timeoutMs
   */
  async waitForRequest(endpoint, timeoutMs) {
    /** @type {() => void} */
    let removeListener;
    const arrival = new Promise((resolve) => {
      removeListener = this.#context.server.onRequest(this.#user, ({ url }) => {
        if (url.includes(endpoint)) resolve();
      });
    });
    await Promise.race([arrival, sleep(timeoutMs)]);
    removeListener();
  }

  /**
   * Passes a write on to the plugin's current replication, if nothing else can have made it.
   *
   * @param {any[]} docs
   */
  #onReplicatedWrite(docs) {
    if (this.runsBuiltin || this.#verifiedAt === Infinity) return;
    const running = [...this.#sessions.values()].filter(({ isRunning }) => isRunning);
    if (running.length === 1) running[0].onDownload(docs);
  }

  /** @param {any} doc */
  #onStore(doc) {
    if (!doc._id.startsWith('_local/')) this.#checkWrapper('pull', doc._id);
    const isUnchecked = this.#app.usesPlainRoute && doc._attachments;
    if (isUnchecked && this.#context.server.hasTruncatedAttachment(this.#user, doc._id))
      this.#context.possiblyDamagedIds.add(doc._id);
    if (!this.#app.plugin) {
      this.#context.possiblyDamagedIds.add(doc._id);
    } else if (doc._id.startsWith('_local/') && JSON.stringify(doc).includes(SECRET)) {
      this.#context.onViolation({ kind: 'password-leak', detail: `stored in ${doc._id}` });
    }
  }

  /**
   * @param {'push' | 'pull'} direction
   * @param {string} id A document that has arrived at the target.
   */
  #checkWrapper(direction, id) {
    if (!this.#wrapper || this.#wrapper.hasSeen(direction, id)) return;
    const detail = `${this.#user}: ${direction} ${id}`;
    this.#context.onViolation({ kind: 'wrapper-bypassed', detail });
  }

  /** @param {(db: any) => Promise<void>} write */
  async edit(write) {
    await write(this.#app.db);
    for (const session of this.#sessions.values()) await session.onEdit();
  }

  /**
   * Starts a replication, after cancelling the previous one with the same remote database.
   *
   * @param {any} step
   */
  async replicate(step) {
    const { database } = step;
    this.#mayLackRecords ||= Boolean(step.options?.since);
    await this.#sessions.get(database)?.stop();
    const log = (/** @type {string} */ line) =>
      this.#context.log(`${this.#user} ${step.direction} ${database}: ${line}`);
    const session = new Session(step, {
      app: this.#app,
      oracle: this.oracle(database),
      onAttempt: () => this.#requestRules.recordAttempt(),
      log,
    });
    this.#sessions.set(database, session);
    this.#startedReplications.push({ database, scope: session.scope });
    await session.start(this.#context.server.getUrl(database, this.#user, step.host));
    return session;
  }

  /** @param {number} durationMs */
  failWrites(durationMs) {
    this.#mayLackRecords = true;
    this.#app.failWrites(durationMs);
  }

  async waitUntilCaughtUp() {
    for (const session of this.#sessions.values()) await session.waitUntilCaughtUp();
  }

  async cancel() {
    for (const session of this.#sessions.values()) await session.stop();
    this.#sessions.clear();
  }

  async kill() {
    this.#app?.kill();
    await this.cancel();
  }

  /** Reports listeners that the plugin has not removed. Call it some time after `cancel()`. */
  checkListenerLeaks() {
    const { plugin, leakedListeners } = this.#app;
    if (!plugin || leakedListeners === 0) return;
    this.#context.onViolation({
      kind: 'listener-leak',
      detail: `${this.#user}: ${leakedListeners} after cancel()`,
    });
  }

  /**
   * Runs a one-shot sync after all faults and edits have stopped, and checks the result.
   *
   * @param {string} database
   */
  async converge(database) {
    const oracle = this.oracle(database);
    const canSync =
      !(await oracle.isUnauthorized({ directions: ['push'] })) && !(await oracle.isBlocked({}));
    // An error in one direction of a sync cancels the other, so run them separately if needed.
    for (const direction of canSync ? ['sync'] : ['pull', 'push']) {
      const mayFail = await this.#mayFailLikeBuiltin(database, direction);
      const { error, scope } = await this.#replicateOnce(database, direction, { mayFail });
      if (!error || !mayFail) await oracle.checkConverged(scope, 'not-converged');
    }
    await this.checkPending(database);
    if (this.#recordsUploads && canSync) await this.#checkOnlyMissingArePending(database);
  }

  /**
   * A pulled conflict can move an uploaded leaf past the end of a one-shot push. Only the next push
   * confirms that leaf again.
   *
   * @param {string} database
   */
  async #checkOnlyMissingArePending(database) {
    const { plugin, db } = this.#app;
    const oracle = this.oracle(database);
    const listPending = () => plugin.pendingUploads(db, this.#getUrl(database));
    const hasFailed = () => Boolean(this.#sessions.get(database).error);
    if (hasFailed()) return;
    // The plain route does not retry a throttled comparison, so its documents stay pending.
    if (this.#app.usesPlainRoute && this.#context.server.isRateLimited) return;
    const pendingIds = await listPending();
    const idsWithoutConflict = pendingIds.filter((id) => !oracle.hasConflict(id));
    await oracle.checkOnlyMissingArePending(idsWithoutConflict);
    if (idsWithoutConflict.length === pendingIds.length) return;

    const mayFail = await this.#mayFailLikeBuiltin(database, 'push');
    await this.#replicateOnce(database, 'push', { mayFail });
    if (!hasFailed()) await oracle.checkOnlyMissingArePending(await listPending());
  }

  /**
   * @param {string} database
   * @param {string} direction
   */
  async #mayFailLikeBuiltin(database, direction) {
    if (!(await this.#isPlainRouteObstructed(database))) return false;
    // If its first `_bulk_get` fails, PouchDB sends a GET for each document until the app restarts.
    // The trial starts without that handicap, so the app must too.
    if (this.#context.server.hasRestrictiveGateway) await this.launch(this.#app.config);
    await sleep(DRAIN_MS);
    return this.#context.server.withCopyOf(database, async () => {
      this.#isTryingBuiltin = true;
      const error = await this.#tryBuiltin(database, direction);
      await sleep(DRAIN_MS);
      this.#isTryingBuiltin = false;
      return error !== undefined;
    });
  }

  /**
   * Runs the built-in replicator from the current checkpoints, and discards its local writes.
   *
   * @param {string} database
   * @param {string} direction
   * @returns {Promise<unknown>} Its error, if it fails.
   */
  async #tryBuiltin(database, direction) {
    const log = (/** @type {string} */ line) =>
      this.#context.log(`${this.#user} built-in trial: ${line}`);
    const app = new App(
      { ...this.#app.config, replicator: 'builtin' },
      { databaseName: this.#databaseName, pluginPath: this.#context.pluginPath, onStore() {}, log },
    );
    app.discardWrites();
    log(direction);
    try {
      await withTimeout(app.replicate(direction, this.#getUrl(database), {}));
      log('complete');
      return undefined;
    } catch (error) {
      log(`error: ${error.message}`);
      return error;
    } finally {
      app.kill();
    }
  }

  /**
   * Returns whether an obstacle may keep the app from transferring documents that are sound.
   *
   * @param {string} database
   */
  async isObstructed(database) {
    const oracle = this.oracle(database);
    if (oracle.isAccessible && (await oracle.isBlocked({}))) return true;
    return this.#isPlainRouteObstructed(database);
  }

  /** @param {string} database */
  async #isPlainRouteObstructed(database) {
    if (!this.#app.usesPlainRoute) return false;
    return this.#context.server.rewritesUrls || this.oracle(database).hasObstacles({});
  }

  /**
   * @param {string} database
   * @param {string} direction
   * @param {{ mayFail: boolean }} expectation
   * @returns {Promise<Session>} The last attempt.
   */
  async #replicateOnce(database, direction, { mayFail }) {
    const oracle = this.oracle(database);
    const observesStatus = this.#context.hasExtensions && this.#mayLackRecords;
    // On the plain route, `mayFail` is the verdict of the built-in replicator.
    const dependsOnBuiltin = !this.#app.usesPlainRoute;
    for (let attempt = 1; attempt <= MAX_FINAL_ATTEMPTS; attempt++) {
      await sleep(ATTEMPT_DELAY_MS);
      const mayLoseRace = attempt === 1 && (await this.#mayPullUnreadableAncestor(oracle));
      const session = await this.replicate({ database, direction, mode: 'once', observesStatus });
      await session.waitUntilCaughtUp();
      const { error, scope } = session;
      if (!error || mayFail || (await oracle.isUnauthorized(scope))) break;
      // A rate limit with that status looks like an outage, which ends the attempts of PouchDB too.
      if (mayLoseRace || (error.status === 503 && attempt < MAX_FINAL_ATTEMPTS)) continue;
      if (!(await oracle.isBlocked(scope)))
        oracle.report({ kind: 'one-shot-fails', detail: error.message, dependsOnBuiltin });
      else if ((await oracle.findOutstanding(scope)).length === 0) break;
    }
    return this.#sessions.get(database);
  }

  /**
   * PouchDB's `revsDiff` reports a compacted revision as missing. So the plain route, like the
   * built-in replicator, requests it, unless the push has replaced it before the feed is read.
   *
   * @param {Oracle} oracle
   */
  async #mayPullUnreadableAncestor(oracle) {
    const { usesPlainRoute, config } = this.#app;
    if (!usesPlainRoute || !config.autoCompaction) return false;
    return this.#context.server.rewritesUrls || oracle.hasUnsentEditOfCorruptDocument();
  }

  /** @param {string} database */
  async checkPending(database) {
    const { plugin, db } = this.#app;
    if (!this.#recordsUploads) return;
    await this.oracle(database).checkPending(() =>
      withTimeout(plugin.pendingUploads(db, this.#getUrl(database))),
    );
  }

  /**
   * @param {string} database
   * @param {{ isIdle: boolean, repair?: boolean }} conditions See `Oracle.checkVerify`.
   */
  async verify(database, conditions) {
    const { plugin, db, usesPlainRoute } = this.#app;
    // `verify()` does not exist without the plugin, or in older builds.
    if (!plugin?.verify) return;
    const oracle = this.oracle(database);
    const { isIdle, repair } = conditions;
    const remote = this.#app.remote(this.#getUrl(database));
    const startedAt = Date.now();
    this.#verifiedAt = Infinity;
    this.#requestRules.recordAttempt();
    // A repair of all documents needs a latest sync without a filter. A build without extensions
    // remembers none, so there it needs an open database, and options for each direction.
    if (repair) db.sync(remote).cancel();
    const opened =
      typeof remote === 'string' ? new db.constructor(remote, { skip_setup: true }) : remote;
    try {
      await oracle.checkVerify(
        () => withTimeout(plugin.verify(db, opened, { repair, push: {}, pull: {} })),
        { ...conditions, usesPlainRoute, mayHaveDamagedFiles: this.#mayHaveDamagedFiles },
      );
    } catch (error) {
      this.#context.log(`${this.#user} verify ${database}: ${error.message}`);
      const seesOutages = this.#context.server.isRateLimited && this.#app.hidesErrorPages;
      const mayFail =
        !isIdle ||
        seesOutages ||
        (usesPlainRoute && this.#context.server.isRateLimited) ||
        (await oracle.isUnauthorized({ directions: repair ? ['push'] : [] }));
      const mayHang = usesPlainRoute && oracle.findStalledPaths(this.#app, startedAt).length > 0;
      if (error instanceof TimeoutError ? !mayHang : !mayFail)
        oracle.report({ kind: 'verify-fails', detail: error.message });
    }
    this.#verifiedAt = Date.now();
    await this.checkPending(database);
  }

  destroy() {
    return this.#local.destroy();
  }

  /** @param {string} database */
  #getUrl(database) {
    return this.#context.server.getUrl(database, this.#user);
  }
}

class TimeoutError extends Error {}

/**
 * @template T
 * @param {Promise<T>} promise
 * @returns {Promise<T>}
 */
function withTimeout(promise) {
  const timeout = sleep(TIMEOUT_MS).then(() =>
    Promise.reject(new TimeoutError('The call never returned')),
  );
  return Promise.race([promise, timeout]);
}
