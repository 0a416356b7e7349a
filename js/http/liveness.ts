// Whether the server of one database is alive, on either route: whether it responds, may still be
// starting, or has dead connections. Every request reports its outcome here. If the outcomes leave
// it open, a probe asks.
import { requestError } from '../core/errors.ts';
import type { Log } from '../core/log.ts';
import { DEFAULT_STALL_TIMEOUT_MS } from '../core/options.ts';
import { isNodeBuild } from '../platform/environment.ts';
import { onAbort, resolveWithin, sleep, whenSettled } from '../util/async.ts';
import { getProperty } from '../util/guards.ts';
import { originOf } from '../util/url.ts';
import { hasQueueMovedSince } from './deadline.ts';
import { isTimeout, responseStatusOf } from './error-classes.ts';
import { closeIdleConnections } from './node-agent.ts';
import type { RequestFailures } from './request-failures.ts';
import type { RequestSettings } from './types.ts';

/** The server is probed once it has been silent for this share of the `stallTimeout` option. */
export const SILENCE_SHARE = 0.8;

/** The time for that probe's response, so that an outage is reported within `stallTimeout`. */
export const PROBE_SHARE = 0.15;

/**
 * How long a server may take to start, as a multiple of the `stallTimeout` option. By default that
 * is five minutes, after which Chromium gives up on PouchDB's request.
 */
const MAX_START_FACTOR = 15;

/** For each origin whose connections may be dead, the check of them that is running, if one is. */
const staleOrigins = new Map<string, Promise<void> | undefined>();

/** `Health` in src/error.rs documents the values. */
export type Health = 'responding' | 'refusing' | 'down';

export interface LivenessOptions {
  databaseUrl: string;
  /** Sends one small request, and throws if the server is down. The plain route has none. */
  sendProbe?: (settings?: RequestSettings) => Promise<Health>;
  stallTimeoutMs?: number;
  log: Log;
}

/** Times are values of `performance.now()`. */
export class Liveness {
  readonly databaseUrl: string;
  readonly origin: string;
  readonly stallTimeoutMs: number;
  readonly #options: LivenessOptions;
  #isReachable = true;
  #lastDataAt = -Infinity;
  #firstRequestAt: number | undefined;
  /** A gateway may serve other paths while the database's server is still starting. */
  #hasDatabaseResponded = false;
  /** Those of the running attempts that use the database. */
  readonly #watchers = new Set<RequestFailures>();
  readonly #outageListeners = new Set<(error: unknown) => void>();
  /** Shared by requests that fail at the same time. */
  #runningProbe: Promise<Health> | undefined;

  constructor(options: LivenessOptions) {
    this.#options = options;
    this.databaseUrl = options.databaseUrl;
    this.origin = originOf(options.databaseUrl);
    this.stallTimeoutMs = options.stallTimeoutMs ?? DEFAULT_STALL_TIMEOUT_MS;
  }

  /** Whether the latest request has got a response, with any status. */
  get isReachable(): boolean {
    return this.#isReachable;
  }

  get maxStartMs(): number {
    return this.stallTimeoutMs * MAX_START_FACTOR;
  }

