// A session is one call of `sync()` or `replicate()`. It reports the events that the app observes
// to the oracle, which checks them.

import { FILTERS } from './filters.mjs';
import { OrderChecker } from './order.mjs';
import { RefusalChecker } from './refused-documents.mjs';
import { eventually } from './runtime.mjs';
import { SECRET } from './server.mjs';
import { areAllStalled } from './stalls.mjs';
import { StatusChecker } from './status.mjs';
import { TrafficChecker } from './traffic.mjs';

/** @import { App } from './app.mjs' */
/** @import { Direction, MissingLeaf, Oracle, Scope } from './oracle.mjs' */

/** Longer than PouchDB's longest backoff, which is ten minutes. */
export const TIMEOUT_MS = 15 * 60_000;
const CANCEL_TIMEOUT_MS = 5000;
const FIRST_BACKOFF_MS = 1000;
/** After this many failed attempts without a transient fault, a replication counts as stuck. */
const STUCK_ATTEMPT_COUNT = 3;
/** A replication that has ended must not emit these. */
const PROGRESS_EVENTS = ['active', 'paused', 'change', 'denied'];

/**
 * @param {any} step A step of the type `replicate`.
 * @returns {Scope['covers']} `undefined` if the replication covers all documents.
 */
function createIdFilter({ options, filter }) {
  if (options.doc_ids) return (id) => options.doc_ids.includes(id);
  return filter && ((id) => new RegExp(filter.pattern).test(id));
}

/** @param {any[]} docs */
function toLeaves(docs) {
  return docs.map(({ _id: id, _rev: rev }) => ({ id, rev }));
}

export class Session {
  #app;
  #oracle;
  #step;
  #log;
  #onAttempt;
  #traffic;
  /** @type {Scope} */
  #scope;
  #startedAt = Date.now();
  /** @type {any} */
  #replication;
  /** @type {MissingLeaf[]} */
  #missingAtStart = [];
  /** @type {StatusChecker | undefined} */
  #status;
  /** @type {Map<Direction, RefusalChecker>} */
  #refusalCheckers = new Map();
  /** @type {Map<Direction, OrderChecker>} */
  #orderCheckers = new Map();
  /** @type {Set<Direction>} */
  #completedDirections = new Set();
  /** When a push-only replication caught up. It then sends no requests until the next edit. */
  #idleSince = Infinity;
  #isCancelled = false;
  #hasEnded = false;
  #failedAttemptCount = 0;
  /** @type {any} */
  #error;

