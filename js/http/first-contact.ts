// Sends the requests to a database that has not responded yet.
//
// Some hosts shut an idle server down, and hold requests while they start it again, which can take
// minutes. PouchDB has no timeout, and waits. But a dead connection looks the same, and would make
// it wait forever. So a GET that times out is sent again over a new connection, instead of failing.
//
// PouchDB only sends one request until the server responds, and never aborts it. A host may rely on
// that, so one request stays open, and others are sent again if they fail while any is held.
import {
  createChildController,
  createDeferred,
  Notifier,
  whenSettled,
  type Deferred,
} from '../util/async.js';
import { originOf } from '../util/url.js';
import { usesBasicAuth } from './lockout-guard.js';
import type { OutageDetector } from './outage-detector.js';
import { markConnectionsStale } from './stale-connections.js';
import { createHeadersLike, type AdapterInit, type HttpResponse } from './types.js';

/**
 * How long a server may take to start, as a multiple of the `stallTimeout` option. By default that
 * is five minutes, after which Chromium gives up on PouchDB's request.
 */
const MAX_WAIT_FACTOR = 15;

/** After this many tries, an outage is reported. The first one may have used a dead connection. */
const TRIES_BEFORE_OUTAGE = 2;

/**
 * A host may pass on every try once the server runs, and CouchDB 3.5 locks an account after five
 * failed logins. The second try is for a dead connection.
 */
const MAX_TRIES_WITH_PASSWORD = 2;

/** A request that gets no response for this long is taken to be held by the host. */
const MIN_HOLD_MS = 1_000;

/** Each origin has only one open request, which leaves the browser's other connections free. */
const originsWithOpenRequest = new Set<string>();

type Send = (init: AdapterInit, signal: AbortSignal) => Promise<HttpResponse>;

export class FirstContact {
  readonly #databaseUrl: string;
  readonly #stallTimeoutMs: number;
  readonly #outages: OutageDetector;
  #hasResponded = false;
  /** When the first request was sent, as a value of `performance.now()`. */
  #startedAt: number | undefined;
  #pendingCount = 0;
  /** Is notified when the database responds, and when no request is pending any more. */
  readonly #holdEnded = new Notifier();
  /** For each try in flight, resolving this makes the request start another one. */
  readonly #resendTriggers = new Set<Deferred<void>>();

  constructor(databaseUrl: string, stallTimeoutMs: number, outages: OutageDetector) {
    this.#databaseUrl = databaseUrl;
    this.#stallTimeoutMs = stallTimeoutMs;
    this.#outages = outages;
  }

  /** Calls `send`, and for a GET calls it again for as long as the server may be starting. */
  async send(
    url: string,
    init: AdapterInit,
    signal: AbortSignal,
    send: Send,
  ): Promise<HttpResponse> {
    this.#startedAt ??= performance.now();
    const isGet = (init.method ?? 'GET') === 'GET';
    let tries = 0;
    for (; isGet && this.#isWaiting && !signal.aborted; tries++) {
      if (tries >= TRIES_BEFORE_OUTAGE) this.#outages.reportSilence();
      const isLast = usesBasicAuth(init.headers) && tries + 1 >= MAX_TRIES_WITH_PASSWORD;
      const response = await this.#try(url, copyForTry(init, tries), signal, send, isLast);
      if (response) return response;
    }
    const request = send(tries > 0 ? copyForTry(init, tries) : init, signal);
    return this.#hasResponded ? request : this.#track(url, request);
  }

  get #isWaiting(): boolean {
    const elapsedMs = performance.now() - (this.#startedAt ?? Infinity);
    return !this.#hasResponded && elapsedMs < this.#stallTimeoutMs * MAX_WAIT_FACTOR;
  }