  /** Whether a host may be holding the requests while it starts the server. */
  get mayBeStarting(): boolean {
    const elapsedMs = performance.now() - (this.#firstRequestAt ?? Infinity);
    return !this.#hasDatabaseResponded && elapsedMs < this.maxStartMs;
  }

  /** Whether a check of the connections is needed, and none is running. */
  get hasStaleConnections(): boolean {
    return staleOrigins.has(this.origin) && !this.connectionCheck;
  }

  /** The check that is running for any database of the origin. It never rejects. */
  get connectionCheck(): Promise<void> | undefined {
    return staleOrigins.get(this.origin);
  }

  /** What follows the requests that both directions of a `sync` share. */
  get sharedFailures(): RequestFailures | undefined {
    const [first] = this.#watchers;
    return first;
  }

  watch(failures: RequestFailures, signal: AbortSignal): void {
    this.#watchers.add(failures);
    onAbort(signal, () => this.#watchers.delete(failures));
  }

  /** Passes on only the calls of {@link recordOutage}, until `end` settles. */
  watchOutages(failures: RequestFailures, end: Promise<void>): void {
    const listener = (error: unknown) => failures.recordOutage(error);
    this.#outageListeners.add(listener);
    void end.finally(() => this.#outageListeners.delete(listener));
  }

  /** Whether the server itself has responded. A 5xx status may come from a proxy. */
  hasRespondedSince(time: number): boolean {
    return this.#lastDataAt > time;
  }

  recordRequest(): void {
    this.#firstRequestAt ??= performance.now();
  }

  /** Call this when the headers or a part of the body of a response have arrived. */
  recordResponse(status = 200, url = this.databaseUrl): void {
    this.#isReachable = true;
    if (status >= 500) return;
    this.#lastDataAt = performance.now();
    this.#hasDatabaseResponded ||= url.startsWith(this.databaseUrl);
    // A rate limit is no sign that the replication can continue.
    if (status === 429) return;
    for (const failures of this.#watchers) failures.recordSuccess('response', this.databaseUrl);
  }

  /** Call this when a request has ended without a response, unless it was cancelled. */
  recordNoResponse(): void {
    this.#isReachable = false;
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

  /** For the plain route, where it is unknown which direction has sent the request. */
  recordOutage(error: unknown): void {
    for (const failures of this.#watchers) failures.recordOutage(error);
    for (const listener of this.#outageListeners) listener(error);
  }

  /**
   * Call this if a keep-alive connection may have died without being closed, as after a network
   * change. The others probably have too, and each would make a request wait for its full timeout.
   */
  markConnectionsStale(): void {
    if (isNodeBuild()) closeIdleConnections(this.origin);
    else if (!this.connectionCheck) staleOrigins.set(this.origin, undefined);
  }

  /** @param signal - If it aborts the check, the connections stay stale. */
  recordConnectionCheck(check: Promise<unknown>, signal: AbortSignal): void {
    const ended = whenSettled(check).then(() => {
      if (signal.aborted) staleOrigins.set(this.origin, undefined);
      else staleOrigins.delete(this.origin);
    });
    staleOrigins.set(this.origin, ended);
  }

  /** Tells the app that the server does not respond. That holds until data arrives. */
  reportSilence(): void {
    const context = { operation: 'Waiting for the server', url: this.databaseUrl };
    const details = { code: 'fast_sync_stalled' } as const;
    this.recordNoResponse();
    const error = requestError(context, 'it does not respond', details);
    for (const failures of this.#watchers) failures.report('response', error, this.databaseUrl);
  }

  /** Tells the app of the error, unless the server responds to any request soon. */
  reportUnlessResponding(error: unknown): void {
    for (const failures of this.#watchers)
      failures.reportIfLasting('response', error, this.databaseUrl);
  }

  /** Sends one small request, which concurrent callers share. Never rejects. */
  probe(): Promise<Health> {
    this.#runningProbe ??= this.#sendProbe().finally(() => {
      this.#runningProbe = undefined;
    });
    return this.#runningProbe;
  }

  /** Sends a probe at once. After `timeoutMs` it is aborted, which closes its connection. */
  async probeConnection(timeoutMs: number): Promise<'ended' | 'timedOut'> {
    const { sendProbe, log } = this.#options;
    try {
      await sendProbe?.({ isConnectionProbe: true, timeoutMs });
    } catch (error) {
      log.debug('The probe of a connection has failed', error);
      if (isTimeout(error)) return 'timedOut';
    }
    return 'ended';
  }

  /** Sends a probe, and returns false if the server is down or refuses it. */
  async isResponding(): Promise<boolean> {
    return (await this.probe()) === 'responding';
  }

  /**
   * Probes the server whenever it is silent, until `signal` aborts. A download may have minutes
   * until its own timeout. Silence is only reported, because the probe may be queued behind it.
   */
  async watchForSilence(signal: AbortSignal): Promise<void> {
    const { origin, stallTimeoutMs } = this;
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
      if (hasQueueMovedSince(origin, silentSince)) continue;
      const health = await resolveWithin(this.probe(), stallTimeoutMs * PROBE_SHARE, signal);
      const hasMoved = this.hasRespondedSince(checkedAt) || hasQueueMovedSince(origin, checkedAt);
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
}
