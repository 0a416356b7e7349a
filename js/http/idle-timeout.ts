// Aborts a request if no data arrives for too long.
import { abortedError, requestError, type RequestContext } from '../errors.js';
import { unrefTimer } from '../platform/environment.js';
import { startTimeout, type Timer } from '../platform/timers.js';
import { markConnectionsStale } from './stale-connections.js';

/** `setTimeout` fires at once for a longer delay, so such a timeout never expires. */
const MAX_TIMER_MS = 2 ** 31 - 1;

export interface IdleTimer {
  /** Restarts the timeout. Call this whenever data arrives. */
  reset(): void;
  /** Restarts the timeout, unless it is paused or has expired. */
  extend(): void;
  /** Stops the timeout until the next `reset()`, for example while the request is queued. */
  pause(): void;
  /** Calls `handler` at a timeout. If it returns true, the timer is paused instead of failing. */
  interceptTimeout?(handler: () => boolean): void;
}

export interface IdleTimeoutOptions {
  context: RequestContext;
  timeoutMs: number;
  /** Is aborted after a timeout. If the caller aborts it, the result rejects at once. */
  controller?: AbortController;
  /** How long a request that ignores the abort after a timeout may still succeed. */
  graceMs?: number;
}

/**
 * Runs `request` with an idle timeout. After a timeout, other idle connections to the same server
 * are treated as stale too.
 *
 * @throws {FastSyncError} with the code `fast_sync_stalled` after a timeout, or with
 *   `fast_sync_network` if the controller aborts. Errors of `request` are passed on.
 */
export function withIdleTimeout<T>(
  { context, timeoutMs, controller, graceMs }: IdleTimeoutOptions,
  request: (timer: IdleTimer) => Promise<T>,
): Promise<T> {
  return new Promise((resolve, reject) => {
    let timer: Timer | undefined;
    let isRunning = false;
    let isSettled = false;
    let timeoutError: Error | undefined;
    let interceptor: (() => boolean) | undefined;

    function cleanUp() {
      isSettled = true;
      clearTimeout(timer);
      controller?.signal.removeEventListener('abort', onAbort);
    }

    function fail(error: unknown) {
      cleanUp();
      reject(timeoutError ?? error);
    }

    // The app's `fetch` may ignore the signal, so do not wait for the request to reject.
    function onAbort() {
      fail(abortedError(context));
    }

    function onTimeout() {
      isRunning = false;
      if (interceptor?.()) return;
      const reason = `no response for ${timeoutMs / 1000} s`;
      timeoutError = requestError(context, reason, { code: 'fast_sync_stalled' });
      if (graceMs) {
        controller?.signal.removeEventListener('abort', onAbort);
        timer = startTimeout(() => fail(timeoutError), graceMs);
        unrefTimer(timer);
      } else {
        fail(timeoutError);
      }
      controller?.abort();
      markConnectionsStale(context.url);
    }

    const idleTimer: IdleTimer = {
      reset() {
        clearTimeout(timer);
        isRunning = !isSettled && timeoutMs <= MAX_TIMER_MS;
        if (isRunning) timer = startTimeout(onTimeout, timeoutMs);
      },
      extend() {
        if (isRunning) idleTimer.reset();
      },
      pause() {
        isRunning = false;
        clearTimeout(timer);
      },
      interceptTimeout(handler) {
        interceptor = handler;
      },
    };

    controller?.signal.addEventListener('abort', onAbort);
    idleTimer.reset();
    request(idleTimer).then(resolve).then(cleanUp, fail);
  });
}
