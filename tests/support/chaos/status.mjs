// Compares the status of one replication with the databases, while it runs and after it has ended.

import { eventually, sleep } from './runtime.mjs';

/** @import { MissingLeaf, Oracle, Scope } from './oracle.mjs' */

/**
 * The time within which `status` must reflect an edit or an upload. Counting the pending uploads
 * may have to wait for local writes.
 */
const STATUS_DELAY_MS = 1000;
/**
 * During a download, the plugin counts pending uploads every ten seconds instead of after every
 * change.
 */
const DOWNLOAD_STATUS_DELAY_MS = 10_000 + STATUS_DELAY_MS;

export class StatusChecker {
  #inspector;
  #oracle;
  #scope;
  #app;
  #backlog;
  #startedAt = Date.now();
  /** The local leaves that the server lacked after the app's last edit. */
  #missingUploads;
  #editedAt = -Infinity;
  #errorEndedAt = -Infinity;
  #countRoseAt = -Infinity;
  #isCheckingCountdown = false;
  /** @type {any} */
  #previous = {};

  /**
   * @param {any} inspector The `fastSync` property of the replication.
   * @param {object} params
   * @param {Oracle} params.oracle
   * @param {Scope} params.scope
   * @param {import('./app.mjs').App} params.app
   * @param {MissingLeaf[]} params.missingAtStart
   * @param {boolean} params.skipsBacklog Whether the replication has the `since` option.
   */
  constructor(inspector, { oracle, scope, app, missingAtStart, skipsBacklog }) {
    this.#inspector = inspector;
    this.#oracle = oracle;
    this.#scope = scope;
    this.#app = app;
    this.#backlog = skipsBacklog ? [] : missingAtStart;
    this.#missingUploads = missingAtStart.filter(({ direction }) => direction === 'push');
  }

  /** @param {number} time */
  hasErrorSince(time) {
    return Boolean(this.#previous.error) || this.#errorEndedAt >= time;
  }

  /** @param {any} status The argument of a `status` event. */
  async onStatus(status) {
    const previous = this.#previous;
    this.#previous = status;
    if (previous.error) this.#errorEndedAt = Date.now();
    if (status.pendingUploads > previous.pendingUploads) this.#countRoseAt = Date.now();
    if (status.state === 'offline' && !this.#oracle.hasOtherFaultsSince(this.#startedAt))
      this.#oracle.report({ kind: 'false-offline', detail: status.error.message });
    if (status.filesLeft && !previous.filesLeft)
      await this.#oracle.checkOnlyFilesLeft(this.#backlog, this.#startedAt);
    if (status.state !== 'up-to-date') return;
    const backlog = this.#backlog;
    this.#backlog = [];
    await this.#oracle.checkStatus(status, this.#missingUploads);
    await this.#oracle.checkComplete(backlog, this.#startedAt, 'false-up-to-date');
  }

  /** Checks that the count includes an edit soon, or is `null`. */
  async onEdit() {
    if (!this.#scope.directions.includes('push')) return;
    this.#editedAt = Date.now();
    const uploads = await this.#oracle.findMissing({ ...this.#scope, directions: ['push'] });
    this.#missingUploads = uploads;
    for (const delayMs of [STATUS_DELAY_MS, DOWNLOAD_STATUS_DELAY_MS])
      setTimeout(() => this.#checkCount(uploads, delayMs), delayMs);
  }

  /**
   * @param {MissingLeaf[]} uploads
   * @param {number} ageMs The time since the leaves were found to be missing.
   */
  #checkCount(uploads, ageMs) {
    if (this.#app.isKilled || ageMs < this.#countDelayMs) return;
    this.#oracle.checkStatus(this.#inspector.status, uploads);
  }

  get #countDelayMs() {
    const mayBeDownloading =
      this.#scope.directions.includes('pull') && this.#inspector.status.state !== 'up-to-date';
    return mayBeDownloading ? DOWNLOAD_STATUS_DELAY_MS : STATUS_DELAY_MS;
  }

  /**
   * Checks that the count goes down soon after an upload.
   *
   * @param {string[]} uploadedIds The documents of a `change` event.
   */
  async onUploaded(uploadedIds) {
    if (this.#isCheckingCountdown) return;
    this.#isCheckingCountdown = true;
    const uploadedAt = Date.now();
    const limit = await this.#countPossiblyPending(uploadedIds);
    await this.#checkCountdown(uploadedIds, uploadedAt, limit);
  }

  /**
   * @param {string[]} uploadedIds
   * @param {number} uploadedAt
   * @param {number} limit The count that the status must reach within its delay.
   */
  async #checkCountdown(uploadedIds, uploadedAt, limit) {
    await sleep(this.#countDelayMs);
    this.#isCheckingCountdown = false;
    if (this.#app.isKilled || this.#editedAt >= uploadedAt) return;
    const shown = this.#inspector.status.pendingUploads;
    if (shown === null || shown <= limit) return;
    // A restore, a repair, or a pull from another database may have added documents.
    const newLimit = await this.#countPossiblyPending(uploadedIds);
    if (shown <= newLimit) return;
    // Some of those may have been confirmed just now, after a stale node has reported them missing.
    const hasJustRisen = Date.now() - this.#countRoseAt < this.#countDelayMs;
    if (newLimit > limit || (hasJustRisen && !this.#oracle.hasReliableFeedSince(uploadedAt)))
      return this.#checkCountdown(uploadedIds, uploadedAt, newLimit);
    const detail = `${shown} pending instead of at most ${limit}`;
    this.#oracle.report({ kind: 'status-count-stale', detail });
  }

  /**
   * In case of doubt, a document is pending although the server has it. So this starts from
   * `pendingUploads()`, which only changes once for each batch. A failure casts doubt on uploads.
   *
   * @param {string[]} uploadedIds
   */
  async #countPossiblyPending(uploadedIds) {
    const ids = new Set(await this.#inspector.pendingUploads());
    const startedAt = this.#startedAt;
    if (this.hasErrorSince(startedAt) || this.#oracle.hasOtherFaultsSince(startedAt))
      return ids.size;
    for (const id of uploadedIds) {
      if (!this.#oracle.hasConflict(id)) ids.delete(id);
    }
    for (const { id } of await this.#oracle.findMissing({ ...this.#scope, directions: ['push'] }))
      ids.add(id);
    return ids.size;
  }

  /**
   * Checks that a live replication with nothing left to transfer says so.
   *
   * @param {() => unknown} isExcused May return a promise.
   * @param {number} timeoutMs
   */
  async checkSettles(isExcused, timeoutMs) {
    const isUpToDate = () => this.#previous.state === 'up-to-date' && !this.#previous.error;
    if (await eventually(() => isUpToDate() || isExcused(), timeoutMs)) return;
    const { state, error } = this.#previous;
    this.#oracle.report({ kind: 'never-up-to-date', detail: `${state}, error: ${error?.message}` });
  }
}
