// The two steps of the HTTP client that repeat a GET over a new connection, for as long as
// liveness.ts expects that it may get no response.
//
// Some hosts shut an idle server down, and hold requests while they start it again, which can take
// minutes. PouchDB has no timeout, and waits. But a dead connection looks the same, and would make
// it wait forever. So a GET that times out is sent again, instead of failing. PouchDB only sends one
// request until the server responds, and never aborts it. A host may rely on that, so one request
// stays open, and others are sent again if they fail while any is held.
//
// A page cannot close stale connections, but browsers close one when its request is aborted. So the
// next GET checks them with short timeouts, and other requests to that origin wait for it.
import { startTimeout } from '../platform/timers.js';
import {
  createChildController,
  createDeferred,
  Notifier,
  onAbort,
  whenSettled,
} from '../util/async.js';
import type { Liveness } from './liveness.js';
import { usesBasicAuth } from './lockout-guard.js';
import type { ClientInit, FetchInit, HttpResponse, Send } from './types.js';

/** After this many tries, an outage is reported. The first one may have used a dead connection. */
const TRIES_BEFORE_OUTAGE = 2;

/**
 * A host may pass on every try once the server runs, and CouchDB 3.5 locks an account after five
 * failed logins. The second try is for a dead connection.
 */
const MAX_HELD_LOGINS = 2;

/** A request that gets no response for this long is taken to be held by the host. */
const MIN_HOLD_MS = 1_000;

/** The timeouts of a check's tries, one for each HTTP/1.1 connection that a browser keeps. */
const CHECK_TIMEOUTS_MS = [500, 1_000, 2_000, 500, 500, 500];

/**
 * Every try may reach a slow server. Together with the final request there are four, which is fewer
 * than the five failed logins after which CouchDB 3.5 locks an account.
 */
const MAX_CHECKED_LOGINS = 3;

/** The origin of each try that awaits its response, oldest first. */
const originByTry = new Map<AbortController, string>();

/** Whether the request is safe to repeat, and should return quickly. */
export function canCheckConnections(url: string, { method = 'GET' }: FetchInit): boolean {
  return method === 'GET' && !url.includes('feed=');
}

/**
 * Uses a request to check the server's connections if they are stale. Other requests only wait for
 * the short tries, so that a slow database cannot delay other databases on the same server.
 */
export function withConnectionCheck(send: Send, liveness: Liveness): Send {
  return async (url, init) => {
    if (!liveness.hasStaleConnections || !canCheckConnections(url, init)) return send(url, init);
    const check = tryWithShortTimeouts(send, url, init);
    liveness.recordConnectionCheck(check, init.signal);
    return (await init.deadline.suspendDuring(check)) ?? send(url, init);
  };
}

/** Returns `undefined` if every try timed out. */
async function tryWithShortTimeouts(
  send: Send,
  url: string,
  init: ClientInit,
): Promise<HttpResponse | undefined> {
  const maxTries = usesBasicAuth(init.headers) ? MAX_CHECKED_LOGINS : Infinity;
  for (const timeoutMs of CHECK_TIMEOUTS_MS.slice(0, maxTries)) {
    const controller = createChildController(init.signal);
    const timer = startTimeout(() => controller.abort(), timeoutMs);
    try {
      return await send(url, { ...init, signal: controller.signal });
    } catch (error) {
      const hasTimedOut = controller.signal.aborted && !init.signal.aborted;
      if (!hasTimedOut) throw error;
    } finally {
      clearTimeout(timer);
    }
  }
  return undefined;
}

/** Repeats a GET for as long as the server may be starting. */
export class FirstContact {
  readonly #send: Send;
  readonly #liveness: Liveness;
  #pendingCount = 0;
  /** Is notified when the database responds, and when no request is pending any more. */
  readonly #holdEnded = new Notifier();
  /** Resolves, and is replaced, when a request that was kept open has got its response. */
  #started = createDeferred<'started'>();

