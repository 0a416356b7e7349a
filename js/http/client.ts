// The HTTP client of one remote database. It is installed as the `fetch` of a PouchDB adapter, and
// passes each request through these steps:
//
//   fetch            returns a primed response, if there is one
//   fetchBuffered    reads the body under an idle timeout, unless the caller passed a signal
//   FirstContact     repeats a GET while the server may be starting
//   #sendWithReauth  repeats a read once after a 401, because the app may have renewed its token
//   #sendGuarded     waits for the lockout guard, and records statistics
//   Transport.send   calls the app's, PouchDB's or the global `fetch`
import { abortedError, isWrongPassword, type RequestContext } from '../errors.js';
import { unrefTimer } from '../platform/environment.js';
import { startTimeout } from '../platform/timers.js';
import type { StatsCollector } from '../stats.js';
import { awaitLater, createAbortController, onAbort, whenSettled } from '../util/async.js';
import { originOf } from '../util/url.js';
import { AppQueue } from './app-queue.js';
import { CutoffError, readText, responseError, streamText } from './body.js';
import { BufferedResponse, bufferResponse } from './buffered-response.js';
import { FirstContact } from './first-contact.js';
import { withIdleTimeout } from './idle-timeout.js';
import { LockoutGuard, type Slot } from './lockout-guard.js';
import { closeIdleConnections } from './node-agent.js';
import { OutageDetector } from './outage-detector.js';
import { trackRequestOrder } from './request-order.js';
import { canBeProbe, runningProbe } from './stale-connections.js';
import { isLocalDocUrl, type Transport } from './transport.js';
import { createHeadersLike, getHeader, type AdapterInit, type HttpResponse } from './types.js';

/** Multiplies the timeout of a filtered feed, which sends nothing while no document matches. */
export const FILTERED_FEED_TIMEOUT_FACTOR = 15;

/** The grace period of a request that has timed out, as a multiple of the idle timeout. */
const ABORT_GRACE_FACTOR = 8;

/** How long the final checkpoint may take after the client is closed. Allows a few round trips. */
const FINAL_CHECKPOINT_TIMEOUT_MS = 5_000;

export interface HttpClientOptions {
  databaseUrl: string;
  transport: Transport;
  stats: StatsCollector;
  stallTimeoutMs: number;
  /** Is called for each 2xx response. */
  onSuccess: (url: string, response: HttpResponse) => void;
}

export class HttpClient {
  readonly stallTimeoutMs: number;
  readonly outages: OutageDetector;
  readonly #firstContact: FirstContact;
  readonly #databaseUrl: string;
  readonly #transport: Transport;
  readonly #stats: StatsCollector;
  readonly #onSuccess: (url: string, response: HttpResponse) => void;
  readonly #lockoutGuard: LockoutGuard;
  readonly #appQueue: AppQueue;
  readonly #primedResponses = new Map<string, Promise<HttpResponse>>();
  /** Aborts all requests except those for checkpoints. */
  #requestController = createAbortController();
  /** Aborts later than `#requestController`, so that the final checkpoint can be written. */
  #checkpointController = createAbortController();
  /** The network has changed, and no request has been sent since. */
  #needsProbe = false;

  constructor({ databaseUrl, transport, stats, stallTimeoutMs, onSuccess }: HttpClientOptions) {
    this.stallTimeoutMs = stallTimeoutMs;
    this.#databaseUrl = databaseUrl;
    this.#transport = transport;
    this.#stats = stats;
    this.#onSuccess = onSuccess;
    this.#lockoutGuard = new LockoutGuard(stallTimeoutMs);
    this.#appQueue = new AppQueue(this.abortGraceMs);
    this.outages = new OutageDetector(databaseUrl, stallTimeoutMs);
    this.#firstContact = new FirstContact(databaseUrl, stallTimeoutMs, this.outages);
  }

  /** Aborts when the client is closed or its connections are reset. */
  get signal(): AbortSignal {
    return this.#requestController.signal;
  }

  /**
   * How long a request that has timed out may still deliver its response. The app's `fetch` may
   * ignore the abort, and a retry would then compete with the original request for bandwidth.
   */
  get abortGraceMs(): number {
    return this.#transport.usesAppFetch ? this.stallTimeoutMs * ABORT_GRACE_FACTOR : 0;
  }

  get hasSentPassword(): boolean {
    return this.#lockoutGuard.hasSentPassword;
  }

