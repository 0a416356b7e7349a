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
  onAbort,
  whenSettled,
} from '../util/async.js';
import { originOf } from '../util/url.js';
import type { Liveness } from './liveness.js';
import { usesBasicAuth } from './lockout-guard.js';
import { markConnectionsStale } from './stale-connections.js';
import type { ClientInit, HttpResponse, Send } from './types.js';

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

/** The origin of each try that awaits its response, oldest first. */
const originByTry = new Map<AbortController, string>();

interface FirstContactOptions {
  databaseUrl: string;
  stallTimeoutMs: number;
  liveness: Liveness;
}

/** Repeats a GET for as long as the server may be starting. */
export function withFirstContact(send: Send, options: FirstContactOptions): Send {
  const firstContact = new FirstContact(send, options);
  return (url, init) => firstContact.send(url, init);
}

class FirstContact {
  readonly #send: Send;
  readonly #options: FirstContactOptions;
  /** When the first request was sent, as a value of `performance.now()`. */
  #startedAt: number | undefined;
  #pendingCount = 0;
  /** Is notified when the database responds, and when no request is pending any more. */
  readonly #holdEnded = new Notifier();
  /** Resolves, and is replaced, when a request that was kept open has got its response. */
  #started = createDeferred<'started'>();

  constructor(send: Send, options: FirstContactOptions) {
    this.#send = send;
    this.#options = options;
  }

  async send(url: string, init: ClientInit, tries = 1): Promise<HttpResponse> {
    this.#startedAt ??= performance.now();
    const isGet = (init.method ?? 'GET') === 'GET';
    if (!isGet || !this.#isWaiting || init.signal.aborted) return this.#sendAndTrack(url, init);
    if (tries > TRIES_BEFORE_OUTAGE) this.#options.liveness.reportSilence();
    const isLast = usesBasicAuth(init.headers) && tries >= MAX_TRIES_WITH_PASSWORD;
    const response = await this.#try(url, init, isLast);
    // Chromium's cache makes a request wait for an open one with the same URL.
    return response ?? this.send(url, { ...init, cache: 'no-store' }, tries + 1);
  }

  get #isWaiting(): boolean {
    const elapsedMs = performance.now() - (this.#startedAt ?? Infinity);
    return (
      !this.#options.liveness.hasDatabaseResponded &&
      elapsedMs < this.#options.stallTimeoutMs * MAX_WAIT_FACTOR
    );
  }

  /**
   * Returns `undefined` if the request has to be sent again.
   *
   * @param isLast - Wait for as long as the server may be starting, instead of for one timeout.
   */
  async #try(url: string, init: ClientInit, isLast: boolean): Promise<HttpResponse | undefined> {
    const { stallTimeoutMs, liveness } = this.#options;
    const { deadline, signal } = init;
    const controller = createChildController(signal);
    const request = this.#sendAndTrack(url, { ...init, signal: controller.signal });
    const ended = whenSettled(request).then(() => 'ended');
    originByTry.set(controller, originOf(url));
    onAbort(controller.signal, () => originByTry.delete(controller));
    const wait = () =>
      deadline.tolerateTimeout(Promise.race([ended, this.#started.promise]), () => this.#isWaiting);
    let outcome = await wait();
    while (isLast && outcome === 'timeout') {
      liveness.reportSilence();
      outcome = await wait();
    }
    if (outcome !== 'ended') {
      markConnectionsStale(url);
      // The response to a try that was given up for another's must not end the next tries too.
      if (outcome === 'timeout') void this.#keepOpen(request, controller);
      else controller.abort();
      return undefined;
    }

    originByTry.delete(controller);
    const isServed = await request.then(isFromServer, () => false);
    const mayHoldOthers = this.#isWaiting && this.#pendingCount > 0;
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
      if (this.#options.liveness.hasDatabaseResponded || this.#pendingCount === 0)
        this.#holdEnded.notifyAll();
    }
  }

  /**
   * Aborts a request that has timed out, unless it is the oldest of its origin. That leaves the
   * browser's other connections free. Never rejects.
   */
  async #keepOpen(request: Promise<HttpResponse>, controller: AbortController): Promise<void> {
    const origin = originOf(this.#options.databaseUrl);
    const [oldest] = Array.from(originByTry).find(([, other]) => other === origin) ?? [];
    if (this.#isWaiting && oldest === controller) {
      const onResponse = (response: HttpResponse) => {
        // The host may hold later tries for just as long. But they must not add failed logins.
        if (!isFromServer(response) || response.status === 401) return;
        this.#started.resolve('started');
        this.#started = createDeferred();
      };
      const settled = whenSettled(request.then(onResponse));
      const maxWaitMs = this.#options.stallTimeoutMs * MAX_WAIT_FACTOR;
      await Promise.race([settled, this.#holdEnded.wait(controller.signal, maxWaitMs)]);
    }
    controller.abort();
  }
}

/** A 5xx status may come from a proxy that cannot reach the server yet. */
function isFromServer({ status }: HttpResponse): boolean {
  return status < 500;
}
