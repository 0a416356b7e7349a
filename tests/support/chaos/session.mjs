// A session is one call of `sync()` or `replicate()`. It reports the events that the app observes
// to the oracle, which checks them.

import { FILTERS } from './filters.mjs';
import { eventually } from './runtime.mjs';
import { SECRET } from './server.mjs';
import { TrafficChecker } from './traffic.mjs';

/** @import { App } from './app.mjs' */
/** @import { MissingLeaf, Oracle, Scope } from './oracle.mjs' */

/** Longer than PouchDB's longest backoff, which is ten minutes. */
export const TIMEOUT_MS = 15 * 60_000;
const CANCEL_TIMEOUT_MS = 5000;
/** After this many failed attempts without a transient fault, a replication counts as stuck. */
const STUCK_ATTEMPT_COUNT = 3;
/**
 * The time within which `status` must reflect an edit. Counting the pending uploads may have to
 * wait for local writes.
 */
const STATUS_DELAY_MS = 1000;
/**
 * During a download, the plugin counts pending uploads every ten seconds instead of after every
 * change.
 */
const DOWNLOAD_STATUS_DELAY_MS = 10_000 + STATUS_DELAY_MS;

/**
 * @param {any} step A step of the type `replicate`.
 * @returns {Scope['covers']} `undefined` if the replication covers all documents.
 */
function createIdFilter({ options, filter }) {
  if (options.doc_ids) return (id) => options.doc_ids.includes(id);
  return filter && ((id) => new RegExp(filter.pattern).test(id));
}

