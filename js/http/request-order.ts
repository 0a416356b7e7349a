// A proxy's rate limit, the app's `fetch` or the browser's connection pool may queue requests, also
// those of other databases. A request is not stalled while that queue moves. So a response restarts
// the timeouts of the requests that were sent after it. That is bounded, because a request only has
// so many earlier ones.
import { onAbort } from '../util/async.js';
import type { IdleTimer } from './idle-timeout.js';

export interface SentRequest {
  origin: string;
  /** Resolves when the headers have arrived. */
  response: Promise<unknown>;
  idleTimer: IdleTimer | undefined;
  signal: AbortSignal;
}

/** The requests that are waiting for a response, in the order in which they were sent. */
const pendingRequests = new Set<SentRequest>();

/** Call this for every request, at the moment that it is sent. */
export function trackRequestOrder(request: SentRequest): void {
  pendingRequests.add(request);
  // The app's `fetch` may ignore an abort, and never settle.
  const unlink = onAbort(request.signal, () => pendingRequests.delete(request));
  const remove = () => {
    unlink();
    pendingRequests.delete(request);
  };
  const onResponse = () => {
    for (const later of findLaterRequests(request)) later.idleTimer?.extend();
    remove();
  };
  request.response.then(onResponse, remove);
}

function findLaterRequests(request: SentRequest): SentRequest[] {
  if (!pendingRequests.has(request)) return [];
  const requests = Array.from(pendingRequests);
  const laterRequests = requests.slice(requests.indexOf(request) + 1);
  return laterRequests.filter(({ origin }) => origin === request.origin);
}
