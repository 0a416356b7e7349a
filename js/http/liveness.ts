// Whether the server of one database is alive, on either route. Every request reports its outcome
// here. If the outcomes leave it open, a probe asks.
import { type RequestContext, requestError } from '../core/errors.js';
import type { Log } from '../core/log.js';
import { resolveWithin, sleep } from '../util/async.js';
import { getProperty } from '../util/guards.js';
import { hasQueueMovedSince } from './deadline.js';
import { responseStatusOf } from './error-classes.js';
import { FailureClock } from './failure-clock.js';

/** The server is probed once it has been silent for this share of the `stallTimeout` option. */
const SILENCE_SHARE = 0.8;

/** The time for that probe's response, so that an outage is reported within `stallTimeout`. */
const PROBE_SHARE = 0.15;

/** How long the report of a lasting failure waits to learn whether the server can be reached. */
const MAX_REPORT_DELAY_MS = 900;

/** `Health` in src/error.rs documents the values. */
export type Health = 'responding' | 'refusing' | 'down';

export interface LivenessOptions {
  databaseUrl: string;
  /** Sends one small request, and throws if the server is down. The plain route has none. */
  sendProbe?: () => Promise<Health>;
  log: Log;
}

/** Times are values of `performance.now()`. */
export class Liveness {
  readonly clock = new FailureClock(() => this.#checkReachability());
  readonly #options: LivenessOptions;
  readonly #context: RequestContext;
  #isReachable = true;
  #lastDataAt = -Infinity;
  #hasDatabaseResponded = false;
  #failureCount = 0;
  /** Shared by requests that fail at the same time. */
  #runningProbe: Promise<Health> | undefined;

  constructor(options: LivenessOptions) {
    this.#options = options;
    this.#context = { operation: 'Waiting for the server', url: options.databaseUrl };
  }

  /** Whether the latest request has got a response, with any status. */
  get isReachable(): boolean {
    return this.#isReachable;
  }

  /** A gateway may serve other paths while the database's server is still starting. */
  get hasDatabaseResponded(): boolean {
    return this.#hasDatabaseResponded;
  }

  /** Grows whenever the server may have been down. One request may count more than once. */
  get failureCount(): number {
    return this.#failureCount;
  }

  /** Whether the server itself has responded. A 5xx status may come from a proxy. */
  hasRespondedSince(time: number): boolean {
    return this.#lastDataAt > time;
  }

  /** Call this when the headers or a part of the body of a response have arrived. */
  recordResponse(status = 200, url = this.#options.databaseUrl): void {
    this.#isReachable = true;
    this.clock.recordOutcome(status >= 500 || status === 429);
    if (status >= 500) return;
    this.#lastDataAt = performance.now();
    this.#hasDatabaseResponded ||= url.startsWith(this.#options.databaseUrl);
    this.clock.recordSuccess('response');
  }

  /** Call this when a request has ended without a response, unless it was cancelled. */
  recordNoResponse(): void {
    this.#isReachable = false;
    this.clock.recordOutcome(true);
  }

  /** For a request of PouchDB's adapter, of which only the error is known. */
  recordError(error: unknown): void {
    const status = responseStatusOf(error);
    if (status) this.recordResponse(status);
    // The adapter parses every body as JSON, even a proxy's error page. node-fetch sets `type`.
    else
      this.#isReachable =
        error instanceof SyntaxError || getProperty(error, 'type') === 'invalid-json';
  }

  /** Call this for any failure that may hide an outage, during which the server may be restored. */
  recordInterruption(): void {
    this.#failureCount += 1;
  }

  /** Tells the app that the server does not respond. That holds until data arrives. */
  reportSilence(): void {
    const details = { code: 'fast_sync_stalled' } as const;
    this.recordNoResponse();
    this.clock.report('response', requestError(this.#context, 'it does not respond', details));
  }

  /** Sends one small request, which concurrent callers share. Never rejects. */
  probe(): Promise<Health> {
    this.#runningProbe ??= this.#sendProbe().finally(() => {
      this.#runningProbe = undefined;
    });
    return this.#runningProbe;
  }

  /** Sends a probe, and returns false if the server is down or refuses it. */
  async isResponding(): Promise<boolean> {
    return (await this.probe()) === 'responding';
  }

  /**
   * Probes the server whenever it is silent, until `signal` aborts. A download may have minutes
   * until its own timeout. Silence is only reported, because the probe may be queued behind it.
   */
  async watchForSilence(stallTimeoutMs: number, signal: AbortSignal): Promise<void> {
    let checkedAt = performance.now();
    while (!signal.aborted) {
      const silentSince = Math.max(checkedAt, this.#lastDataAt);
      const dueAt = silentSince + stallTimeoutMs * SILENCE_SHARE;
      if (dueAt > performance.now()) {
        await sleep(dueAt - performance.now(), signal);
        continue;
      }
      checkedAt = performance.now();
      // The download may be queued behind the attachments of another replication.
      if (hasQueueMovedSince(this.#context.url, silentSince)) continue;
      const health = await resolveWithin(this.probe(), stallTimeoutMs * PROBE_SHARE, signal);
      const hasMoved =
        this.hasRespondedSince(checkedAt) || hasQueueMovedSince(this.#context.url, checkedAt);
      const isSilent = health === undefined || !this.#isReachable;
      if (isSilent && !hasMoved && !signal.aborted) this.reportSilence();
    }
  }

  async #sendProbe(): Promise<Health> {
    const { sendProbe, log } = this.#options;
    try {
      return (await sendProbe?.()) ?? 'down';
    } catch (error) {
      log.debug('The server does not respond', error);
      return 'down';
    }
  }

  async #checkReachability(): Promise<void> {
    if (!this.#isReachable) await resolveWithin(this.probe(), MAX_REPORT_DELAY_MS);
  }
}
