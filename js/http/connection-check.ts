// Closes a browser's dead connections, after a timeout or a network change. It keeps up to six for
// an origin, and each would make a request wait for its full timeout.
//
// A page cannot close them itself, but browsers close one when its request is aborted. So the next
// GET checks them with short timeouts, and other requests to that origin wait for it.
import { startTimeout } from '../platform/timers.js';
import { createChildController } from '../util/async.js';
import type { Liveness } from './liveness.js';
import { usesBasicAuth } from './lockout-guard.js';
import type { ClientInit, FetchInit, HttpResponse, Send } from './types.js';

/** The timeouts of a check's tries, one for each HTTP/1.1 connection that a browser keeps. */
const CHECK_TIMEOUTS_MS = [500, 1_000, 2_000, 500, 500, 500];

/**
 * Every try may reach a slow server. Together with the final request there are four, which is fewer
 * than the five failed logins after which CouchDB 3.5 locks an account.
 */
const MAX_CHECKED_LOGINS = 3;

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