  /** Lets the adapter's next GET of `url` use a response that was already requested. */
  primeResponse(url: string, response: Promise<HttpResponse>): void {
    this.#primedResponses.set(url, awaitLater(response));
  }

  /**
   * Sends a request. A caller that passes a signal gets the response as soon as its headers arrive,
   * and is responsible for the timeout. Other callers get a buffered response.
   */
  async fetch(url: string, init: AdapterInit): Promise<HttpResponse> {
    const isGet = (init.method ?? 'GET') === 'GET';
    const primedResponse = isGet ? this.#primedResponses.get(url) : undefined;
    if (primedResponse) {
      this.#primedResponses.delete(url);
      return primedResponse;
    }
    if (!init.signal) return this.fetchBuffered(url, init);
    return this.#sendWhenStarted(url, init, init.signal);
  }

  /**
   * Sends a request, and reads the whole response under an idle timeout.
   *
   * @throws {FastSyncError} if there is no response. An error status does not throw.
   */
  async fetchBuffered(url: string, init: AdapterInit): Promise<HttpResponse> {
    const { settings = {} } = init;
    const controller = new AbortController();
    const parent = isLocalDocUrl(url) ? this.#checkpointController : this.#requestController;
    const unlink = onAbort(parent.signal, () => controller.abort());
    const timeoutFactor = /[?&]filter=/.test(url) ? FILTERED_FEED_TIMEOUT_FACTOR : 1;
    const timeoutOptions = {
      context: contextOf(url, init),
      timeoutMs: settings.timeoutMs ?? this.stallTimeoutMs * timeoutFactor,
      controller,
      // Only transfers of documents, which set their own timeout, are worth waiting for.
      graceMs: settings.timeoutMs ? this.abortGraceMs : 0,
    };
    try {
      return await withIdleTimeout(timeoutOptions, async (idleTimer) => {
        const timedInit = { ...init, settings: { ...settings, idleTimer } };
        const response = await this.#sendWhenStarted(url, timedInit, controller.signal);
        const { earlyResults } = settings;
        const onProgress = () => {
          idleTimer.reset();
          if (response.ok) this.outages.recordData();
        };
        if (!earlyResults || !response.ok) return bufferResponse(response, onProgress);
        return new BufferedResponse(response, await streamText(response, onProgress, earlyResults));
      });
    } catch (error) {
      if (error instanceof CutoffError) controller.abort();
      throw error;
    } finally {
      unlink();
    }
  }

  /** Aborts all requests after a network change, because their connections are probably dead. */
  resetConnections(): void {
    if (this.signal.aborted) return;
    this.#requestController.abort();
    this.#checkpointController.abort();
    this.#primedResponses.clear();
    this.#lockoutGuard.requireLogin();
    this.#needsProbe = this.#transport.usesGlobalFetch;
    this.#requestController = createAbortController();
    this.#checkpointController = createAbortController();
  }

  /** Aborts all requests. Those for checkpoints get a few more seconds. */
  close(): void {
    if (this.signal.aborted) return;
    this.#requestController.abort();
    unrefTimer(startTimeout(() => this.#checkpointController.abort(), FINAL_CHECKPOINT_TIMEOUT_MS));
  }

  #sendWhenStarted(url: string, init: AdapterInit, signal: AbortSignal): Promise<HttpResponse> {
    return this.#firstContact.send(url, init, signal, (...args) =>
      this.#sendWithReauth(url, ...args),
    );
  }

