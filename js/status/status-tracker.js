// Derives `fastSync.status` from the events of a replication, or of both directions of a `sync`.
// The local database is only read and written once the app observes the status.
import { remoteIdentity } from '../util/url.js';
import { readNote, updateNote } from '../database/local-docs.js';
import { hash } from '../util/hash.js';
import { callListener } from '../util/listeners.js';
import { scopeOf } from '../uploads/ledger.js';
import { UploadCounter } from './upload-counter.js';

const DOC_ID = '_local/fast-sync-status';
/** Replications whose progress and time of last sync are stored. The least recently used one is dropped. */
const MAX_STORED_ENTRIES = 20;
const STORE_INTERVAL_MS = 1_000;
/** Of two directions, the one whose state comes first here is shown. */
const STATES = /** @type {const} */ ([
  'error',
  'offline',
  'syncing',
  'connecting',
  'stopped',
  'up-to-date',
]);

/**
 * @typedef {typeof STATES[number]} State
 * @typedef {import('../stats.js').Stats} Stats
 * @typedef {{ replication: any, options: any, stats: Stats }} Direction
 * @typedef {{ state: State, error: any, stats: Stats, isPush: boolean, baseline: number }} DirectionStatus `baseline`: the
 *   number of changes when the direction last caught up
 * @typedef {{ now: import('../index.js').Status, isObserved: boolean, onObserved: () => void }} Shown shared with plugin.js
 */

export class Status {
  #emitter;
  #shown;
  #remoteState;
  #db;
  #key;
  #counter;
  #directions;
  #running;
  #isLive;
  /** The combined state of the directions, regardless of pending uploads. @type {State} */
  #transferState = 'connecting';
  #transferStateAt = new Date();
  /** The progress of an earlier run that was interrupted. */
  #initialDone = 0;
  /** Everything was exchanged, so the next transfer starts at 0. */
  #isDone = false;
  /** @type {Date | null} */
  #lastSync = null;
  /** @type {Promise<void> | undefined} */
  #loading;
  #storedAt = performance.now();
  /** An ended replication removes its listeners, but a last count may follow. @type {Function[]} */
  #finalListeners = [];

  /**
   * @param {object} params
   * @param {any} params.emitter what the app holds
   * @param {Shown} params.shown
   * @param {Direction[]} params.directions
   * @param {import('../uploads/remote-state.js').RemoteState | null} params.remoteState null unless exactly one database is remote
   * @param {Direction | undefined} params.push the direction that uploads
   */
  constructor({ emitter, shown, directions, remoteState, push }) {
    this.#emitter = emitter;
    this.#shown = shown;
    this.#remoteState = remoteState;
    this.#db = remoteState?.local.handle;
    const identity = remoteState && remoteIdentity(remoteState.remote.handle);
    this.#key = hash(
      JSON.stringify([identity, Boolean(push), directions.map(({ options }) => scopeOf(options))]),
    );
    this.#counter =
      remoteState && push && new UploadCounter(remoteState, push, () => this.#publish());
    this.#isLive = directions.some(({ options }) => options.live || options.continuous);
    this.#running = directions.filter(({ replication }) => !replication.cancelled).length;
    this.#directions = directions.map((direction) => this.#follow(direction, direction === push));
    shown.onObserved = () => this.#activate();
    if (shown.isObserved) this.#activate();
  }

