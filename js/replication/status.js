// What an app shows in one line: "Up to date", "Syncing 62 %", "Offline, 3 notes not uploaded".
// It is made of the events of a replication, or of both halves of a `sync`. As long as nobody
// looks at it, the database is asked for nothing.
import { changesOptions } from '../databases/changes.js';
import { remoteIdentity } from '../databases/identity.js';
import { readNote, updateNote } from '../databases/notes.js';
import { digest, pendingUploads } from './uploads.js';

const NOTE = '_local/fast-sync-status';
/** ms between two notes of how much is done, and between two counts: these read what a pull brought. */
const NOTE_MS = 1_000, COUNT_MS = 10_000;
/** Of two directions, the one whose state comes first here is shown. */
const STATES = /** @type {const} */ (['error', 'offline', 'syncing', 'connecting', 'stopped', 'up-to-date']);

/** @typedef {typeof STATES[number]} State */
/** @typedef {{ state: State, error: any, stats: import('../stats.js').Stats, before: number }} Half `before`: changes that had been dealt with when everything was exchanged last */
/** @typedef {{ now: import('../index.js').Status, read: () => void }} Shown `read` is called by who looks */

export class Status {
  /**
   * @param {object} given
   * @param {any} given.emitter what the caller holds
   * @param {Shown} given.shown
   * @param {{ replication: any, options: any, stats: import('../stats.js').Stats }[]} given.directions
   * @param {import('./uploads.js').Uploads | null} given.uploads nothing where no server takes part
   * @param {any} given.push the direction that uploads, if there is one
   */
  constructor({ emitter, shown, directions, uploads, push }) {
    this.emitter = emitter;
    this.shown = shown;
    this.uploads = uploads;
    this.push = push;
    this.lasts = directions.some(({ options }) => options.live || options.continuous || options.retry);
    /** Its own among those of other replications with the same database. */
    this.key = digest(uploads ? remoteIdentity(uploads.server.handle) : '', JSON.stringify([Boolean(push), directions.map(({ options }) => changesOptions(options))]));
    /** What was done when the app was closed in the middle. */
    this.floor = 0;
    /** Everything was exchanged: what comes next is counted from 0. */
    this.isOver = false;
    this.isUsed = false;
    /** When the last note and the last count began (ms, on the clock of `performance`). */
    this.noted = this.counted = performance.now();
    this.isCounting = false;
    /** Another count is due after this one. */
    this.isStale = false;
    /** Who still listens after the end, for the last count. @type {((status: any) => void)[]} */
    this.listeners = [];
    /** The feed of this device, while nothing is transferred. @type {any} */
    this.edits = null;
    this.running = directions.filter(({ replication }) => !replication.cancelled).length;
    this.halves = directions.map(({ replication, stats }) => this.follow(replication, stats));
    shown.read = () => this.use();
    if (emitter.listenerCount('status') > 0) this.use();
  }

  /** @param {any} replication @param {import('../stats.js').Stats} stats @returns {Half} */
  follow(replication, stats) {
    /** @type {Half} */
    const half = { state: replication.cancelled ? 'stopped' : 'connecting', error: null, stats, before: 0 };
    const become = (/** @type {State} */ state, /** @type {any} */ error = null) => {
      Object.assign(half, { state, error });
      this.update();
    };
    const failed = (/** @type {any} */ error) => become(isOffline(error) ? 'offline' : 'error', error);
    const ended = () => {
      this.listeners = this.emitter.rawListeners('status');
      this.running -= 1;
      this.update();
    };
    replication.on('active', () => {
      // The push of a live sync looks at whatever the pull brought.
      if (half.state !== 'up-to-date') become('syncing');
    });
    replication.on('progress', (/** @type {any} */ { phase }) => {
      if (phase === 'writing') become('syncing');
      else this.update();
    });
    replication.on('paused', (/** @type {any} */ error) => {
      if (error) return;
      half.before = stats.total ?? 0;
      become('up-to-date');
    });
    replication.on('requestError', failed);
    replication.on('error', (/** @type {any} */ error) => {
      failed(error);
      ended();
    });
    replication.on('complete', (/** @type {any} */ { status }) => {
      if (status === 'cancelled') become('stopped');
      ended();
    });
    return half;
  }