  /**
   * The app's `fetch` may renew its token when it sees a 401. PouchDB's later requests would use
   * the new token, but ours were sent in parallel with the old one, so each read gets a second try.
   */
  async #sendWithReauth(
    url: string,
    init: AdapterInit,
    signal: AbortSignal,
  ): Promise<HttpResponse> {
    if (!this.#transport.usesAppFetch || isWrite(url, init)) {
      return this.#sendGuarded(url, init, signal);
    }
    // The app's `fetch` may append to the headers, so the first try gets a copy.
    const headers = createHeadersLike(init.headers, Array.from(init.headers));
    const response = await this.#sendGuarded(url, { ...init, headers }, signal);
    if (response.status !== 401 || this.hasSentPassword) return response;
    return this.#sendGuarded(url, init, signal);
  }

  async #sendGuarded(url: string, init: AdapterInit, signal: AbortSignal): Promise<HttpResponse> {
    const { idleTimer, isOptional, isCountedByCaller } = init.settings ?? {};
    // Time in the queue must not count as a stall.
    idleTimer?.pause();
    if (this.#needsProbe) {
      this.#needsProbe = false;
      if (!canBeProbe(url, init.method)) await this.#sendProbe(init);
    }
    const slot = await this.#acquireSlot(url, init, signal);
    try {
      // Nothing may be awaited between this check and sending. Another request could start a probe
      // in the meantime, and this one would then be sent over a connection that may be dead.
      while (runningProbe(url)) await runningProbe(url);
      this.#lockoutGuard.assertNotRejected();
      idleTimer?.reset();
      const response = await this.#send(url, init, signal).catch((error: unknown) => {
        if (!isOptional) this.#recordMissingResponse(signal);
        throw error;
      });
      idleTimer?.reset();
      // The app's `fetch` may have added a password asynchronously.
      this.#lockoutGuard.recordHeaders(init.headers);
      // A gateway may serve the root to everyone, or to no one.
      const isFromDatabase = url.startsWith(this.#databaseUrl);
      if (isFromDatabase) this.#lockoutGuard.recordStatus(response.status);
      if (!isOptional || response.status < 500) this.outages.recordResponse(response);
      if (response.ok) this.#onSuccess(url, response);
      if (!isCountedByCaller) this.#recordBytes(url, init, response);
      if (response.status !== 401) return response;
      slot?.hold();
      const rejection = await bufferResponse(response);
      const error = responseError(rejection, await readText(rejection), contextOf(url, init));
      if (isWrongPassword(error)) this.#lockoutGuard.recordWrongPassword(error, isFromDatabase);
      return rejection;
    } finally {
      slot?.release();
    }
  }

  #recordMissingResponse(signal: AbortSignal): void {
    if (signal.aborted) {
      this.outages.recordInterruption();
    } else {
      this.outages.recordFailure();
      this.#lockoutGuard.requireLogin();
    }
  }

  /** Sends a GET with the same credentials, which closes dead connections. Never rejects. */
  #sendProbe({ headers, credentials }: AdapterInit): Promise<void> {
    const init = { headers: createHeadersLike(headers, Array.from(headers)), credentials };
    return whenSettled(this.fetchBuffered(this.#databaseUrl, init));
  }

  /** Returns `undefined` if the request does not need a slot. */
  async #acquireSlot(
    url: string,
    init: AdapterInit,
    signal: AbortSignal,
  ): Promise<Slot | undefined> {
    // Like PouchDB, request single documents and attachments without a limit. Below the database,
    // the paths of all other endpoints have a segment that starts with an underscore.
    const isEndpoint = url.replace(this.#databaseUrl, '/').includes('/_');
    if (this.#lockoutGuard.isAccepted && !isEndpoint) return undefined;
    try {
      return await this.#lockoutGuard.acquire(signal);
    } catch (error) {
      throw signal.aborted ? abortedError(contextOf(url, init)) : error;
    }
  }

  async #send(url: string, init: AdapterInit, signal: AbortSignal): Promise<HttpResponse> {
    if (signal.aborted) throw abortedError(contextOf(url, init));
    const { settings = {}, ...fetchInit } = init;
    for (const [name, value] of Object.entries(settings.headers ?? {})) {
      fetchInit.headers.set(name, value);
    }
    if (!this.#transport.usesAppFetch) {
      // The request may have been aborted because its connection is dead. Others may be dead too.
      signal.addEventListener('abort', () => closeIdleConnections(url), { once: true });
    }
    const details = { ...settings, context: contextOf(url, init) };
    const request = this.#transport.send(url, { ...fetchInit, signal }, details);
    this.#lockoutGuard.recordHeaders(fetchInit.headers);
    const { idleTimer } = settings;
    trackRequestOrder({ origin: originOf(url), response: request, idleTimer, signal });
    if (this.#transport.usesAppFetch) void this.#appQueue.track(request, settings, signal);
    return request;
  }

  #recordBytes(url: string, { body }: AdapterInit, response: HttpResponse): void {
    this.#stats.recordBytesReceived(Number(getHeader(response, 'content-length')) || 0);
    if (isBulkDocsUrl(url) && typeof body === 'string') this.#stats.recordBytesSent(body.length);
  }
}

function contextOf(url: string, { settings }: AdapterInit): RequestContext {
  return {
    operation: settings?.operation ?? 'Sending a request',
    url: settings?.reportedUrl ?? url,
  };
}

function isBulkDocsUrl(url: string): boolean {
  return url.endsWith('/_bulk_docs');
}

function isWrite(url: string, { method }: AdapterInit): boolean {
  return method === 'PUT' || isBulkDocsUrl(url);
}
