// Counts pending uploads for the status, and decides whether a push that has caught up is up to
// date.
import { serverOf } from '../../databases/open.ts';
import { startInterval } from '../../platform/timers.ts';
import { isLive } from '../../pouchdb-internals/members.ts';
import { seqNumber } from '../../protocol/sequences.ts';
import type { RevisionRef } from '../../protocol/types.ts';
import { createAbortController, sleep } from '../../util/async.ts';
import { type PendingScan, scanPending } from '../pending/find-pending.ts';
import { onRecordsChange } from '../pending/record-events.ts';
import { RecordRepair, type RecordRepairOptions } from '../pending/record-repair.ts';
import type { StartedPush } from '../pending/remote-state.ts';
import { trackComparison } from '../pending/running-comparisons.ts';
import { watchLocalChanges } from './local-changes.ts';
import { PendingCount } from './pending-count.ts';

/** The interval between counts during a pull. Each count reads everything that was pulled since. */
const POLL_INTERVAL_MS = 10_000;

/** The interval between checks for an edit during a pull. Each only reads the local sequence. */
const EDIT_CHECK_INTERVAL_MS = 500;

/** During a transfer, a pause between two counts is this many times as long as a count. */
const PAUSE_FACTOR = 20;

/** When to count: after each local change, at an interval, or never. */
export type EditTracking = 'feed' | 'poll' | 'off';

export interface UploadCounterOptions extends Omit<RecordRepairOptions, 'onDue' | 'signal'> {
  /** Returns how many revisions the pull of the same `sync` has written. */
  getPulledCount: () => number;
  /** Whether the app observes the status. Until it does, the count is not kept up to date. */
  isObserved: () => boolean;
  /** Is called when the count or {@link UploadCounter.isUpToDate} may have changed. */
  onCount: () => void;
}

/** Confirmations of uploads are only valid while none of these values changes. */
interface ConfirmationBasis {
  attempt: StartedPush | undefined;
  restoreCount: number;
  hasMissedQuorum: boolean;
}

export class UploadCounter {
  readonly #options: UploadCounterOptions;
  readonly #controller = createAbortController();
  readonly #repair: RecordRepair;
  readonly #pending = new PendingCount();
  #resumePoint: PendingScan['resumePoint'];
  #hasUnprocessedChanges = false;
  readonly #editsAtStart: Promise<number | undefined>;

  #confirmationBasis: ConfirmationBasis | undefined;
  /** Whether `#pending` already includes what the push stores in the records next. */
  #isAheadOfRecords = false;

  /** Is incremented whenever the state of the replication changes. */
  #version = 0;
  /** The version at which the records of uploads were last completed. */
  #confirmedVersion: number | undefined;
  /** The value of `#confirmedVersion` when the last count started. */
  #countedVersion: number | undefined;

  /** A count that ends meanwhile must not report the push as up to date. Another one follows. */
  #isConfirming = false;
  /** The attempt of the push for which the records were last completed. */
  #completedPush: StartedPush | undefined;

  #needsCount = false;
  #isCountScheduled = false;
  #lastCountMs = 0;
  #runningCount: Promise<void> | undefined;
  #lastConfirmation = Promise.resolve();
  #tracking: EditTracking = 'off';
  #stopTracking: (() => void) | undefined;

