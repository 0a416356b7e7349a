// Checks that a failure is reported in time, and that what is sent until then is bounded. The fault
// is a server that refuses some documents, while it slowly serves all others.

import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { sleep } from './runtime.mjs';

/** @import { LogEntry } from '../../../tools/servers/fake-couchdb/request-log.mjs' */
/** @import { Direction, Oracle } from './oracle.mjs' */

/**
 * A request that has failed because of a refused document.
 *
 * @typedef {object} Refusal
 * @property {Direction} direction
 * @property {string[]} ids All documents of the request.
 * @property {number} status
 * @property {number} bytes The size of its body.
 * @property {number} endsAt When the server accepts the documents again.
 */

/** The IDs of the documents that the fault affects start with this. */
export const REFUSED_PREFIX = 'refused-';

/** Keeps a replication busy with other documents, and is below the shortest `stallTimeout`. */
const SLOW_TRANSFER_MS = 1200;
/** The time within which the app must learn that its work is failing. */
export const REPORT_DELAY_MS = 5000;
/** Allows for the way of a refusal to the app, on the slowest link. */
const RESPONSE_DELAY_MS = 500;
/** Allows for splitting a batch down to one document. Downloads do that in parallel. */
const MAX_UNREPORTED_REQUESTS = { push: 25, pull: 100 };
/** In multiples of the largest upload. Splitting it takes two, and each further try one. */
const MAX_UNREPORTED_BYTES_FACTOR = 8;
/** A document that keeps failing has to end a one-shot push, even if that reports each failure. */
const MAX_ONE_SHOT_UPLOADS = 60;

/**
 * Returns the faults for a `refuseDocuments` step.
 *
 * @param {{ direction: Direction, status: number, durationMs: number }} step
 * @param {(request: LogEntry, refusal: Refusal) => void} onRefusal
 * @returns {import('../../../tools/servers/fake-couchdb/faults.mjs').Fault[]}
 */
export function createRefusalFaults({ direction, status, durationMs }, onRefusal) {
  const endsAt = Date.now() + durationMs;
  const getIds = direction === 'push' ? getUploadedIds : getDownloadedIds;
  const respond = faults.status(status, { error: 'quota_exceeded', reason: 'No space is left.' });
  const before = (/** @type {LogEntry} */ request, /** @type {AbortSignal} */ signal) => {
    onRefusal(request, { direction, status, ids: getIds(request), bytes: request.bytesIn, endsAt });
    return respond.before(request, signal);
  };
  return [
    {
      when: (request) => getIds(request).some((id) => id.startsWith(REFUSED_PREFIX)),
      times: Infinity,
      action: { ...respond, before },
    },
    {
      when: (request) => getIds(request).length > 0,
      times: Infinity,
      action: faults.delay(SLOW_TRANSFER_MS),
    },
  ];
}

/**
 * @param {LogEntry} request
 * @returns {any[]}
 */
export function getUploadedDocs({ path, bodyJSON }) {
  return path.endsWith('/_bulk_docs') && bodyJSON?.new_edits === false ? bodyJSON.docs : [];
}

/** @param {LogEntry} request */
function getUploadedIds(request) {
  return getUploadedDocs(request).map(({ _id }) => _id);
}

/**
 * @param {LogEntry} request
 * @returns {string[]}
 */
function getDownloadedIds({ path, bodyJSON }) {
  if (path.endsWith('/_bulk_get')) return bodyJSON.docs.map(({ id }) => id);
  const id = path.split('/')[2];
  return id?.startsWith(REFUSED_PREFIX) ? [id] : [];
}

/** Checks how one direction of a replication deals with refused documents. */
export class RefusalChecker {
  #oracle;
  #isOneShot;
  #isRunning;
  #hasStatusError;
  #isReported = false;
  #reportedAt = -Infinity;
  #isWaitingForReport = false;
  #refusalCount = 0;
  /** @type {number[]} */
  #unreportedSizes = [];

  /**
   * @param {object} params
   * @param {Oracle} params.oracle
   * @param {boolean} params.isOneShot Whether the replication has neither `live` nor `retry`.
   * @param {() => boolean} params.isRunning
   * @param {(refusedAt: number) => boolean} params.hasStatusError Returns `false` if the app
   *   observes the status, and that does not show the failure.
   */
  constructor({ oracle, isOneShot, isRunning, hasStatusError }) {
    this.#oracle = oracle;
    this.#isOneShot = isOneShot;
    this.#isRunning = isRunning;
    this.#hasStatusError = hasStatusError;
  }

  /** @param {unknown} [error] The argument of a `paused` event. */
  onPaused(error) {
    this.#isReported = Boolean(error);
    if (!error) return;
    this.#reportedAt = Date.now();
    this.#unreportedSizes = [];
  }

  /** @param {Refusal} refusal */
  async onRefusal(refusal) {
    if (!this.#isRunning()) return;
    this.#refusalCount += 1;
    const isOneShotPush = this.#isOneShot && refusal.direction === 'push';
    if (isOneShotPush && this.#refusalCount > MAX_ONE_SHOT_UPLOADS)
      this.#report('too-many-refused', `a one-shot push has sent ${this.#refusalCount} uploads`);
    if (!this.#isReported) this.#checkBounds(refusal);
    // A size limit only shows how to divide the work, which has not failed yet.
    const isTooMuchAtOnce = refusal.status === 413 && new Set(refusal.ids).size > 1;
    if (!this.#isWaitingForReport && !isTooMuchAtOnce) await this.#expectReport(refusal);
  }

  /** @param {Refusal} refusal */
  #checkBounds({ direction, bytes }) {
    const sizes = this.#unreportedSizes;
    sizes.push(bytes);
    if (sizes.length > MAX_UNREPORTED_REQUESTS[direction])
      this.#report('unreported-requests', `${direction}: ${sizes.length} were refused`);
    const totalBytes = sizes.reduce((sum, size) => sum + size, 0);
    if (direction === 'push' && totalBytes > MAX_UNREPORTED_BYTES_FACTOR * Math.max(...sizes))
      this.#report('unreported-bytes', `${totalBytes} were refused in ${sizes.length} uploads`);
  }

  /** @param {Refusal} refusal */
  async #expectReport({ direction, endsAt }) {
    const refusedAt = Date.now();
    this.#isWaitingForReport = true;
    await sleep(RESPONSE_DELAY_MS + REPORT_DELAY_MS);
    this.#isWaitingForReport = false;
    if (!this.#isRunning() || Date.now() >= endsAt) return;
    if (this.#reportedAt < refusedAt && !this.#isReported)
      this.#report('failure-not-reported', `${direction}: no paused(error)`);
    if (!this.#hasStatusError(refusedAt)) this.#report('status-omits-error', direction);
  }

  /**
   * @param {string} kind
   * @param {string} detail
   */
  #report(kind, detail) {
    this.#oracle.report({ kind, detail });
  }
}
