// A proxy's rate limit, the app's `fetch` or the browser's connection pool may queue requests, also
// those of other databases. A request is not stalled while that queue moves. So a response restarts
// the timeouts of the requests that were sent after it. That is bounded, because a request only has
// so many earlier ones.
import { originOf } from '../util/url.js';
import type { IdleTimer } from './idle-timeout.js';

interface PendingRequest {
  idleTimer: IdleTimer | undefined;
}

/** For each origin, the requests that have no response yet, in the order in which they were sent. */
const pendingByOrigin = new Map<string, PendingRequest[]>();

/**
 * Call this for every request, at the moment that it is sent.
 *
 * @param response - Resolves when the headers have arrived.
 */
export function trackRequestOrder(
  url: string,
  response: Promise<unknown>,
  idleTimer: IdleTimer | undefined,
): void {
  const origin = originOf(url);
  const pending = pendingByOrigin.get(origin) ?? [];
  const request = { idleTimer };
  pending.push(request);
  pendingByOrigin.set(origin, pending);

  const remove = () => {
    pending.splice(pending.indexOf(request), 1);
    if (pending.length === 0) pendingByOrigin.delete(origin);
  };
  const onResponse = () => {
    const laterRequests = pending.slice(pending.indexOf(request) + 1);
    for (const later of laterRequests) later.idleTimer?.extend();
    remove();
  };
  response.then(onResponse, remove);
}
