// Times the failures of the requests to one database, whichever layer retries them (invariant 17).
//
// The clock starts when work fails, and stops when work of that kind succeeds. For a few seconds,
// retries are quick and quiet. After that, or once a layer has given up, the failure is lasting: the
// app is told, and a replication with `retry` only tries again after its backoff.
import { startTimeout, type Timer } from '../platform/timers.js';
import { onAbort } from '../util/async.js';

/** Leaves a second for a probe, so that the app is told within five. */
const QUIET_MS = 4_000;

/** A try that has not failed for this long is probably transferring data. */
const MIN_TRANSFER_MS = 1_000;

export type WorkKind =
  | 'feed'
  | 'download'
  | 'diff'
  | 'upload'
  | 'info'
  | 'checkpointRead'
  | 'checkpointWrite'
  /** Waiting for any sign of life. */
  | 'response';

type Role = 'source' | 'target';

/** The other kinds concern both directions of a `sync`. */
const ROLE_BY_KIND: Partial<Record<WorkKind, Role>> = {
  feed: 'source',
  download: 'source',
  diff: 'target',
  upload: 'target',
};

/** One attempt of a replication that uses the database. */
export interface FailureWatcher {
  role: Role;
  /** The `retry` option. */
  retries: boolean;
  /** Is called when a failure has become lasting, and for each further one. */
  onFailing: (error: unknown) => void;
  /** Is called when such a transfer is under way again. An upload shows no progress until its end. */
  onTrying: () => void;
  /** Is called when all that was reported has succeeded. */
  onRecovered: () => void;
}

/** What one layer is retrying: a request, or the requests of a job. */
export interface Work {
  readonly kind: WorkKind;
  /** Whether a part that has failed is still to be retried, so that other successes do not count. */
  readonly hasFailedPart?: () => boolean;
}

interface Failure {
  error: unknown;
  /** A value of `performance.now()`. */
  since: number;
  /** Ends the quiet time. After the report, it tells that a try is under way. */
  timer: Timer;
  isReported: boolean;
  /** A request was sent since the latest failure. */
  isTrying: boolean;
}

export class FailureClock {
  /** The kinds that each watcher has been told of. */
  readonly #watchers = new Map<FailureWatcher, Set<WorkKind>>();
  readonly #failures = new Map<Work, Failure>();
  /** These outlast an attempt. */
  readonly #lastingKinds = new Set<WorkKind>();
  /** Since when work had been failing when it was aborted. A restart must not delay the report. */
  readonly #abortedSince = new Map<WorkKind, number>();
  readonly #beforeReport: () => Promise<unknown>;

  /** Since when no request at all has succeeded. Some fail before any layer retries them. */
  #serverFailingSince: number | undefined;

  /** @param beforeReport - Must resolve within a second. */
  constructor(beforeReport: () => Promise<unknown>) {
    this.#beforeReport = beforeReport;
  }