export class Session {
  #app;
  #oracle;
  #step;
  #log;
  #traffic;
  /** @type {Scope} */
  #scope;
  #startedAt = Date.now();
  /** @type {any} */
  #replication;
  /** @type {MissingLeaf[]} */
  #missingAtStart = [];
  /**
   * The local leaves that the server lacked after the app's last successful edit.
   *
   * @type {MissingLeaf[]}
   */
  #missingUploads = [];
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
   * @param {import('./replicas.mjs').LocalReplica} params.local
   * @param {(line: string) => void} params.log
   */
  constructor(step, { app, oracle, local, log }) {
    this.#app = app;
    this.#oracle = oracle;
    this.#step = { options: {}, ...step };
    this.#log = log;
    const directions = step.direction === 'sync' ? ['push', 'pull'] : [step.direction];
    this.#scope = { directions, covers: createIdFilter(this.#step) };
    const { canAbort } = app;
    const defersFiles =
      Boolean(app.config.fastSync?.filesLast) && app.config.replicator === 'withWasm';
    this.#traffic = new TrafficChecker({
      oracle,
      scope: this.#scope,
      local,
      canAbort,
      defersFiles,
    });
  }

  get startedAt() {
    return this.#startedAt;
  }

  get scope() {
    return this.#scope;
  }

  /** The error that ended the replication, if any. */
  get error() {
    return this.#error;
  }

  /** @param {string} url */
  async start(url) {
    await this.#traffic.recordFeedPositions();
    this.#missingAtStart = await this.#oracle.findMissing(this.#scope);
    this.#missingUploads = this.#missingAtStart.filter(({ direction }) => direction === 'push');
    const replication = this.#replicate(url);
    this.#replication = replication;
    const directions =
      this.#step.direction === 'sync' ? [replication.push, replication.pull] : [replication];
    for (const emitter of directions) {
      emitter.on('denied', (error) => this.#oracle.recordDenied(error.id));
      emitter.on('paused', (error) => this.#logEvent('paused', error));
      emitter.on('requestError', () => {
        this.#failedAttemptCount += 1;
        this.#traffic.recordError();
      });
    }
    if (this.#step.direction === 'push') {
      replication.on('active', () => {
        this.#idleSince = Infinity;
      });
      replication.on('paused', (error) => {
        this.#idleSince = error ? Infinity : Date.now();
      });
    }
    if (this.#step.observesStatus) replication.on('status', (status) => this.#onStatus(status));
    replication.then(
      () => this.#onEnd(),
      (error) => this.#onEnd(error),
    );
  }

  /** @param {string} url */
  #replicate(url) {
    const { direction, mode, backoffMs, options, filter } = this.#step;
    const filterOptions = filter && FILTERS[filter.kind](filter.pattern, direction);
    const allOptions = {
      ...options,
      ...filterOptions,
      live: mode === 'live',
      retry: mode !== 'once',
    };
    if (backoffMs)
      allOptions.back_off_function = (/** @type {number} */ previousMs) => previousMs + backoffMs;
    return this.#app.replicate(direction, url, allOptions);
  }

  /** @param {import('./server.mjs').ObservedRequest} request A request of this replication. */
  onRequest(request) {
    // PouchDB replaces a failed `_bulk_get` with a GET for each document, and cannot be stopped.
    if (this.#app.usesPlainRoute && request.url.includes('open_revs')) return;
    this.#traffic.checkRequest(request);
  }

  /** @param {string[]} ids The documents in an upload of this replication. */
  async onUpload(ids) {
    if (!this.#step.options.since) await this.#traffic.checkOrder(ids);
  }

  /** Called after the app has written to the local database. */
  async onEdit() {
    if (this.#hasEnded) return;
    await this.#traffic.recordFeedPositions();
    if (!this.#step.observesStatus || !this.#app.plugin || this.#step.direction === 'pull') return;
    const uploads = await this.#oracle.findMissing({ ...this.#scope, directions: ['push'] });
    this.#missingUploads = uploads;
    for (const delayMs of [STATUS_DELAY_MS, DOWNLOAD_STATUS_DELAY_MS])
      setTimeout(() => this.#checkStatus(uploads, delayMs), delayMs);
  }

  /**
   * @param {MissingLeaf[]} uploads
   * @param {number} ageMs The time since the leaves were found to be missing.
   */
  #checkStatus(uploads, ageMs) {
    if (this.#hasEnded || this.#isCancelled) return;
    const { status } = this.#replication.fastSync;
    const mayBeDownloading = this.#step.direction === 'sync' && status.state !== 'up-to-date';
    if (!mayBeDownloading || ageMs >= DOWNLOAD_STATUS_DELAY_MS)
      this.#oracle.checkStatus(status, uploads);
  }

  /** @param {any} status */
  #onStatus(status) {
    if (this.#app.isKilled) return;
    this.#logEvent(`status ${status.state}, ${status.pendingUploads} pending`, status.error);
    if (status.state === 'up-to-date') this.#oracle.checkStatus(status, this.#missingUploads);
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
    if (!this.#isCancelled) {
      this.#logEvent(error ? 'error' : 'complete', error);
      if (this.#app.plugin) await (error ? this.#checkError(error) : this.#checkComplete());
    }
    this.#hasEnded = true;
  }

  /** @param {any} error */
  async #checkError(error) {
    if (this.#step.mode === 'once' || (await this.#oracle.isUnauthorized(this.#scope))) return;
    if (this.#oracle.isFinalRefusal(error, this.#startedAt)) return;
    this.#oracle.report({ kind: 'gave-up', detail: `ended despite \`retry\`: ${error.message}` });
  }

  async #checkComplete() {
    const { direction, mode, options } = this.#step;
    if (mode === 'live')
      this.#oracle.report({ kind: 'gave-up', detail: 'a live replication completed' });
    if (options.since) return;
    await this.#oracle.checkComplete(this.#missingAtStart, this.#startedAt);
    if (direction === 'sync' && !this.#scope.covers && options.checkpoint !== false)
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
    if (await eventually(isSettled, TIMEOUT_MS)) return;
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
    if (this.#oracle.hasHangingRequest(this.#startedAt)) return true;
    const keepsFailing = this.#failedAttemptCount >= STUCK_ATTEMPT_COUNT;
    return keepsFailing && this.#oracle.hasObstacles(this.#scope);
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
      const hasEnded = await eventually(() => this.#hasEnded, CANCEL_TIMEOUT_MS);
      if (!hasEnded) this.#oracle.report({ kind: 'cancel-ignored', detail: this.#step.direction });
    }
    if (this.#step.options.since) await this.#oracle.recordSkipped(this.#scope);
  }
}
