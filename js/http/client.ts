// The HTTP client of one remote database. It is installed as the `fetch` of a PouchDB adapter.
import { abortedError, type RequestContext } from '../core/errors.ts';
import type { StatsCollector } from '../core/stats.ts';
import { unrefTimer } from '../platform/environment.ts';
import { startTimeout } from '../platform/timers.ts';
import { createAbortController, onAbort, whenSettled } from '../util/async.ts';
import { CutoffError, streamText } from './body.ts';
import { BufferedResponse } from './buffered-response.ts';
import { closeDeadConnections } from './connection-check.ts';
import { Deadline } from './deadline.ts';
import type { Liveness } from './liveness.ts';
import { LockoutGuard } from './lockout-guard.ts';
import { withSlotRevocation } from './longpoll-slots.ts';
import { withLiveness, withLockoutGuard } from './middleware.ts';
import { withWaitForStart } from './server-start.ts';
import { isLocalDocUrl, type Transport } from './transport.ts';
import type { AdapterInit, ClientInit, HttpResponse, Send } from './types.ts';

/** The grace period of a request that has timed out, as a multiple of the idle timeout. */
const ABORT_GRACE_FACTOR = 8;

/** How long the final checkpoint may take after the client is closed. Allows a few round trips. */
const FINAL_CHECKPOINT_TIMEOUT_MS = 5_000;

export interface HttpClientOptions {
  transport: Transport;
  stats: StatsCollector;
  /** Its probes pass through this client. */
  liveness: Liveness;
  /** Is called for each 2xx response. */
  onSuccess: (url: string, response: HttpResponse) => void;
}

export class HttpClient {
  readonly liveness: Liveness;
  readonly login: Pick<LockoutGuard, 'isAccepted' | 'hasSentPassword'>;
  readonly #options: HttpClientOptions;
  readonly #lockoutGuard: LockoutGuard;
  readonly #sendThroughSteps: Send;
  /** Aborts all requests except those for checkpoints. */
  #requestController = createAbortController();
  /** Aborts later than `#requestController`, so that the final checkpoint can be written. */
  #checkpointController = createAbortController();
  /** Resolves when the latest upload has ended. */
  #latestUpload = Promise.resolve();

  constructor(options: HttpClientOptions) {
    const { liveness } = options;
    const { stallTimeoutMs } = liveness;
    this.liveness = liveness;
    this.#options = options;
    this.#lockoutGuard = new LockoutGuard(stallTimeoutMs);
    this.login = this.#lockoutGuard;

    // A request passes these steps from the last to the first.
    let send: Send = (url, init) => this.#transmit(url, init);
    send = withSlotRevocation(send, stallTimeoutMs);
    send = withLiveness(send, liveness);
    send = withLockoutGuard(send, this.#lockoutGuard, liveness, () => this.#checkConnections());
    this.#sendThroughSteps = withWaitForStart(send, liveness, this.#lockoutGuard);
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
    return this.#options.transport.usesAppFetch
      ? this.liveness.stallTimeoutMs * ABORT_GRACE_FACTOR
      : 0;
  }

  /**
   * Sends a request. A caller that passes a deadline gets the response as soon as its headers
   * arrive. For other callers, the whole body is read as text.
   *
   * @throws {FastSyncError} if there is no response. An error status does not throw.
   */
  async fetch(url: string, init: AdapterInit): Promise<HttpResponse> {
    const { settings = {} } = init;
    if (settings.deadline) return this.#send(url, init, settings.deadline);
    const response = this.#sendAndRead(url, init);
    if (settings.isUpload) this.#latestUpload = whenSettled(response);
    return response;
  }

  async #sendAndRead(url: string, init: AdapterInit): Promise<HttpResponse> {
    const { settings = {} } = init;
    const isCheckpoint = isLocalDocUrl(url);
    const parent = isCheckpoint ? this.#checkpointController : this.#requestController;
    const deadline = new Deadline({
      context: contextOf(url, init),
      timeoutMs: settings.timeoutMs ?? this.liveness.stallTimeoutMs,
      signal: parent.signal,
      // Only transfers of documents, which set their own timeout, are worth waiting for.
      graceMs: settings.timeoutMs ? this.abortGraceMs : 0,
    });
    // Unlike PouchDB's, a checkpoint may be queued behind an upload, which has a timeout of its own.
    if (isCheckpoint) void deadline.suspendDuring(this.#latestUpload);
    try {
      return await deadline.run(async () => {
        const response = await this.#send(url, init, deadline);
        const earlyResults = response.ok ? settings.earlyResults : undefined;
        const onProgress = (byteCount: number) => {
          this.#options.stats.recordBytesReceived(byteCount);
          deadline.recordData();
          if (response.ok) this.liveness.recordResponse(response.status, url);
        };
        return new BufferedResponse(response, await streamText(response, onProgress, earlyResults));
      });
    } catch (error) {
      if (error instanceof CutoffError) deadline.abort();
      throw error;
    } finally {
      deadline.end();
    }
  }

  /** Aborts all requests after a network change, because their connections are probably dead. */
  resetConnections(): void {
    this.liveness.markConnectionsStale();
    if (this.signal.aborted) return;
    this.#requestController.abort();
    this.#checkpointController.abort();
    this.#lockoutGuard.requireLogin();
    this.#requestController = createAbortController();
    this.#checkpointController = createAbortController();
  }

  /** Aborts all requests. Those for checkpoints get a few more seconds. */
  close(): void {
    if (this.signal.aborted) return;
    this.#requestController.abort();
    unrefTimer(startTimeout(() => this.#checkpointController.abort(), FINAL_CHECKPOINT_TIMEOUT_MS));
  }

  async #send(url: string, init: AdapterInit, deadline: Deadline): Promise<HttpResponse> {
    const { settings = {} } = init;
    for (const [name, value] of Object.entries(settings.headers ?? {})) {
      init.headers.set(name, value);
    }
    const { signal } = deadline;
    onAbort(signal, () => {
      if (deadline.hasTimedOut) this.liveness.markConnectionsStale();
    });
    const context = contextOf(url, init);
    return this.#sendThroughSteps(url, { ...init, settings, signal, deadline, context });
  }

  #checkConnections(): Promise<void> | undefined {
    const { liveness, signal } = this;
    if (liveness.hasStaleConnections && this.#options.transport.usesGlobalFetch && !signal.aborted)
      liveness.recordConnectionCheck(closeDeadConnections(liveness, this.#lockoutGuard), signal);
    return liveness.connectionCheck;
  }

  async #transmit(
    url: string,
    { settings, deadline, context, ...init }: ClientInit,
  ): Promise<HttpResponse> {
    const { transport, onSuccess } = this.#options;
    if (init.signal.aborted) throw abortedError(context);
    const request = transport.send(url, init, { ...settings, context });
    const isAttachment = Boolean(settings.isAttachment);
    const response = await deadline.track(request, isAttachment, this.abortGraceMs);
    if (response.ok) onSuccess(url, response);
    return response;
  }
}

function contextOf(url: string, { settings }: AdapterInit): RequestContext {
  return {
    operation: settings?.operation ?? 'Sending a request',
    url: settings?.reportedUrl ?? url,
  };
}