  constructor(send: Send, liveness: Liveness) {
    this.#send = send;
    this.#liveness = liveness;
  }

  async send(url: string, init: ClientInit, tries = 1): Promise<HttpResponse> {
    this.#liveness.recordRequest();
    const isGet = (init.method ?? 'GET') === 'GET';
    if (!isGet || !this.#liveness.mayBeStarting || init.signal.aborted)
      return this.#sendAndTrack(url, init);
    if (tries > TRIES_BEFORE_OUTAGE) this.#liveness.reportSilence();
    const isLast = usesBasicAuth(init.headers) && tries >= MAX_HELD_LOGINS;
    const response = await this.#try(url, init, isLast);
    // Chromium's cache makes a request wait for an open one with the same URL.
    return response ?? this.send(url, { ...init, cache: 'no-store' }, tries + 1);
  }

  /**
   * Returns `undefined` if the request has to be sent again.
   *
   * @param isLast - Wait for as long as the server may be starting, instead of for one timeout.
   */
  async #try(url: string, init: ClientInit, isLast: boolean): Promise<HttpResponse | undefined> {
    const liveness = this.#liveness;
    const { stallTimeoutMs } = liveness;
    const { deadline, signal } = init;
    const controller = createChildController(signal);
    const request = this.#sendAndTrack(url, { ...init, signal: controller.signal });
    const ended = whenSettled(request).then(() => 'ended');
    originByTry.set(controller, liveness.origin);
    onAbort(controller.signal, () => originByTry.delete(controller));
    const wait = () =>
      deadline.tolerateTimeout(
        Promise.race([ended, this.#started.promise]),
        () => liveness.mayBeStarting,
      );
    let outcome = await wait();
    while (isLast && outcome === 'timeout') {
      liveness.reportSilence();
      outcome = await wait();
    }
    if (outcome !== 'ended') {
      liveness.markConnectionsStale();
      // The response to a try that was given up for another's must not end the next tries too.
      if (outcome === 'timeout') void this.#keepOpen(request, controller);
      else controller.abort();
      return undefined;
    }

    originByTry.delete(controller);
    const isServed = await request.then(isFromServer, () => false);
    const mayHoldOthers = liveness.mayBeStarting && this.#pendingCount > 0;
    if (isServed || !mayHoldOthers) return request;
    const failedAt = performance.now();
    await deadline.suspendDuring(this.#holdEnded.wait(signal, stallTimeoutMs));
    if (performance.now() - failedAt < Math.min(MIN_HOLD_MS, stallTimeoutMs / 2)) return request;
    controller.abort();
    return undefined;
  }

  async #sendAndTrack(url: string, init: ClientInit): Promise<HttpResponse> {
    this.#pendingCount += 1;
    try {
      return await this.#send(url, init);
    } finally {
      this.#pendingCount -= 1;
      if (!this.#liveness.mayBeStarting || this.#pendingCount === 0) this.#holdEnded.notifyAll();
    }
  }

  /**
   * Aborts a request that has timed out, unless it is the oldest of its origin. That leaves the
   * browser's other connections free. Never rejects.
   */
  async #keepOpen(request: Promise<HttpResponse>, controller: AbortController): Promise<void> {
    const { origin, maxStartMs } = this.#liveness;
    const [oldest] = Array.from(originByTry).find(([, other]) => other === origin) ?? [];
    if (this.#liveness.mayBeStarting && oldest === controller) {
      const onResponse = (response: HttpResponse) => {
        // The host may hold later tries for just as long. But they must not add failed logins.
        if (!isFromServer(response) || response.status === 401) return;
        this.#started.resolve('started');
        this.#started = createDeferred();
      };
      const settled = whenSettled(request.then(onResponse));
      await Promise.race([settled, this.#holdEnded.wait(controller.signal, maxStartMs)]);
    }
    controller.abort();
  }
}

/** A 5xx status may come from a proxy that cannot reach the server yet. */
function isFromServer({ status }: HttpResponse): boolean {
  return status < 500;
}