  /** Somebody looks. */
  use() {
    if (this.isUsed) return;
    this.isUsed = true;
    if (!this.uploads) return;
    this.isRecalling = true;
    this.recall(this.uploads.db);
    this.count(this.uploads);
  }

  /** What the last run left. @param {any} db */
  async recall(db) {
    const { [this.key]: last } = await readNote(db, NOTE).catch(() => ({}));
    this.isRecalling = false;
    if (last?.done < 1 && !this.isOver) this.floor = last.done;
    if (last?.done === 1) this.isOver = true;
    if (last?.lastSync && !this.shown.now.lastSync) this.show({ lastSync: new Date(last.lastSync) });
    this.update();
  }

  update() {
    if (this.isRecalling) return;
    const { now } = this.shown;
    const [{ state, error }] = [...this.halves].sort((a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state));
    const begins = this.isOver && state === 'syncing';
    this.isOver = state === 'up-to-date' || (this.isOver && !begins);
    if (this.isOver) this.floor = 0;
    const done = this.floor + (1 - this.floor) * share(this.halves);
    const hasMoved = state !== now.state;
    this.show({
      state, error,
      done: this.isOver ? 1 : Math.max(begins ? 0 : now.done, done),
      ...(hasMoved && state === 'up-to-date' && { lastSync: new Date() }),
    });
    if (!this.isUsed || !this.uploads) return;
    this.watchEdits(this.uploads, this.lasts && this.running > 0 && state !== 'syncing');
    const time = performance.now();
    if (hasMoved || time - this.noted > NOTE_MS) this.note(this.uploads.db);
    if ((hasMoved && state !== 'stopped') || time - this.counted > COUNT_MS) this.count(this.uploads);
  }

  /** @param {Partial<import('../index.js').Status>} change */
  show(change) {
    const { now } = this.shown;
    if (Object.entries(change).every(([name, value]) => value === now[/** @type {keyof typeof now} */ (name)])) return;
    this.shown.now = { ...now, ...change };
    if (this.running > 0) this.emitter.emit('status', this.shown.now);
    else for (const listener of this.listeners) listener.call(this.emitter, this.shown.now);
  }

  /** @param {any} db */
  note(db) {
    this.noted = performance.now();
    const { done, lastSync } = this.shown.now;
    updateNote(db, NOTE, () => ({ [this.key]: { done, lastSync: lastSync?.getTime() } })).catch(() => {});
  }

  /** @param {import('./uploads.js').Uploads} uploads */
  async count({ db, server }) {
    this.isStale = true;
    if (this.isCounting || !this.push) return;
    this.isCounting = true;
    while (this.isStale) {
      this.isStale = false;
      this.counted = performance.now();
      const ids = await pendingUploads(db, server.handle, this.push.options).catch(() => null);
      if (ids) this.show({ pendingUploads: ids.length });
    }
    this.isCounting = false;
  }

  /** @param {import('./uploads.js').Uploads} uploads @param {boolean} isDue */
  watchEdits(uploads, isDue) {
    if (isDue === Boolean(this.edits)) return;
    this.edits?.cancel();
    this.edits = !isDue ? null : uploads.db.changes({ since: 'now', live: true, return_docs: false })
      .on('change', () => this.count(uploads)).on('error', () => {});
  }
}

/** What is done of all changes, from 0 to 1. @param {Half[]} halves */
function share(halves) {
  const sum = (/** @type {(half: Half) => number} */ part) => halves.reduce((all, half) => all + part(half), 0);
  // A direction that has not read its feed yet may have any number.
  const total = sum(({ stats, before }) => (stats.total ?? Infinity) - before);
  return total > 0 && total < Infinity ? Math.max(0, 1 - sum(({ stats }) => Number(stats.left)) / total) : 0;
}

/** There was no answer. @param {any} error */
function isOffline({ code }) {
  return code === 'fast_sync_network' || code === 'fast_sync_stalled' || globalThis.navigator?.onLine === false;
}
