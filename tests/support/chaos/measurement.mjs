// Measures what a user, another device and the server notice of the syncs in one situation. It also
// plays the part of the app that calls `sync()` again after a call has ended too early.

import { keyOf, RemoteReplica } from './replicas.mjs';
import { sleep } from './runtime.mjs';
import { DATABASE_NAMES } from './scenario.mjs';

/** @import { Direction } from './oracle.mjs' */

/**
 * Times are in milliseconds since the start of the measurement, and `undefined` if the event has
 * not occurred.
 *
 * @typedef {object} Measures
 * @property {string[]} missingIds The documents that one side still lacks.
 * @property {string[]} finalData The server's leaves at the end.
 * @property {string[]} states Every state of a watched document that either database has had.
 * @property {number} calls The calls of `sync()` or `replicate()`.
 * @property {number} failedCalls Those that have ended with an error.
 * @property {number} [firstPushMs] When the first revision arrived on the server.
 * @property {number} [firstPullMs] When the first revision arrived on the device.
 * @property {number} [deletionMs] When the device's deletion of {@link DELETED_ID} arrived.
 * @property {number} [lastMs] When the last revision arrived.
 * @property {number} [faultMs] When a request first met a fault.
 * @property {boolean} wasFailedByServer Unlike an outage, such a fault only meets some requests.
 * @property {number} [toldMs] When the app first learned of a failure.
 * @property {number} silentMs For how long requests had been failing before that, at most.
 * @property {number} [silentSinceMs] When those began to fail.
 * @property {number} [pushResumeMs] The time from the end of the faults until a push that they had
 *   held up continued.
 * @property {number} [pullResumeMs] The same for a pull.
 * @property {number} requests
 * @property {number} failedRequests
 * @property {number} uploadedBytes
 * @property {number} downloadedBytes
 * @property {number} searchedChanges
 * @property {number} localOperations
 * @property {number} serverCrashes
 */

/** The states of the documents whose IDs start with this are recorded. */
export const WATCHED_PREFIX = 'list-';
/** The ID of a file before and after it is renamed. It is recorded if neither has the file. */
export const RENAMED_IDS = ['scan', 'contract'];
/** The ID of the document that the user deletes. */
export const DELETED_ID = 'receipt';

const [MAIN_DATABASE] = DATABASE_NAMES;
/** The measurement continues for this long after the last work, to include what follows it. */
const TAIL_MS = 15_000;
/** Without faults, a sync that transfers nothing for this long counts as stuck. */
const STUCK_MS = 90_000;
/** How often the app checks whether it has to call `sync()` again. It is below the margins. */
const CALL_INTERVAL_MS = 4000;

export class Measurement {
  #server;
  #device;
  #startedAt = performance.now();
  #initialCosts;
  #counts = { calls: 0, failedCalls: 0, requests: 0, failedRequests: 0, localOperations: 0 };
  /** @type {Partial<Measures>} */
  #times = { silentMs: 0 };
  /** @type {Set<string>} */
  #states = new Set();
  /**
   * Since when each kind of request has been failing.
   *
   * @type {Map<string, number>}
   */
  #failingSince = new Map();
  #faultsEndMs = 0;
  /**
   * The directions that were behind when the faults ended, and have not continued since.
   *
   * @type {Set<Direction>}
   */
  #heldUp = new Set();
  /** @type {import('./session.mjs').Session} */
  #session;
  /** @type {NodeJS.Timeout | undefined} */
  #callTimer;

