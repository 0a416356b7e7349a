// Counts pending uploads for the status, and decides whether a push that has caught up is up to
// date.
import { startInterval } from '../platform/timers.js';
import type { ReplicateOptions } from '../pouchdb/internals.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Seq } from '../protocol/types.js';
import type { Options } from '../public-types.js';
import { onRecordsChange } from '../uploads/record-events.js';
import { scanPending } from '../uploads/pending.js';
import { RecordRepair } from '../uploads/record-repair.js';
import type { RemoteState } from '../uploads/remote-state.js';
import { createAbortController, sleep } from '../util/async.js';
import { watchLocalChanges } from './local-changes.js';

/** The interval between counts during a pull. Each count reads everything that was pulled since. */
const POLL_INTERVAL_MS = 10_000;

/** During a push, a pause between two counts is this many times as long as a count. */
const PAUSE_FACTOR = 20;

/** When to count: after each local change, at an interval, or never. */
export type EditTracking = 'feed' | 'poll' | 'off';

/** What the counter needs from an attempt of the push. */
export interface PushAttempt {
  /** The checkpoint from which it has started. */
  readonly since: Seq;
  /** The local sequence up to which it is finished. */
  readonly pushedSeq: number | undefined;
  /** Waits until a checkpoint covers the revisions that were uploaded or pulled so far. */
  flushCheckpoint(): Promise<void>;
}

export interface UploadCounterOptions {
  remoteState: RemoteState;
  pushOptions: ReplicateOptions;
  /** The plugin's options. */
  pluginOptions: Options;
  /** Returns the latest attempt of the push that has started. */
  getPushAttempt: () => PushAttempt | undefined;
  /** Whether the app observes the status. Until it does, nothing is counted. */
  isObserved: () => boolean;
  /** Is called after each count. */
  onCount: () => void;
}

export class UploadCounter {
  readonly #options: UploadCounterOptions;
  readonly #controller = createAbortController();
  /** Aborts before `#controller`, because a last count may follow the end of the replication. */
  readonly #repairController = createAbortController();
  readonly #repair: RecordRepair;
  #pendingCount: number | null = null;
  #hasUnprocessedChanges = false;

  /** Is incremented whenever the state of the replication changes. */
  #version = 0;
  /** The version at which the records of uploads were last completed. */
  #confirmedVersion: number | undefined;
  /** The value of `#confirmedVersion` when the last count started. */
  #countedVersion: number | undefined;

  #needsCount = false;
  #isCountScheduled = false;
  #lastCountMs = 0;
  #runningCount: Promise<void> | undefined;
  #lastConfirmation = Promise.resolve();
  #tracking: EditTracking = 'off';
  #stopTracking: (() => void) | undefined;

