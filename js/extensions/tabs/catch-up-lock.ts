// Lets one tab at a time catch up, if several tabs run the same replication on one database.
//
// The tab that holds the lock sends reports over a BroadcastChannel. A replication in another tab
// reads its own starting point, and then waits:
//
// - A pull waits until the holder's pull has caught up.
// - A push only waits while the holder's push uploads the edits of all tabs.
// - If the holder is closed or its pull fails, a waiting tab acquires the lock.
// - A direction stops waiting if the same direction of the holder makes no progress.
//
// Afterwards, the replication continues from the holder's checkpoint, but only if that covers every
// change that it would have transferred itself. Otherwise it continues from its own starting point.
// Nothing else depends on the lock, so a lost message or a stolen lock only costs time.
import type { Log } from '../../core/log.ts';
import type { DirectionName } from '../../replication/emitters.ts';
import { awaitLater, Notifier, onAbort, sleep, throwIfAborted } from '../../util/async.ts';
import { getProperty, isRecord } from '../../util/guards.ts';
import { holdLock } from '../../util/web-locks.ts';
import type { Progress } from '../status/status-progress.ts';

/**
 * How often a waiting tab asks for a report. The holder needs no timer, which a browser would
 * throttle in the background.
 */
const POLL_INTERVAL_MS = 500;

/**
 * A wait ends after this many polls without progress. Requests aim at one second, so that is
 * several times the usual gap. Polls are counted, because a clock also runs during system sleep.
 */
const MAX_POLLS_WITHOUT_PROGRESS = 8;

/** After a failure, the time that waiting tabs get to acquire the lock. They need two polls. */
const HANDOVER_DELAY_MS = 3 * POLL_INTERVAL_MS;

const POLL_MESSAGE = 'poll';

export interface CatchUpProgress {
  /** That of the status, if its state is `syncing`. */
  progress: Progress | undefined;
  /** For each direction, a number that changes whenever it advances. */
  activity: Partial<Record<DirectionName, number>>;
}

interface Report extends CatchUpProgress {
  /** Is different each time that the lock is acquired. */
  holderId: number;
  /** The directions that have not reached the end of their feed. */
  catchingUp: DirectionName[];
  /** The directions that are running, and whose checkpoints are valid for other tabs. */
  shared: DirectionName[];
}

export interface CatchUpLockOptions {
  /** The name of the lock and of the channel. */
  name: string;
  directions: DirectionName[];
  /** The directions that select the same changes in every tab. */
  shareableDirections: DirectionName[];
  getProgress: () => CatchUpProgress;
  /** Is called with the holder's progress while a direction waits. */
  onHolderProgress: (direction: DirectionName, progress: Progress) => void;
  /** Is called in the holder each time that a waiting tab asks for a report. */
  onPoll: () => void;
  log: Log;
}

interface Hold {
  id: number;
  /** Releases the lock. */
  controller: AbortController;
  channel: BroadcastChannel;
  hasWaiters: boolean;
}

/** Both directions of a `sync` share one instance, so the same tab catches up in both. */
export class CatchUpLock {
  readonly #options: CatchUpLockOptions;
  readonly #shareable: Set<DirectionName>;
  readonly #running: Set<DirectionName>;
  readonly #catchingUp: Set<DirectionName>;
  /** Set while this tab holds the lock. */
  #hold: Hold | undefined;
  /** The pull has ended early while other tabs were waiting, and has not started again. */
  #isHandingOver = false;
  #request: Promise<void> | undefined;
  /**
   * Whether the pull needs the lock for its next backlog. It is only set once some tab has caught
   * up, so tabs cannot interrupt each other forever.
   */
  #needsLockForBacklog = false;

  constructor(options: CatchUpLockOptions) {
    this.#options = options;
    this.#shareable = new Set(options.shareableDirections);
    this.#running = new Set(options.directions);
    this.#catchingUp = new Set(options.directions);
  }