  /** Resolves once the snapshot reflects all events so far. A replication waits for it before it completes. */
  async settled() {
    await this.#loading;
    if (this.#transferState === 'up-to-date') await this.#counter?.settled();
  }

  /** Called when the push has passed changes that needed no upload, for which it emits no event. */
  onPushAdvanced() {
    if (this.#shown.isObserved && this.#transferState === 'up-to-date') this.#counter?.count();
  }

  /** @param {Direction} direction @param {boolean} isPush @returns {DirectionStatus} */
  #follow({ replication, stats }, isPush) {
    /** @type {DirectionStatus} */
    const status = {
      state: replication.cancelled ? 'stopped' : 'connecting',
      error: null,
      stats,
      isPush,
      baseline: 0,
    };
    const enter = (/** @type {State} */ state, /** @type {any} */ error = null) => {
      Object.assign(status, { state, error });
      this.#update();
    };
    const fail = (/** @type {any} */ error) => enter(isOffline(error) ? 'offline' : 'error', error);
    const end = () => {
      this.#finalListeners = this.#emitter.rawListeners('status');
      this.#running -= 1;
      this.#update();
    };
    // Prepended, so that the app's listeners see the status that results from their event.
    replication.prependListener('active', () => {
      // A live pull also becomes active for changes that the push has just uploaded.
      if (isPush || status.state !== 'up-to-date') enter('syncing');
    });
    replication.prependListener('progress', (/** @type {any} */ { phase }) => {
      if (phase === 'writing') enter('syncing');
      else this.#update();
    });
    replication.prependListener('paused', (/** @type {any} */ error) => {
      if (error) return;
      status.baseline = stats.total ?? 0;
      // After a restore, the evidence for earlier uploads has to be rebuilt even if the app never reads the status.
      if (this.#remoteState?.wasRewound && !this.#shown.isObserved) this.#activate();
      // A push that has restarted pauses again without having been active.
      if (isPush && this.#transferState === 'up-to-date' && this.#shown.isObserved)
        this.#counter?.confirm();
      enter('up-to-date');
    });
    replication.prependListener('requestError', fail);
    replication.prependListener('error', (/** @type {any} */ error) => {
      fail(error);
      end();
    });
    replication.prependListener('complete', (/** @type {any} */ result) => {
      if (result.status === 'cancelled') enter('stopped');
      end();
    });
    return status;
  }

  #activate() {
    this.#shown.isObserved = true;
    if (!this.#db) return;
    this.#loading = this.#load();
    this.#recount();
  }

  async #load() {
    const { entries = [] } = await readNote(this.#db, DOC_ID).catch(() => ({}));
    const stored = entries.find((/** @type {any} */ { key }) => key === this.#key);
    if (stored?.done < 1 && !this.#isDone) this.#initialDone = stored.done;
    if (stored?.done === 1) this.#isDone = true;
    if (stored?.lastSync) this.#lastSync ??= new Date(stored.lastSync);
    this.#loading = undefined;
    this.#update();
  }

  #store() {
    this.#storedAt = performance.now();
    const entry = {
      key: this.#key,
      done: this.#shown.now.done,
      lastSync: this.#lastSync?.getTime(),
    };
    const stored = updateNote(this.#db, DOC_ID, ({ entries = [] }) => {
      const others = entries.filter((/** @type {any} */ { key }) => key !== entry.key);
      return { entries: [entry, ...others].slice(0, MAX_STORED_ENTRIES) };
    });
    stored.catch(() => {});
  }

  get #dominant() {
    return this.#directions.reduce((a, b) =>
      STATES.indexOf(b.state) < STATES.indexOf(a.state) ? b : a,
    );
  }

  /** @returns {import('./upload-counter.js').EditTracking} */
  get #editTracking() {
    // A one-shot replication waits for its last count, so further edits must not start new ones.
    const isCompleting = !this.#isLive && this.#transferState === 'up-to-date';
    if (this.#running === 0 || isCompleting) return 'off';
    const isPulling = this.#directions.some(({ isPush, state }) => !isPush && state === 'syncing');
    return isPulling ? 'poll' : 'feed';
  }

  #update() {
    const { state } = this.#dominant;
    const hasChanged = state !== this.#transferState;
    if (hasChanged) {
      this.#transferState = state;
      this.#transferStateAt = new Date();
      this.#counter?.invalidate();
    }
    if (this.#shown.isObserved) {
      this.#counter?.trackEdits(this.#editTracking);
      if (state === 'stopped') this.#counter?.stop();
      else if (hasChanged) this.#recount();
    }
    this.#publish();
  }

  #recount() {
    if (this.#transferState === 'up-to-date') this.#counter?.confirm();
    else this.#counter?.count();
  }

  /** `up-to-date` needs a count that began after both directions had caught up, and found no outstanding upload. @returns {State} */
  #visibleState() {
    if (this.#transferState !== 'up-to-date' || !this.#counter || this.#counter.isUpToDate)
      return this.#transferState;
    if (this.#running === 0) return 'stopped';
    return this.#shown.now.state === 'connecting' &&
      this.#shown.isObserved &&
      !this.#counter.hasOutstanding
      ? 'connecting'
      : 'syncing';
  }

  #nextDone() {
    const startsAgain = this.#isDone && this.#transferState === 'syncing';
    this.#isDone = this.#transferState === 'up-to-date' || (this.#isDone && !startsAgain);
    if (this.#isDone) {
      this.#initialDone = 0;
      return 1;
    }
    const done = this.#initialDone + (1 - this.#initialDone) * fractionDone(this.#directions);
    return startsAgain ? done : Math.max(this.#shown.now.done, done);
  }

  #publish() {
    if (this.#loading) return;
    const previous = this.#shown.now;
    const state = this.#visibleState();
    if (state === 'up-to-date') this.#lastSync = this.#transferStateAt;
    const next = {
      state,
      done: this.#nextDone(),
      lastSync: this.#lastSync,
      pendingUploads: this.#counter?.pending ?? null,
      error: this.#dominant.error,
    };
    if (
      Object.entries(next).every(
        ([name, value]) => value === previous[/** @type {keyof typeof next} */ (name)],
      )
    )
      return;
    this.#shown.now = next;
    const isStoreDue =
      state !== previous.state || performance.now() - this.#storedAt > STORE_INTERVAL_MS;
    if (this.#db && this.#shown.isObserved && isStoreDue) this.#store();
    const removed = this.#finalListeners.filter(
      (listener) => this.#running === 0 && !this.#emitter.rawListeners('status').includes(listener),
    );
    this.#emitter.emit('status', next);
    for (const listener of removed) callListener(listener, this.#emitter, [next]);
  }
}

/** @param {DirectionStatus[]} directions @returns {number} from 0 to 1 */
function fractionDone(directions) {
  // A direction that has not read its feed yet may have any number of changes.
  const total = directions.reduce(
    (sum, { stats, baseline }) => sum + (stats.total ?? Infinity) - baseline,
    0,
  );
  const left = directions.reduce((sum, { stats }) => sum + Number(stats.left), 0);
  return total > 0 && total < Infinity ? Math.max(0, 1 - left / total) : 0;
}

/** @param {any} error */
function isOffline({ code }) {
  return (
    code === 'fast_sync_network' ||
    code === 'fast_sync_stalled' ||
    globalThis.navigator?.onLine === false
  );
}