  constructor(options: UploadCounterOptions) {
    const { remoteState, pushOptions, pluginOptions } = options;
    this.#options = options;
    this.#repair = new RecordRepair({
      remoteState,
      pushOptions,
      pluginOptions,
      onDue: () => {
        if (this.#confirmedVersion === this.#version) this.confirm();
      },
      signal: this.#repairController.signal,
    });
  }

  /** The last count. It is `null` before the first one, and if the database could not be read. */
  get pendingCount(): number | null {
    return this.#pendingCount;
  }

  /** Whether the last count found a change that the push has not reached yet. */
  get hasUnprocessedChanges(): boolean {
    return this.#hasUnprocessedChanges;
  }

  get isUpToDate(): boolean {
    return this.#countedVersion === this.#version && !this.#hasUnprocessedChanges;
  }

  /** Marks earlier counts as stale, so that they do not report the push as up to date. */
  invalidate(): void {
    this.#version += 1;
  }

  /**
   * Completes the records of uploads, and then counts. Call this when both directions have caught
   * up.
   */
  confirm(): void {
    const version = this.#version;
    const { log } = this.#options.remoteState.local;
    this.#lastConfirmation = this.#lastConfirmation
      .then(() => this.#completeRecords(version))
      .catch(log.ignoreFailureOf('Confirming the uploads'))
      .then(() => this.count());
  }

  /** Counts now, or after the count that is in progress. */
  count(): void {
    if (!this.#options.isObserved()) return;
    this.#needsCount = true;
    this.#runningCount ??= this.#countUntilCurrent();
  }

  /** Counts after a pause, so that counting many documents again and again cannot slow a push. */
  countSoon(): void {
    if (this.#isCountScheduled) return;
    this.#isCountScheduled = true;
    const { signal } = this.#repairController;
    void sleep(this.#lastCountMs * PAUSE_FACTOR, signal).then(() => {
      this.#isCountScheduled = false;
      if (!signal.aborted) this.count();
    });
  }

  /** Waits for the work that is in progress. */
  async settled(): Promise<void> {
    await this.#lastConfirmation;
    await this.#runningCount;
  }

  setEditTracking(tracking: EditTracking): void {
    if (tracking === this.#tracking || this.#controller.signal.aborted) return;
    this.#stopTracking?.();
    this.#stopTracking = undefined;
    this.#tracking = tracking;
    if (tracking === 'poll') this.#stopTracking = this.#countAtIntervals();
    if (tracking === 'feed') {
      this.#stopTracking = this.#countAfterEachEdit();
      // The feed does not report the edits since the last count.
      this.count();
    }
  }

  /** Call this when the replication has ended. */
  stopRepairs(): void {
    this.#repairController.abort();
  }

  stop(): void {
    this.stopRepairs();
    this.setEditTracking('off');
    this.#controller.abort();
  }

  /** Returns a function that stops it. */
  #countAtIntervals(): () => void {
    const timer = startInterval(() => this.count(), POLL_INTERVAL_MS);
    return () => clearInterval(timer);
  }

  /** Returns a function that stops it. */
  #countAfterEachEdit(): () => void {
    const { local } = this.#options.remoteState;
    const controller = new AbortController();
    const onError = local.log.ignoreFailureOf('Watching local edits');
    watchLocalChanges(local, { onChange: () => this.count(), onError }, controller.signal);
    // While this sync is idle, the upload records only change through `verify()`, another
    // replication or another tab.
    const removeRecordsListener = onRecordsChange(local.pouch, () => {
      if (this.#confirmedVersion === this.#version) this.count();
    });
    return () => {
      controller.abort();
      removeRecordsListener();
    };
  }

  async #completeRecords(version: number): Promise<void> {
    const { remoteState, getPushAttempt, isObserved } = this.#options;
    const attempt = getPushAttempt();
    if (attempt?.pushedSeq === undefined || version !== this.#version) return;
    // Writing the checkpoint checks that the server still has the uploads. If not, the push
    // restarts. The changes of one write arrive one by one, and should share a checkpoint.
    const hasReadAllChanges = attempt.pushedSeq >= (await remoteState.local.updateSeq());
    if (hasReadAllChanges) await attempt.flushCheckpoint();
    await this.#repair.run({
      checkpointSeq: seqNumber(attempt.since),
      pushedSeq: attempt.pushedSeq,
      comparesAll: isObserved(),
    });
    this.#confirmedVersion = version;
  }

  async #countUntilCurrent(): Promise<void> {
    const { remoteState, pushOptions, getPushAttempt, onCount } = this.#options;
    const { local, remote } = remoteState;
    const { signal } = this.#controller;
    while (this.#needsCount) {
      this.#needsCount = false;
      const version = this.#confirmedVersion;
      const pushedSeq = getPushAttempt()?.pushedSeq ?? 0;
      const startedAt = performance.now();
      const scan = await scanPending(local, remote.pouch, pushOptions, signal).catch(
        local.log.ignoreFailureOf('Counting pending uploads'),
      );
      if (signal.aborted) break;
      this.#lastCountMs = performance.now() - startedAt;
      this.#pendingCount = scan?.ids.size ?? null;
      this.#hasUnprocessedChanges = !scan || scan.lastUnprocessedSeq > pushedSeq;
      this.#countedVersion = version;
      onCount();
    }
    this.#runningCount = undefined;
  }
}