  watch(watcher: FailureWatcher, signal: AbortSignal): void {
    this.#watchers.set(watcher, new Set());
    onAbort(signal, () => this.#watchers.delete(watcher));
  }

  /** Whether another attempt follows if the work is given up. */
  hasNextAttempt({ kind }: Work): boolean {
    const watchers = this.#watchersOf(kind);
    return watchers.length > 0 && watchers.every(([{ retries }]) => retries);
  }

  isLasting({ kind }: Work): boolean {
    return this.#lastingKinds.has(kind);
  }

  /** Call this for the outcome of every request, even an optional one. */
  recordOutcome(hasServerFailed: boolean): void {
    if (hasServerFailed) this.#serverFailingSince ??= performance.now();
    else this.#serverFailingSince = undefined;
  }

  /** Call this before failed work is retried. Later, call {@link end} in any case. */
  recordFailure(work: Work, error: unknown): void {
    const now = performance.now();
    const since = this.#abortedSince.get(work.kind) ?? now;
    const quietMs = Math.min(since, this.#serverFailingSince ?? now) + QUIET_MS - now;
    const failure = this.#failures.get(work) ?? {
      error,
      since,
      timer: startTimeout(() => void this.#reportLasting(work), Math.max(0, quietMs)),
      isReported: false,
      isTrying: false,
    };
    failure.error = error;
    failure.isTrying = false;
    this.#failures.set(work, failure);
    if (!failure.isReported) return;
    clearTimeout(failure.timer);
    void this.#reportLasting(work);
  }

  /** Call this when a request of a transfer is sent. */
  recordTry(work: Work): void {
    const failure = this.#failures.get(work);
    if (!failure) return;
    failure.isTrying = true;
    if (!failure.isReported) return;
    clearTimeout(failure.timer);
    failure.timer = startTimeout(() => {
      for (const [watcher] of this.#watchersOf(work.kind)) watcher.onTrying();
    }, MIN_TRANSFER_MS);
  }

  /** @param sentAt - When the request was sent. One from before a failure proves nothing. */
  recordSuccess(kind: WorkKind, sentAt = performance.now()): void {
    const failures = Array.from(this.#failures).filter(([work]) => work.kind === kind);
    if (failures.some(([, { since }]) => sentAt < since)) return;
    const isResolved = !failures.some(([work]) => work.hasFailedPart?.());
    if (isResolved) for (const [work] of failures) this.end(work);
    this.#lastingKinds.delete(kind);
    this.#abortedSince.delete(kind);
    if (!isResolved) return;
    for (const [watcher, kinds] of this.#watchers) {
      const ended = Array.from(kinds).filter((told) => told === kind || this.#wasGivenUp(told));
      for (const told of ended) kinds.delete(told);
      if (ended.length > 0 && kinds.size === 0) watcher.onRecovered();
    }
  }

  /** Call this when the work is no longer retried. If it has failed, the caller reports that. */
  end(work: Work): void {
    const failure = this.#failures.get(work);
    if (!failure) return;
    clearTimeout(failure.timer);
    this.#failures.delete(work);
    this.#lastingKinds.add(work.kind);
    this.#abortedSince.delete(work.kind);
  }

  /** Like {@link end}, but nobody reports the failure, so the next one continues its quiet time. */
  abort(work: Work): void {
    const failure = this.#failures.get(work);
    this.end(work);
    if (failure) this.#abortedSince.set(work.kind, failure.since);
  }

  /**
   * Call this if other work takes over from a failed request, so that it continues the quiet time.
   *
   * @param sentAt - When that request was sent. It may have been repeated on a new connection.
   */
  recordReplacedFailure(kind: WorkKind, sentAt: number): void {
    if (!this.#abortedSince.has(kind)) this.#abortedSince.set(kind, sentAt);
  }

  /** Tells the watchers at once. That holds until work of this kind succeeds. */
  report(kind: WorkKind, error: unknown): void {
    for (const [watcher, kinds] of this.#watchersOf(kind)) {
      kinds.add(kind);
      watcher.onFailing(error);
    }
  }

  async #reportLasting(work: Work): Promise<void> {
    const failure = this.#failures.get(work);
    this.#lastingKinds.add(work.kind);
    await this.#beforeReport();
    if (!failure || failure !== this.#failures.get(work)) return;
    failure.isReported = true;
    this.report(work.kind, failure.error);
    if (failure.isTrying) this.recordTry(work);
  }

  /** Both directions are told of such work. The one that it belongs to may never try it again. */
  #wasGivenUp(kind: WorkKind): boolean {
    const isRetried = Array.from(this.#failures.keys()).some((work) => work.kind === kind);
    return !ROLE_BY_KIND[kind] && !isRetried;
  }

  #watchersOf(kind: WorkKind): [FailureWatcher, Set<WorkKind>][] {
    return Array.from(this.#watchers).filter(([{ role }]) => role === (ROLE_BY_KIND[kind] ?? role));
  }
}