  /**
   * Returns `undefined` if the request has to be sent again.
   *
   * @param isLast - Wait for as long as the server may be starting, instead of for one timeout.
   */
  async #try(
    url: string,
    init: AdapterInit,
    signal: AbortSignal,
    send: Send,
    isLast: boolean,
  ): Promise<HttpResponse | undefined> {
    const { idleTimer } = init.settings ?? {};
    const controller = createChildController(signal);
    const trigger = createDeferred();
    this.#resendTriggers.add(trigger);
    idleTimer?.interceptTimeout?.(() => {
      if (!this.#isWaiting || !this.#resendTriggers.has(trigger)) return false;
      if (isLast) void this.#waitForStart(controller.signal).then(() => idleTimer.reset());
      else trigger.resolve();
      return true;
    });
    const request = this.#track(url, send(init, controller.signal));
    const isServed = request.then(isFromServer, () => false);
    const outcome = await Promise.race([isServed, trigger.promise]);
    this.#resendTriggers.delete(trigger);

    if (outcome === undefined) {
      markConnectionsStale(url);
      void this.#keepOpen(request, controller);
      return undefined;
    }
    if (outcome || !this.#isHeld) return request;
    idleTimer?.pause();
    const failedAt = performance.now();
    await this.#holdEnded.wait(signal, this.#stallTimeoutMs);
    if (performance.now() - failedAt < Math.min(MIN_HOLD_MS, this.#stallTimeoutMs / 2)) {
      idleTimer?.reset();
      return request;
    }
    controller.abort();
    return undefined;
  }

  /** Resolves when the database has responded, or can no longer be starting. */
  async #waitForStart(signal: AbortSignal): Promise<void> {
    this.#outages.reportSilence();
    while (this.#isHeld && !signal.aborted)
      await this.#holdEnded.wait(signal, this.#stallTimeoutMs);
  }

  /** Whether the host may be holding a request. */
  get #isHeld(): boolean {
    return this.#isWaiting && this.#pendingCount > 0;
  }

  async #track(url: string, request: Promise<HttpResponse>): Promise<HttpResponse> {
    this.#pendingCount += 1;
    try {
      const response = await request;
      // A gateway may serve other paths while the database's server is still starting.
      this.#hasResponded ||= isFromServer(response) && url.startsWith(this.#databaseUrl);
      return response;
    } finally {
      this.#pendingCount -= 1;
      if (this.#hasResponded || this.#pendingCount === 0) this.#holdEnded.notifyAll();
    }
  }

  /** Aborts a request that has timed out, unless it is the first. Never rejects. */
  async #keepOpen(request: Promise<HttpResponse>, controller: AbortController): Promise<void> {
    const origin = originOf(this.#databaseUrl);
    if (this.#isWaiting && !originsWithOpenRequest.has(origin)) {
      originsWithOpenRequest.add(origin);
      const onResponse = (response: HttpResponse) => {
        // The host may hold later tries for just as long. But they must not add failed logins.
        if (!isFromServer(response) || response.status === 401) return;
        for (const trigger of this.#resendTriggers) trigger.resolve();
      };
      const settled = whenSettled(request.then(onResponse));
      const maxWaitMs = this.#stallTimeoutMs * MAX_WAIT_FACTOR;
      await Promise.race([settled, this.#holdEnded.wait(controller.signal, maxWaitMs)]);
      originsWithOpenRequest.delete(origin);
    }
    controller.abort();
  }
}

/** A 5xx status may come from a proxy that cannot reach the server yet. */
function isFromServer({ status }: HttpResponse): boolean {
  return status < 500;
}

/** @param earlierTries - How often the request was sent before. */
function copyForTry(init: AdapterInit, earlierTries: number): AdapterInit {
  // The app's `fetch` may append to the headers.
  const copy = { ...init, headers: createHeadersLike(init.headers, Array.from(init.headers)) };
  // Chromium's cache makes a request wait for an open one with the same URL.
  return earlierTries > 0 ? { ...copy, cache: 'no-store' } : copy;
}
