// Follows the failed requests of one direction of a replication while the planner repeats them. It
// tells the app of a failure that lasts, and counts those during which a server may have been restored.
import { hasStatus } from '../core/errors.ts';
import { startTimeout, type Timer } from '../platform/timers.ts';
import { mayBeOutage } from './error-classes.ts';
import { MAX_RETRY_DELAY_MS, retryAfterOf } from './retry-after.ts';

/** The time for quiet repeats. With it, the app is told within five seconds. */
const QUIET_MS = 4_000;

/** A failure lasts until a request of the same kind to the same database succeeds. */
export type RequestKind =
  | 'feed'
  | 'download'
  | 'diff'
  | 'upload'
  | 'info'
  | 'checkpointRead'
  | 'checkpointWrite'
  /** Waiting for any sign of life. */
  | 'response';

interface Failure {
  error: unknown;
  /** The URL of the database. It may be left out for a kind that only one of them gets. */
  url: string | undefined;
}

export interface RequestFailuresOptions {
  /** The `retry` option. */
  retries: boolean;
  /** Is called when a failure has lasted for some seconds, and for each further one. */
  onLasting: (error: unknown) => void;
  /** Is called when all such failures have ended. */
  onRecovered: () => void;
}

/** Lives as long as the replication, so a restart does not delay the report. */
export class RequestFailures {
  readonly #options: RequestFailuresOptions;
  readonly #failures = new Map<RequestKind, Failure>();
  /** The kinds whose failure the app knows of. */
  readonly #lastingKinds = new Set<RequestKind>();
  #timer: Timer | undefined;
  #isReported = false;
  #outageCount = 0;
  #outageError: unknown;
  #outageAt = 0;

  constructor(options: RequestFailuresOptions) {
    this.#options = options;
  }

  /** Whether another attempt follows one that fails. */
  get retries(): boolean {
    return this.#options.retries;
  }

  /** Grows whenever a server may have been down. */
  get outageCount(): number {
    return this.#outageCount;
  }

  /** The error that has last raised {@link outageCount}. */
  get outageError(): unknown {
    return this.#outageError;
  }

  /** Returns what is left of the delay that the server has asked for. The planner may have waited. */
  remainingDelayMs(error: unknown): number {
    const waitedMs = error === this.#outageError ? performance.now() - this.#outageAt : 0;
    return Math.min(retryAfterOf(error) ?? 0, MAX_RETRY_DELAY_MS) - waitedMs;
  }

  /** Whether a request has failed, and none of its kind has succeeded since. */
  get isFailing(): boolean {
    return this.#failures.size > 0;
  }

  /** @param kind - By default, any kind that is failing at the moment. */
  isLasting(kind?: RequestKind): boolean {
    const kinds = kind ? [kind] : Array.from(this.#failures.keys());
    return kinds.some((each) => this.#lastingKinds.has(each));
  }

  record(kind: RequestKind, error: unknown, url?: string): void {
    // A database that is missing may be restored before the upload is repeated.
    if (mayBeOutage(error) || (kind === 'upload' && hasStatus(error, 404)))
      this.recordOutage(error);
    this.reportIfLasting(kind, error, url);
  }

  /** Like {@link record}, but for a failure that cannot have hidden a restore. */
  reportIfLasting(kind: RequestKind, error: unknown, url?: string): void {
    this.#failures.set(kind, { error, url });
    if (this.#isReported) this.report(kind, error, url);
    else this.#timer ??= startTimeout(() => this.#reportAll(), QUIET_MS);
  }

  /** Only counts an outage, for a request that is not repeated. */
  recordOutage(error: unknown): void {
    this.#outageCount += 1;
    this.#outageError = error;
    this.#outageAt = performance.now();
  }

  /** Tells the app at once. */
  report(kind: RequestKind, error: unknown, url?: string): void {
    this.#failures.set(kind, { error, url });
    this.#lastingKinds.add(kind);
    this.#isReported = true;
    this.#options.onLasting(error);
  }

  recordSuccess(kind: RequestKind, url?: string): void {
    const failingUrl = this.#failures.get(kind)?.url;
    if (url && failingUrl && url !== failingUrl) return;
    this.#lastingKinds.delete(kind);
    if (!this.#failures.delete(kind) || this.isFailing) return;
    const wasReported = this.#isReported;
    this.#stopTimer();
    if (wasReported) this.#options.onRecovered();
  }

  /** Call this when no work is left, because what has failed may not be needed any more. */
  recordCaughtUp(): void {
    this.#lastingKinds.clear();
    for (const kind of this.#failures.keys()) this.recordSuccess(kind);
  }

  /** Call this when the replication reports a failed attempt itself, or ends. */
  stop(): void {
    for (const kind of this.#failures.keys()) this.#lastingKinds.add(kind);
    // The next attempt starts with this request, and would repeat it in place of those.
    if (this.isFailing) this.#lastingKinds.add('info');
    this.#failures.clear();
    this.#stopTimer();
  }

  #reportAll(): void {
    for (const [kind, { error, url }] of this.#failures) this.report(kind, error, url);
  }

  #stopTimer(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#isReported = false;
  }
}