  /**
   * @param {any} step A step of the type `replicate`.
   * @param {object} params
   * @param {App} params.app
   * @param {Oracle} params.oracle
   * @param {() => void} params.onAttempt Called for each attempt of each direction.
   * @param {(line: string) => void} params.log
   */
  constructor(step, { app, oracle, onAttempt, log }) {
    this.#onAttempt = onAttempt;
    this.#app = app;
    this.#oracle = oracle;
    this.#step = { options: {}, ...step };
    this.#log = log;
    const directions = step.direction === 'sync' ? ['push', 'pull'] : [step.direction];
    const { canAbort, defersFiles, mayDeferFiles } = app;
    const { since, batch_size: batchSize } = this.#step.options;
    const covers = createIdFilter(this.#step);
    this.#scope = { directions, covers, defersFiles, mayDeferFiles, batchSize };
    this.#traffic = new TrafficChecker({ oracle, canAbort, mayDeferFiles });
    if (!app.plugin || since) return;
    for (const direction of directions) {
      // The app has asked for another order.
      if (direction === 'pull' && app.config.fastSync?.first) continue;
      const checker = new OrderChecker({ oracle, direction, scope: this.#scope });
      this.#orderCheckers.set(direction, checker);
    }
  }

  get startedAt() {
    return this.#startedAt;
  }

  get scope() {
    return this.#scope;
  }

  /** What `sync()` or `replicate()` has returned. */
  get replication() {
    return this.#replication;
  }

  get isRunning() {
    return !this.#hasEnded && !this.#isCancelled;
  }

  /** The directions that will transfer nothing more. */
  get endedDirections() {
    return this.isRunning ? [...this.#completedDirections] : this.#scope.directions;
  }

  /** The error that ended the replication, if any. */
  get error() {
    return this.#error;
  }

  /** @param {string} url */
  async start(url) {
    for (const checker of this.#orderCheckers.values()) await checker.readFeed();
    this.#missingAtStart = await this.#oracle.findMissing(this.#scope);
    const replication = this.#replicate(url);
    this.#replication = replication;
    if (this.#step.observesStatus && this.#app.plugin) this.#observeStatus();
    for (const direction of this.#scope.directions) {
      const emitter = this.#step.direction === 'sync' ? replication[direction] : replication;
      this.#observeDirection(direction, emitter);
      if (this.#app.plugin) this.#checkDirection(direction, emitter);
    }
    if (this.#step.direction === 'push') {
      replication.on('active', () => {
        this.#idleSince = Infinity;
      });
      replication.on('paused', (error) => {
        this.#idleSince = error ? Infinity : Date.now();
      });
    }
    replication.then(
      () => this.#onEnd(),
      (error) => this.#onEnd(error),
    );
  }

  #observeStatus() {
    this.#status = new StatusChecker(this.#replication.fastSync, {
      oracle: this.#oracle,
      scope: this.#scope,
      app: this.#app,
      missingAtStart: this.#missingAtStart,
      skipsBacklog: Boolean(this.#step.options.since),
    });
    this.#replication.on('status', (status) => this.#onStatus(status));
  }

  /**
   * @param {Direction} direction
   * @param {any} emitter
   */
  #observeDirection(direction, emitter) {
    emitter.on('denied', (error) => this.#oracle.recordDenied(error.id));
    emitter.on('paused', (error) => this.#logEvent(`${direction} paused`, error));
    emitter.on('complete', () => {
      this.#completedDirections.add(direction);
      if (direction === 'push' && !this.#isCancelled) this.#oracle.recordPushComplete();
    });
    emitter.on('requestError', () => {
      this.#failedAttemptCount += 1;
      this.#traffic.recordError();
    });
  }

  /**
   * Starts the checks that only apply to the plugin.
   *
   * @param {Direction} direction
   * @param {any} emitter
   */
  #checkDirection(direction, emitter) {
    this.#onAttempt();
    emitter.on('requestError', () => this.#onAttempt());

    const refusals = new RefusalChecker({
      oracle: this.#oracle,
      isOneShot: this.#step.mode === 'once',
      isRunning: () => this.isRunning,
      hasStatusError: (time) => this.#status?.hasErrorSince(time) ?? true,
    });
    this.#refusalCheckers.set(direction, refusals);
    emitter.on('paused', (error) => refusals.onPaused(error));

    emitter.on('change', ({ docs }) => {
      // This check reads the local database through the app, which would count as its cost.
      if (this.#app.isKilled || this.#step.isMeasured) return;
      if (direction === 'push') this.#status?.onUploaded(docs.map(({ _id }) => _id));
    });
  }

  #checkSilenceAfterEnd() {
    for (const name of PROGRESS_EVENTS)
      this.#replication.on(name, () =>
        this.#oracle.report({ kind: 'event-after-end', detail: name }),
      );
  }

  /** @param {string} url */
  #replicate(url) {
    const { direction, mode, backoffMs, maxBackoffMs, options, filter } = this.#step;
    const filterOptions = filter && FILTERS[filter.kind](filter.pattern, direction);
    const allOptions = {
      live: mode === 'live',
      retry: mode !== 'once',
      ...options,
      ...(filter?.isPullOnly ? { pull: filterOptions } : filterOptions),
    };
    if (backoffMs)
      allOptions.back_off_function = (/** @type {number} */ previousMs) => previousMs + backoffMs;
    if (maxBackoffMs) {
      allOptions.back_off_function = (/** @type {number} */ previousMs) =>
        Math.min(previousMs * 2 || FIRST_BACKOFF_MS, maxBackoffMs);
    }
    return this.#app.replicate(direction, url, allOptions);
  }

  /** @param {import('./server.mjs').ObservedRequest} request A request of this replication. */
  onRequest(request) {
    // PouchDB replaces a failed `_bulk_get` with a GET for each document, and cannot be stopped.
    if (this.#app.usesPlainRoute && request.url.includes('open_revs')) return;
    this.#traffic.checkRequest(request);
  }

  /** @param {any[]} docs The documents in an upload of this replication. */
  async onUpload(docs) {
    if (this.#step.options.since) return;
    const revisions = toLeaves(docs);
    await Promise.all([
      this.#oracle.checkUploadIsWhole(revisions),
      this.#orderCheckers.get('push')?.checkWrite(revisions),
    ]);
  }

  /** @param {any[]} docs The documents in a local write of this replication. */
  async onDownload(docs) {
    if (!this.#oracle.hasReliableFeedSince(this.#startedAt)) return;
    const revisions = toLeaves(docs);
    await Promise.all([
      this.#oracle.checkDownloadIsWhole(revisions, this.#missingAtStart),
      this.#orderCheckers.get('pull')?.checkWrite(revisions),
    ]);
  }

  /** @param {import('./refused-documents.mjs').Refusal} refusal */
  async onRefusal(refusal) {
    await this.#refusalCheckers.get(refusal.direction).onRefusal(refusal);
  }

  /** Called after the app has written to the local database. */
  async onEdit() {
    if (!this.#hasEnded) await this.#orderCheckers.get('push')?.readFeed();
    await this.#status?.onEdit();
  }

  /** @param {any} status */
  #onStatus(status) {
    if (this.#app.isKilled) return;
    this.#logEvent(`status ${status.state}, ${status.pendingUploads} pending`, status.error);
    this.#status.onStatus(status);
  }

  /**
   * @param {string} event
   * @param {any} [error]
   */
  #logEvent(event, error) {
    this.#log(error ? `${event}: ${error.message}` : event);
    if (this.#app.plugin && `${error?.message} ${error?.url}`.includes(SECRET)) {
      this.#oracle.report({ kind: 'password-leak', detail: error.message });
    }
  }

  /** @param {any} [error] */
  async #onEnd(error) {
    this.#error = error;
    if (this.#app.plugin && !this.#app.isKilled) {
      this.#checkSilenceAfterEnd();
      if (error && this.#isCancelled)
        this.#oracle.report({ kind: 'error-after-cancel', detail: error.message });
    }
    if (!this.#isCancelled) {
      this.#logEvent(error ? 'error' : 'complete', error);
      if (this.#app.plugin) await (error ? this.#checkError(error) : this.#checkComplete());
    }
    this.#hasEnded = true;
  }

  /** @param {any} error */
  async #checkError(error) {
    if (this.#step.mode === 'once' || this.#step.options.retry === false) return;
    if (await this.#oracle.isUnauthorized(this.#scope)) return;
    if (this.#oracle.isFinalRefusal(error, this.#startedAt)) return;
    this.#oracle.report({ kind: 'gave-up', detail: `ended despite \`retry\`: ${error.message}` });
  }

  async #checkComplete() {
    const { direction, mode, options } = this.#step;
    if (mode === 'live')
      this.#oracle.report({ kind: 'gave-up', detail: 'a live replication completed' });
    if (options.since) return;
    await this.#oracle.checkComplete(this.#missingAtStart, this.#startedAt);
    // Without the server's checkpoint of the push, nothing shows that uploads are gone.
    const showsRestores = options.checkpoint !== false && options.checkpoint !== 'source';
    if (direction === 'sync' && !this.#scope.covers && showsRestores)
      this.#oracle.recordFullSync(this.#startedAt);
  }

  /**
   * Checks that the replication ends or catches up without the app's help. Call it after all faults
   * and edits have stopped.
   */
  async waitUntilCaughtUp() {
    if (this.#step.mode === 'live' && this.#step.options.since) return;
    this.#failedAttemptCount = 0;
    const isSettled = async () => (await this.#isCaughtUp()) || this.#isStuckOnPlainRoute();
    if (await eventually(isSettled, TIMEOUT_MS)) {
      await this.#status?.checkSettles(() => this.#mayStayBehind(), TIMEOUT_MS);
      return;
    }
    // Each of the attempts that show this may follow the longest backoff.
    const mayBeStuck = this.#app.usesPlainRoute && (await this.#oracle.hasObstacles(this.#scope));
    if (mayBeStuck && (await eventually(isSettled, (STUCK_ATTEMPT_COUNT - 1) * TIMEOUT_MS))) return;
    if (this.#step.mode === 'live')
      await this.#oracle.checkConverged(this.#scope, 'live-not-converged', this.#idleSince);
    else
      this.#oracle.report({
        kind: 'never-ends',
        detail: `${this.#step.direction} (${this.#step.mode})`,
      });
  }

  /**
   * PouchDB's requests have no timeout, and do not avoid obstacles. The final sync checks whether
   * the built-in replicator gets past those.
   */
  async #isStuckOnPlainRoute() {
    if (!this.#app.usesPlainRoute) return false;
    const paths = this.#findStalledPaths();
    if (paths.length > 0 && areAllStalled(await this.#findUnfinishedDirections(), paths))
      return true;
    const keepsFailing = this.#failedAttemptCount >= STUCK_ATTEMPT_COUNT;
    return keepsFailing && this.#oracle.hasObstacles(this.#scope);
  }

  #findStalledPaths() {
    return this.#oracle.findStalledPaths(this.#app, this.#startedAt);
  }

  async #findUnfinishedDirections() {
    if (this.#step.mode !== 'live')
      return this.#scope.directions.filter((each) => !this.#completedDirections.has(each));
    const outstanding = await this.#oracle.findOutstanding(this.#scope);
    return [...new Set(outstanding.map(({ direction }) => direction))];
  }

  /** Returns whether the status has a reason not to become `up-to-date`. */
  async #mayStayBehind() {
    if (this.#hasEnded) return true;
    if (!this.#app.usesPlainRoute) return this.#oracle.isBlocked(this.#scope);
    return this.#findStalledPaths().length > 0 || this.#oracle.hasObstacles(this.#scope);
  }

  async #isCaughtUp() {
    if (this.#hasEnded) return true;
    const { mode } = this.#step;
    if (mode === 'once') return false;
    if (mode === 'retry') return this.#oracle.isBlocked(this.#scope);
    const outstanding = await this.#oracle.findOutstanding(this.#scope);
    return outstanding.length === 0;
  }

  /** Cancels the replication, if it is still running. */
  async stop() {
    this.#isCancelled = true;
    this.#replication.cancel();
    if (this.#app.plugin && !this.#app.isKilled) {
      let hasEnded = await eventually(() => this.#hasEnded, CANCEL_TIMEOUT_MS);
      if (!hasEnded) {
        // PouchDB also waits for a checkpoint that is being written (`completeReplication`).
        await this.#oracle.waitForHeldCheckpoints();
        hasEnded = await eventually(() => this.#hasEnded, CANCEL_TIMEOUT_MS);
      }
      if (!hasEnded) this.#oracle.report({ kind: 'cancel-ignored', detail: this.#step.direction });
    }
    if (this.#step.options.since) await this.#oracle.recordSkipped(this.#scope);
  }
}