  /**
   * Call this when an attempt starts.
   *
   * @param signal - Aborts when the attempt ends.
   * @returns `undefined` unless the attempt has to wait for another tab. The wait ends with true if
   *   the direction may continue from the holder's checkpoint, and rejects if the signal aborts.
   */
  async startAttempt(
    direction: DirectionName,
    signal: AbortSignal,
  ): Promise<{ finished: Promise<boolean> } | undefined> {
    if (direction === 'pull' && this.#isHandingOver) {
      // Otherwise, a tab that keeps failing could acquire the lock again each time.
      this.#isHandingOver = false;
      await sleep(HANDOVER_DELAY_MS, signal);
    }
    throwIfAborted(signal);
    this.#running.add(direction);
    this.#catchingUp.add(direction);
    if (direction === 'pull') this.#needsLockForBacklog = false;
    onAbort(signal, () => this.markStopped(direction));
    const mayWait = direction === 'pull' || this.#shareable.has(direction);
    if ((await this.#tryAcquire()) || !mayWait) return undefined;
    return { finished: awaitLater(this.#wait(direction, signal)) };
  }

  /**
   * Call this when the pull finds many changes.
   *
   * @returns False if another tab is transferring them, so that a new attempt should wait for it.
   */
  async startBacklog(): Promise<boolean> {
    if (!this.#needsLockForBacklog) return true;
    this.#needsLockForBacklog = false;
    this.#catchingUp.add('pull');
    return (await this.#tryAcquire()) || !this.#shareable.has('pull');
  }

  isCatchingUp(direction: DirectionName): boolean {
    return this.#catchingUp.has(direction);
  }

  /** Call this once the checkpoint at the end of the feed is written. */
  markCaughtUp(direction: DirectionName): void {
    this.#catchingUp.delete(direction);
    if (direction === 'pull') this.#needsLockForBacklog = true;
    this.#publish();
  }

  /** A checkpoint also covers denied documents, which another tab may be allowed to write. */
  markDenied(direction: DirectionName): void {
    this.#shareable.delete(direction);
    this.#publish();
  }

  /** Call this when a direction ends, because it may not have started an attempt. */
  markStopped(direction: DirectionName): void {
    this.#running.delete(direction);
    const wasCatchingUp = this.#catchingUp.delete(direction);
    if (this.#hold && wasCatchingUp && direction === 'pull') {
      this.#isHandingOver = this.#hold.hasWaiters;
      // Without a last report, only one of the waiting tabs continues the download.
      this.#hold.controller.abort();
    }
    this.#publish();
  }

  // Holding the lock

  async #tryAcquire(options: LockOptions = { ifAvailable: true }): Promise<boolean> {
    // If both directions made a request, the second one would find the lock taken.
    if (!this.#hold) this.#request ??= this.#requestLock(options);
    await this.#request;
    return this.#hold !== undefined;
  }

  async #requestLock(options: LockOptions): Promise<void> {
    const { name, onPoll } = this.#options;
    const controller = new AbortController();
    const isAcquired = await holdLock(name, options, controller);
    this.#request = undefined;
    if (!isAcquired) return;

    const channel = new BroadcastChannel(name);
    const hold = { id: Math.random(), controller, channel, hasWaiters: false };
    channel.onmessage = ({ data }) => {
      if (data !== POLL_MESSAGE) return;
      hold.hasWaiters = true;
      onPoll();
      this.#publish();
    };
    this.#hold = hold;
    onAbort(controller.signal, () => {
      channel.close();
      this.#hold = undefined;
    });
    this.#publish();
  }

  /** If this tab holds the lock, sends a report. Releases the lock if nothing is catching up. */
  #publish(): void {
    if (!this.#hold) return;
    const { id, controller, channel } = this.#hold;
    const report: Report = {
      ...this.#options.getProgress(),
      holderId: id,
      catchingUp: Array.from(this.#catchingUp),
      shared: Array.from(this.#shareable).filter((direction) => this.#running.has(direction)),
    };
    channel.postMessage(report);
    if (this.#catchingUp.size === 0) controller.abort();
  }

  // Waiting for the lock

  async #wait(direction: DirectionName, signal: AbortSignal): Promise<boolean> {
    const { name, directions, onHolderProgress, log } = this.#options;
    const channel = new BroadcastChannel(name);
    const ended = new Notifier();
    let lastReport: Report | undefined;
    let wasPollAnswered = false;
    let pollsWithoutProgress = 0;
    let isCovered = this.#shareable.has(direction);
    let isOver = false;

    channel.onmessage = ({ data: report }: MessageEvent<unknown>) => {
      if (!isReport(report) || isOver || signal.aborted) return;
      // A later holder may have started after changes that this tab still has to transfer.
      const isSameHolder = !lastReport || report.holderId === lastReport.holderId;
      isCovered &&= isSameHolder && report.shared.includes(direction);
      const hasAdvanced = report.activity[direction] !== lastReport?.activity[direction];
      if (hasAdvanced || !isSameHolder) pollsWithoutProgress = 0;
      lastReport = report;
      wasPollAnswered = true;
      isOver = !hasToWait(direction, report);
      if (isOver) ended.notifyAll();
      else if (report.progress) onHolderProgress(direction, report.progress);
    };

    log.debug(`The ${direction} waits for another tab to catch up`);
    try {
      while (!isOver) {
        const isStalled = pollsWithoutProgress >= MAX_POLLS_WITHOUT_PROGRESS;
        if (isStalled) log.debug(`The ${direction} of the other tab makes no progress`);
        // The holder's pull may still be downloading, so a push leaves the lock to it.
        if (isStalled && direction === 'push' && directions.includes('pull')) return false;
        if (isStalled) await this.#tryAcquire({ steal: true });
        // A holder that has just answered may have released the lock, with its report on the way.
        else if (!wasPollAnswered) await this.#tryAcquire();
        if (isOver) break;
        if (this.#hold) return false;
        wasPollAnswered = false;
        channel.postMessage(POLL_MESSAGE);
        pollsWithoutProgress += 1;
        // Jitter keeps tabs that started together from stealing the lock at the same moment.
        await ended.wait(signal, POLL_INTERVAL_MS * (0.75 + Math.random() / 2));
        throwIfAborted(signal);
      }
      const isReleased = lastReport?.catchingUp.length === 0;
      if (direction === 'pull') this.#needsLockForBacklog = isCovered && isReleased;
      return isCovered;
    } finally {
      channel.close();
    }
  }
}

function hasToWait(direction: DirectionName, { catchingUp, shared }: Report): boolean {
  if (direction === 'pull') return catchingUp.includes('pull');
  // A push also waits for the holder's pull. Otherwise it would read every pulled document.
  return catchingUp.length > 0 && shared.includes('push');
}

/** The only other message is a poll. */
function isReport(message: unknown): message is Report {
  return isRecord(getProperty(message, 'activity'));
}
