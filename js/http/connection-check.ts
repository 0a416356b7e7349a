// Closes a browser's dead connections, after a timeout or a network change. It keeps up to six for
// an origin, and each would make a request wait for its full timeout.
//
// A page cannot close them itself, but browsers close one when its request is aborted. So probes with
// short timeouts go first, and all requests to that origin wait for them. They have the credentials
// of the replication, because anonymous requests use other connections, and count as failed logins.
import type { Liveness } from './liveness.ts';
import type { LockoutGuard } from './lockout-guard.ts';

/** The timeouts of a check's probes, one for each HTTP/1.1 connection that a browser keeps. */
const CHECK_TIMEOUTS_MS = [500, 1_000, 2_000, 500, 500, 500];

/**
 * Every probe may reach a slow server. Together with the next request there are four, which is fewer
 * than the five failed logins after which CouchDB 3.5 locks an account.
 */
const MAX_CHECKED_LOGINS = 3;

/** Sends one probe after the other, until one ends in time. Never rejects. */
export async function closeDeadConnections(liveness: Liveness, guard: LockoutGuard): Promise<void> {
  for (const [index, timeoutMs] of CHECK_TIMEOUTS_MS.entries()) {
    if (guard.hasSentPassword && index >= MAX_CHECKED_LOGINS) return;
    if ((await liveness.probeConnection(timeoutMs)) === 'ended') return;
  }
}
