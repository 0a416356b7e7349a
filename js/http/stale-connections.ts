// Handles keep-alive connections that have died without being closed, for example after a network
// change. If one connection to a server is dead, the others probably are too, and each would make
// a request wait for its full timeout.
//
// In Node, the idle connections are simply closed. A page cannot close connections, but browsers
// close one when its request is aborted. So the next GET checks the connections with short
// timeouts, and other requests to that origin wait for it.
import { isNodeBuild } from '../platform/environment.js';
import { startTimeout } from '../platform/timers.js';
import { createChildController, whenSettled } from '../util/async.js';
import { originOf } from '../util/url.js';
import { usesBasicAuth } from './lockout-guard.js';
import { closeIdleConnections } from './node-agent.js';
import type { FetchInit, Send } from './types.js';

/** The number of HTTP/1.1 connections that browsers keep for each origin and credentials mode. */
const BROWSER_POOL_SIZE = 6;

/** The timeouts of a check's tries, one for each connection of the pool. */
const CHECK_TIMEOUTS_MS = [500, 1_000, 2_000, 500, 500, 500];

/**
 * Every try may reach a slow server. Together with the final request there are four, which is fewer
 * than the five failed logins after which CouchDB 3.5 locks an account.
 */
const MAX_TRIES_WITH_PASSWORD = 3;

type OriginState = { type: 'stale' } | { type: 'checking'; done: Promise<unknown> };

/** Origins whose connections are believed to work have no entry. */
const stateByOrigin = new Map<string, OriginState>();

/** Reports that the idle connections to the server of `url` may be dead. */
export function markConnectionsStale(url: string): void {
  if (isNodeBuild()) {
    closeIdleConnections(url);
    return;
  }
  const origin = originOf(url);
  if (stateByOrigin.has(origin)) return;
  stateByOrigin.set(origin, { type: 'stale' });
}

/** Returns a promise if a check of the server is running. It resolves when the check has ended. */
export function runningConnectionCheck(url: string): Promise<unknown> | undefined {
  const state = stateByOrigin.get(originOf(url));
  return state?.type === 'checking' ? state.done : undefined;
}

/** Whether the request is safe to repeat, and should return quickly. */
export function canCheckConnections(url: string, { method = 'GET' }: FetchInit): boolean {
  return method === 'GET' && !url.includes('feed=');
}

/**
 * Uses a request to check the server's connections if they are stale. Other requests only wait for
 * the short tries, so that a slow database cannot delay other databases on the same server.
 */
export function withConnectionCheck(send: Send): Send {
  return async (url, init) => {
    const origin = originOf(url);
    const isStale = stateByOrigin.get(origin)?.type === 'stale';
    if (!isStale || !canCheckConnections(url, init)) return send(url, init);
    const maxTries = usesBasicAuth(init.headers) ? MAX_TRIES_WITH_PASSWORD : BROWSER_POOL_SIZE;
    const sendTry = (signal: AbortSignal) => send(url, { ...init, signal });
    const check = tryWithShortTimeouts(maxTries, init.signal, sendTry);
    const done = whenSettled(check).then(() => {
      if (init.signal.aborted) stateByOrigin.set(origin, { type: 'stale' });
      else stateByOrigin.delete(origin);
    });
    stateByOrigin.set(origin, { type: 'checking', done });
    return (await init.deadline.suspendDuring(check)) ?? send(url, init);
  };
}

/** Returns `undefined` if every try timed out. */
async function tryWithShortTimeouts<T>(
  maxTries: number,
  signal: AbortSignal,
  send: (signal: AbortSignal) => Promise<T>,
): Promise<T | undefined> {
  for (const timeoutMs of CHECK_TIMEOUTS_MS.slice(0, maxTries)) {
    const controller = createChildController(signal);
    const timer = startTimeout(() => controller.abort(), timeoutMs);
    try {
      return await send(controller.signal);
    } catch (error) {
      const hasTimedOut = controller.signal.aborted && !signal.aborted;
      if (!hasTimedOut) throw error;
    } finally {
      clearTimeout(timer);
    }
  }
  return undefined;
}