  /**
   * @param {import('./server.mjs').Server} server
   * @param {import('./device.mjs').Device} device
   */
  constructor(server, device) {
    this.#server = server;
    this.#device = device;
    this.#initialCosts = server.costs;
    server.onStored(device.user, (ids) => this.#onPushed(ids));
    device.events.on('written', (docs, isReplicated) => this.#onWritten(docs, isReplicated));
    device.events.on('request', (url, response, signal) => this.#onRequest(url, response, signal));
    device.events.on('localOperation', () => {
      this.#counts.localOperations += 1;
    });
  }

  get #now() {
    return Math.round(performance.now() - this.#startedAt);
  }

  /**
   * Starts a replication, and calls it again whenever a direction has ended with work left.
   *
   * @param {any} step
   */
  async replicate(step) {
    this.stopCalling();
    await this.#call(step);
    // Each status has to count the pending uploads, which the built-in replicator does not offer.
    const repetition = { ...step, observesStatus: false };
    this.#callTimer = setInterval(async () => {
      if (await this.#needsCall(step)) await this.#call(repetition);
    }, CALL_INTERVAL_MS);
  }

  /** @param {any} step */
  async #needsCall({ mode }) {
    const { endedDirections } = this.#session;
    if (endedDirections.length === 0) return false;
    if (mode === 'live') return true;
    const missing = await this.#findMissing();
    return missing.some(({ direction }) => endedDirections.includes(direction));
  }

  stopCalling() {
    clearInterval(this.#callTimer);
    this.#failingSince.clear();
  }

  /** @param {any} step */
  async #call(step) {
    this.#counts.calls += 1;
    // The app has ended the previous call, which can no longer report its failures.
    this.#failingSince.clear();
    this.#session = await this.#device.replicate({ ...step, isMeasured: true });
    const { replication } = this.#session;
    const hasStatus = step.observesStatus && this.#device.app.plugin;
    const silentChannels = new Set(hasStatus ? ['paused', 'status'] : ['paused']);
    const onReport = (channel, error) => {
      if (error) silentChannels.delete(channel);
      if (silentChannels.size === 0) this.#onTold();
    };
    const emitters =
      step.direction === 'sync' ? [replication.push, replication.pull] : [replication];
    for (const emitter of emitters) emitter.on('paused', (error) => onReport('paused', error));
    if (hasStatus) replication.on('status', ({ error }) => onReport('status', error));
    replication.catch(() => {
      this.#counts.failedCalls += 1;
      this.#onTold();
    });
  }

  /** @param {number} durationMs The duration of a fault that starts now. */
  recordFault(durationMs) {
    const endMs = this.#now + durationMs;
    if (endMs <= this.#faultsEndMs) return;
    this.#faultsEndMs = endMs;
    setTimeout(async () => {
      if (endMs !== this.#faultsEndMs || this.#faultMs === undefined) return;
      const missing = await this.#findMissing();
      this.#heldUp = new Set(missing.map(({ direction }) => direction));
    }, durationMs);
  }

  get #faultMs() {
    const injectedMs = Math.round(this.#server.firstFaultAt - this.#startedAt);
    const faultMs = Math.min(injectedMs, this.#times.faultMs ?? Infinity);
    return faultMs === Infinity ? undefined : faultMs;
  }

  /**
   * @param {string} url
   * @param {Promise<any>} request
   * @param {AbortSignal} [signal]
   */
  async #onRequest(url, request, signal) {
    const kind = getRequestKind(url);
    const sentMs = this.#now;
    this.#counts.requests += 1;
    this.#recordSilence(this.#failingSince.get(kind));
    if (kind === '_bulk_docs') this.#recordWork('push');
    if (kind === '_bulk_get') this.#recordWork('pull');

    const response = await request.catch(() => undefined);
    if (!response && signal?.aborted) return;
    if (!isFailure(response)) {
      if (sentMs >= this.#failingSince.get(kind)) this.#failingSince.delete(kind);
      return;
    }
    this.#counts.failedRequests += 1;
    this.#times.faultMs ??= this.#now;
    if (!this.#failingSince.has(kind)) this.#failingSince.set(kind, this.#now);
  }

  #onTold() {
    for (const sinceMs of this.#failingSince.values()) this.#recordSilence(sinceMs);
    this.#times.toldMs ??= this.#now;
  }

  /** @param {number | undefined} failingSinceMs */
  #recordSilence(failingSinceMs) {
    if (failingSinceMs === undefined || this.#times.toldMs !== undefined) return;
    if (this.#now - failingSinceMs <= this.#times.silentMs) return;
    this.#times.silentMs = this.#now - failingSinceMs;
    this.#times.silentSinceMs = failingSinceMs;
  }

  /** @param {Direction} direction */
  #recordWork(direction) {
    if (this.#heldUp.delete(direction))
      this.#times[`${direction}ResumeMs`] = this.#now - this.#faultsEndMs;
  }

  /** @param {string[]} ids */
  #onPushed(ids) {
    this.#times.firstPushMs ??= this.#now;
    this.#times.lastMs = this.#now;
    if (ids.includes(DELETED_ID)) this.#times.deletionMs = this.#now;
    this.#recordWork('push');
    const remote = new RemoteReplica(this.#server.database());
    for (const id of ids.filter(isWatched)) this.#recordState('server', id, remote.leafDocs(id));
    if (!ids.some((id) => RENAMED_IDS.includes(id))) return;
    this.#recordMissingFile(
      'server',
      RENAMED_IDS.flatMap((id) => remote.leafDocs(id)),
    );
  }

  /**
   * @param {any[]} docs
   * @param {boolean} isReplicated
   */
  async #onWritten(docs, isReplicated) {
    const { local } = this.#device;
    const previousSeq = local.lastSeq;
    const { lastSeq } = await local.feed();
    for (const id of new Set(docs.map(({ _id }) => _id).filter(isWatched)))
      this.#recordState('device', id, await local.leafDocs(id));
    if (isReplicated && docs.some(({ _id }) => RENAMED_IDS.includes(_id))) {
      const leaves = await Promise.all(RENAMED_IDS.map((id) => local.leafDocs(id)));
      this.#recordMissingFile('device', leaves.flat());
    }
    if (!isReplicated || lastSeq === previousSeq) return;
    this.#times.firstPullMs ??= this.#now;
    this.#times.lastMs = this.#now;
    this.#recordWork('pull');
  }

  /**
   * @param {string} place
   * @param {string} id
   * @param {any[]} leaves
   */
  #recordState(place, id, leaves) {
    const revs = leaves.filter(({ _deleted }) => !_deleted).map(({ _rev }) => _rev.slice(0, 8));
    const state = revs.length > 1 ? `a conflict of ${revs.join(' and ')}` : (revs[0] ?? 'deleted');
    this.#states.add(`${place}: ${id} is ${state}`);
  }

  /**
   * @param {string} place
   * @param {any[]} leaves Those of the renamed file, under both IDs.
   */
  #recordMissingFile(place, leaves) {
    const hasCopy = leaves.some(({ _deleted, _attachments }) => !_deleted && _attachments);
    if (!hasCopy) this.#states.add(`${place}: no copy of the renamed file`);
  }

  /** The server denies design documents. */
  async #findMissing() {
    const missing = await this.#device.oracle(MAIN_DATABASE).findMissing(this.#session.scope);
    return missing.filter(({ id }) => !id.startsWith('_design/'));
  }

  /**
   * Waits until the sync has caught up or is stuck. Call it after the last step.
   *
   * @returns {Promise<Measures>}
   */
  async finish() {
    const undisturbedSinceMs = Math.max(this.#now, this.#faultsEndMs);
    let missing;
    let quietMs;
    do {
      await sleep(Math.max(undisturbedSinceMs - this.#now, 0) + TAIL_MS / 3);
      quietMs = this.#now - Math.max(undisturbedSinceMs, this.#times.lastMs ?? 0);
      if (quietMs >= TAIL_MS) missing = await this.#findMissing();
    } while (quietMs < (missing?.length > 0 ? STUCK_MS : TAIL_MS));
    this.stopCalling();

    const costs = Object.entries(this.#server.costs).map(([name, value]) => [
      name,
      value - this.#initialCosts[name],
    ]);
    return {
      missingIds: missing.map(({ id }) => id),
      finalData: new RemoteReplica(this.#server.database()).leaves().map(keyOf),
      states: [...this.#states],
      ...this.#counts,
      ...this.#times,
      ...Object.fromEntries(costs),
      faultMs: this.#faultMs,
      wasFailedByServer: this.#server.hasFailedRequest,
    };
  }
}

/** @param {string} id */
function isWatched(id) {
  return id.startsWith(WATCHED_PREFIX);
}

/**
 * Returns the endpoint of a URL. Other requests for documents and attachments count as `_bulk_get`,
 * which they can replace.
 *
 * @param {string} url
 */
function getRequestKind(url) {
  const [, , endpoint] = new URL(url).pathname.split('/');
  if (!endpoint) return 'information';
  return /^_(changes|revs_diff|bulk_docs|local)$/.test(endpoint) ? endpoint : '_bulk_get';
}

/** @param {Response | undefined} response `undefined` after a network error. */
function isFailure(response) {
  if (!response || response.status >= 500 || [413, 429].includes(response.status)) return true;
  // A firewall may send its page with any status.
  return Boolean(response.headers.get('content-type')?.startsWith('text/html'));
}
