// Waits for a server that may be starting. Some hosts shut an idle server down, and hold requests
// while they start it again, which can take minutes.
//
// PouchDB has no timeout, and never aborts a request. A host may rely on that, so requests stay open
// here too. PouchDB also sends only one until the server responds, and a host may reject further
// ones. So once a request has failed, later ones wait for those that are still open.
//
// A dead connection looks the same. So a probe asks over another one before a request would time out.
// If the server responds to that, timeouts apply again, and the planner repeats the request.
import { MAX_TIMER_MS } from '../core/options.ts';
import { startInterval, type Timer } from '../platform/timers.ts';
import { Notifier } from '../util/async.ts';
import { markAsNetworkError } from './error-classes.ts';
import { type Liveness, PROBE_SHARE, SILENCE_SHARE } from './liveness.ts';
import type { LockoutGuard } from './lockout-guard.ts';
import type { Send } from './types.ts';

/** A host may pass on every probe once it has started. With the first requests, four may fail to log in. */
const MAX_PROBES_WITH_PASSWORD = 2;

/** While the server may be starting, a timeout only tells the app of the silence. */
export function withWaitForStart(send: Send, liveness: Liveness, guard: LockoutGuard): Send {
  const probeIntervalMs = Math.min(liveness.stallTimeoutMs * SILENCE_SHARE, MAX_TIMER_MS);
  let probeTimer: Timer | undefined;
  let probeCount = 0;
  let openCount = 0;
  let hasFailed = false;
  const requestEnded = new Notifier();
  const mustWait = () => hasFailed && openCount > 0 && liveness.mayBeStarting;
  const toleratesTimeout = () => {
    if (!liveness.mayBeStarting) return false;
    liveness.reportSilence();
    return true;
  };
  const probe = () => {
    const isAtLimit = guard.hasSentPassword && probeCount >= MAX_PROBES_WITH_PASSWORD;
    if (!liveness.mayBeStarting || isAtLimit) return;
    probeCount += 1;
    liveness.markConnectionsStale();
    void liveness.probeConnection(liveness.stallTimeoutMs * PROBE_SHARE);
  };

  return async (url, init) => {
    const { deadline, signal } = init;
    liveness.recordRequest();
    if (!liveness.mayBeStarting) return send(url, init);
    // Chromium's cache would make the probe wait for an open request with the same URL.
    if (init.settings.isConnectionProbe) return send(url, { ...init, cache: 'no-store' });
    while (mustWait() && !signal.aborted) await deadline.suspendDuring(requestEnded.wait(signal));
    if (openCount === 0) probeTimer = startInterval(probe, probeIntervalMs);
    openCount += 1;
    try {
      const response = await deadline.tolerateTimeouts(send(url, init), toleratesTimeout);
      // A 5xx status may come from a proxy that cannot reach the server yet.
      hasFailed ||= response.status >= 500;
      return response;
    } catch (error) {
      hasFailed ||= !signal.aborted;
      // Even an error of the app's `fetch` may then only mean that the host holds another request.
      if (openCount > 1 && liveness.mayBeStarting) markAsNetworkError(error);
      throw error;
    } finally {
      openCount -= 1;
      if (openCount === 0) clearInterval(probeTimer);
      requestEnded.notifyAll();
    }
  };
}
