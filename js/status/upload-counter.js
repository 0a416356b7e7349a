// Counts pending uploads for the status, and decides whether a push that has caught up is up to date.
import { LeafComparison } from '../uploads/leaf-comparison.js';
import { onLedgerChange } from '../uploads/ledger.js';
import { scanPending } from '../uploads/pending.js';

/** The delay before a live sync retries a failed comparison. */
const RETRY_DELAY_MS = 10_000;
/** A count during a pull reads everything that was pulled since the last one. */
const POLL_INTERVAL_MS = 10_000;

/** @typedef {'feed' | 'poll' | 'off'} EditTracking when to count: after each local change, at an interval, or never */

export class UploadCounter {
  #remoteState;
  #push;
  #onChange;
  #stopped = new AbortController();
  /** @type {number | null} */
  #pending = null;
  #hasOutstanding = false;
  /** Incremented whenever the state of the replication changes. */
  #version = 0;
  #confirmedVersion = -1;
  #countedVersion = -1;
  #needsCount = false;
  #canAdvanceWatermark = true;
  /** @type {Promise<void> | undefined} */
  #counting;
  #confirming = Promise.resolve();
  /** @type {EditTracking} */
  #tracking = 'off';
  /** @type {(() => void) | undefined} */
  #stopTracking;
  /** @type {any} */
  #retryTimer;

  /**
   * @param {import('../uploads/remote-state.js').RemoteState} remoteState
   * @param {{ replication: { run: import('../replication/replicator.js').Run | null }, options: any }} push
   * @param {() => void} onChange
   */
  constructor(remoteState, push, onChange) {
    this.#remoteState = remoteState;
    this.#push = push;
    this.#onChange = onChange;
  }

  /** The last count; null before the first one, and if the database could not be read. */
  get pending() {
    return this.#pending;
  }

  /** Whether the last count found a change that the push has not reached yet. */
  get hasOutstanding() {
    return this.#hasOutstanding;
  }

  get isUpToDate() {
    return this.#countedVersion === this.#version && !this.#hasOutstanding;
  }

  /** Earlier counts no longer prove that the push is up to date. */
  invalidate() {
    this.#version += 1;
  }

  /** Called when both directions have caught up: completes the records of uploads, and counts. */
  confirm() {
    const version = this.#version;
    this.#confirming = this.#confirming
      .then(async () => {
        const { run } = this.#push.replication;
        if (!run || version !== this.#version) return;
        // The checkpoint shows whether the server still has earlier uploads. If it fails, the push restarts.
        await run.checkpoints?.flushUploads();
        // If the comparison fails, the documents stay pending.
        await this.#compareSkippedChanges(run).catch(() => this.#retryLater(version));
        this.#confirmedVersion = version;
      })
      .catch(() => {})
      .then(() => this.count());
  }

  /** Counts now, or after the count in progress. */
  count() {
    this.#needsCount = true;
    this.#counting ??= this.#countUntilCurrent();
  }

  /** Waits for the work in progress. */
  async settled() {
    await this.#confirming;
    await this.#counting;
  }

  /** @param {EditTracking} tracking */
  trackEdits(tracking) {
    if (tracking === this.#tracking || this.#stopped.signal.aborted) return;
    clearTimeout(this.#retryTimer);
    this.#stopTracking?.();
    this.#stopTracking = undefined;
    this.#tracking = tracking;
    if (tracking === 'poll') this.#stopTracking = this.#poll();
    if (tracking === 'feed') {
      this.#stopTracking = this.#watch();
      // The feed does not report edits since the last count.
      this.count();
    }
  }

  #poll() {
    const timer = setInterval(() => this.count(), POLL_INTERVAL_MS);
    return () => clearInterval(timer);
  }

  #watch() {
    const db = this.#remoteState.local.handle;
    const feed = db.changes({ since: 'now', live: true, return_docs: false });
    feed.on('change', () => this.count());
    feed.on('error', () => {});
    // While this sync is idle, the change comes from `verify()` or from another replication.
    const removeListener = onLedgerChange(db, () => {
      if (this.#confirmedVersion === this.#version) this.count();
    });
    return () => {
      feed.cancel();
      removeListener();
    };
  }

  /** @param {number} version */
  #retryLater(version) {
    clearTimeout(this.#retryTimer);
    if (this.#tracking !== 'feed') return;
    this.#retryTimer = setTimeout(
      () => version === this.#version && this.confirm(),
      RETRY_DELAY_MS,
    );
  }

  stop() {
    this.trackEdits('off');
    this.#stopped.abort();
  }

  /**
   * The checkpoint is ahead of the watermark after `since`, or after PouchDB's own replication.
   * @param {import('../replication/replicator.js').Run} run
   */
  async #compareSkippedChanges({ tracker, place }) {
    if (!tracker || !this.#canAdvanceWatermark) return;
    const to = tracker.position;
    const from = await tracker.readWatermark();
    if (from >= to) return;
    const { options, chosen } = place;
    const { signal } = this.#stopped;
    await new LeafComparison({
      remoteState: this.#remoteState,
      direction: 'push',
      options,
      chosen,
      signal,
      range: { from, to },
    }).run();
    // Do not repeat a comparison whose result cannot be stored.
    this.#canAdvanceWatermark = (await tracker.readWatermark()) > from;
  }

  async #countUntilCurrent() {
    const { local, remote } = this.#remoteState;
    const { signal } = this.#stopped;
    while (this.#needsCount) {
      this.#needsCount = false;
      const version = this.#confirmedVersion;
      const pushedSeq = this.#push.replication.run?.tracker?.position ?? 0;
      const result = await scanPending(local, remote.handle, this.#push.options, signal).catch(
        () => undefined,
      );
      if (signal.aborted) break;
      this.#pending = result?.ids.size ?? null;
      this.#hasOutstanding = !result || result.lastSeq > pushedSeq;
      this.#countedVersion = version;
      this.#onChange();
    }
    this.#counting = undefined;
  }
}