  constructor(options: UploadCounterOptions) {
    this.#options = options;
    this.#repair = new RecordRepair({
      ...options,
      onDue: () => {
        if (this.#confirmedVersion === this.#version) this.confirm();
      },
      signal: this.#controller.signal,
    });
    this.#editsAtStart = this.#countEdits();
  }

  /** `null` before the first count, after {@link stop}, and if the database could not be read. */
  get pendingCount(): number | null {
    return this.#controller.signal.aborted ? null : this.#pending.value;
  }

  /** Whether the last count was above 0. */
  get hasFoundPending(): boolean {
    return Boolean(this.#pending.value);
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
    this.#lastConfirmation = this.#lastConfirmation.then(() => this.#confirm(version));
    const { local, push } = this.#options.remoteState;
    if (push && !push.continuesRecords && push !== this.#completedPush)
      trackComparison(local.pouch, this.#lastConfirmation);
  }

  /** Counts now, or after the count that is in progress. */
  count(): void {
    if (this.#options.isObserved()) this.#startCount();
  }

  /** Counts down by revisions that a response of the server has confirmed. */
  subtract(revisions: RevisionRef[]): void {
    this.#checkConfirmations();
    const { remote } = this.#options.remoteState;
    // A replaced `bulkDocs` may drop documents, and status 202 confirms nothing.
    const isFromServer = Boolean(serverOf(remote)) || remote.isUnmodified('bulkDocs');
    if (revisions.length === 0 || !isFromServer || remote.quorumMissCount > 0) return;
    this.#pending.addConfirmations(revisions);
    this.#isAheadOfRecords = true;
    this.#options.onCount();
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

  stop(): void {
    this.setEditTracking('off');
    this.#controller.abort();
  }

  #startCount(): void {
    if (this.#controller.signal.aborted) return;
    this.#needsCount = true;
    this.#runningCount ??= this.#countUntilCurrent();
  }

  /** Counts after a pause, so that counting many documents repeatedly cannot slow a transfer. */
  #countSoon(): void {
    if (this.#isCountScheduled) return;
    this.#isCountScheduled = true;
    void sleep(this.#lastCountMs * PAUSE_FACTOR, this.#controller.signal).then(() => {
      this.#isCountScheduled = false;
      this.count();
    });
  }

  /** Counts again, without the confirmations, if the server may have lost those revisions. */
  #checkConfirmations(): void {
    const { remoteState } = this.#options;
    const current = {
      attempt: remoteState.push,
      restoreCount: remoteState.restoreCount,
      hasMissedQuorum: remoteState.remote.quorumMissCount > 0,
    };
    const previous = this.#confirmationBasis ?? current;
    this.#confirmationBasis = current;
    const isUnchanged =
      current.attempt === previous.attempt &&
      current.restoreCount === previous.restoreCount &&
      current.hasMissedQuorum === previous.hasMissedQuorum;
    if (isUnchanged) return;
    this.#pending.clearConfirmations();
    this.count();
  }

  /** Returns the number of local writes apart from the pull's, or `undefined` after a failure. */
  async #countEdits(): Promise<number | undefined> {
    const { local } = this.#options.remoteState;
    const seq = await local.updateSeq().catch(local.log.ignoreFailureOf('Checking for edits'));
    return seq === undefined ? undefined : seq - this.#options.getPulledCount();
  }

  /** Returns a function that stops it. */
  #countAtIntervals(): () => void {
    let lastCheck = this.#countEdits();
    const checkForEdits = async () => {
      const previousCheck = lastCheck;
      lastCheck = this.#countEdits();
      const [before, now] = await Promise.all([previousCheck, lastCheck]);
      if (now !== before) this.#countSoon();
    };
    const editTimer = startInterval(() => void checkForEdits(), EDIT_CHECK_INTERVAL_MS);
    // The sequence does not show what other tabs have uploaded, or with some adapters, written.
    const countTimer = startInterval(() => this.count(), POLL_INTERVAL_MS);
    return () => {
      clearInterval(editTimer);
      clearInterval(countTimer);
    };
  }

  /** Returns a function that stops it. */
  #countAfterEachEdit(): () => void {
    const { local } = this.#options.remoteState;
    const controller = new AbortController();
    watchLocalChanges(local, () => this.count(), controller.signal);
    const removeRecordsListener = onRecordsChange(local.pouch, () => this.#onRecordsChange());
    return () => {
      controller.abort();
      removeRecordsListener();
    };
  }

  /** The records also change through `verify()`, another replication or another tab. */
  #onRecordsChange(): void {
    if (this.#confirmedVersion === this.#version) this.count();
    else if (this.#isAheadOfRecords) this.#checkConfirmations();
    else this.#countSoon();
    this.#isAheadOfRecords = false;
  }

  async #confirm(version: number): Promise<void> {
    const { remoteState, pushOptions, isObserved, onCount } = this.#options;
    this.#isConfirming = true;
    const areRecordsComplete = await this.#completeRecords(version).catch(
      remoteState.local.log.ignoreFailureOf('Confirming the uploads'),
    );
    this.#isConfirming = false;
    if (this.#controller.signal.aborted) return;
    // A count reads all pulled changes. Unless it is shown, it is only needed to tell whether a
    // one-shot replication leaves documents behind.
    const mayLeavePending =
      !isLive(pushOptions) && (!areRecordsComplete || (await this.#wasEditedSinceStart()));
    if (mayLeavePending || isObserved()) {
      this.#startCount();
    } else {
      this.#countedVersion = this.#confirmedVersion;
      onCount();
    }
  }

  async #wasEditedSinceStart(): Promise<boolean> {
    const edits = await this.#countEdits();
    return edits === undefined || edits !== (await this.#editsAtStart);
  }

  /** Returns false if documents may still be missing. */
  async #completeRecords(version: number): Promise<boolean> {
    const { remoteState, isObserved } = this.#options;
    const { push } = remoteState;
    if (!push || version !== this.#version) return false;
    const isComplete = await this.#repair.run({
      checkpointSeq: seqNumber(push.checkpointSeq),
      pushedSeq: push.tracker.position,
      comparesSkipped: isObserved(),
    });
    this.#completedPush = push;
    this.#confirmedVersion = version;
    return isComplete;
  }

  async #countUntilCurrent(): Promise<void> {
    const { remoteState, pushOptions, onCount } = this.#options;
    const { local, remote } = remoteState;
    const { signal } = this.#controller;
    while (this.#needsCount) {
      this.#needsCount = false;
      const version = this.#confirmedVersion;
      const pushedSeq = remoteState.push?.tracker.position ?? 0;
      const startedAt = performance.now();
      if (version === this.#version) this.#pending.clearConfirmations();
      this.#pending.startScan();
      const scanOptions = { signal, resumePoint: this.#resumePoint };
      const scanning = scanPending(local, remote.pouch, pushOptions, scanOptions);
      const scan = await scanning.catch(local.log.ignoreFailureOf('Counting pending uploads'));
      if (signal.aborted) break;
      this.#lastCountMs = performance.now() - startedAt;
      if (this.#confirmationBasis) this.#checkConfirmations();
      this.#pending.finishScan(scan);
      this.#resumePoint = scan?.resumePoint;
      this.#hasUnprocessedChanges = !scan || scan.lastUnprocessedSeq > pushedSeq;
      if (!this.#isConfirming) this.#countedVersion = version;
      onCount();
    }
    this.#runningCount = undefined;
  }
}
