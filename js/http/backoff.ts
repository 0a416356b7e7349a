// The one backoff of a replication: the delay before it tries again what keeps failing.
import type { Log } from '../core/log.js';

/** Returns the next delay in milliseconds, given the previous one, or 0 after a success. */
export type Backoff = (previousDelayMs: number) => number;

/** The upper bound of the first delay, as in PouchDB. */
const MAX_FIRST_DELAY_MS = 2_000;

/** Ten minutes, as in PouchDB. */
const MAX_DELAY_MS = 600_000;

/** Returns the app's `back_off_function`, or else the default. The result never throws. */
export function backoffOf(options: { back_off_function?: Backoff }, log: Log): Backoff {
  return (previousDelayMs) => {
    const { back_off_function: appBackoff } = options;
    try {
      // As with `setTimeout`, a result that is not a number means no delay.
      if (typeof appBackoff === 'function') return appBackoff(previousDelayMs) || 0;
    } catch (error) {
      log.warn('back_off_function threw; using the default backoff', error);
    }
    return defaultBackoff(previousDelayMs);
  };
}

/** Follows PouchDB's `defaultBackOff` (pouchdb-utils): one to two times the previous delay. */
function defaultBackoff(previousDelayMs: number): number {
  const doubledMs = previousDelayMs ? previousDelayMs * 2 : MAX_FIRST_DELAY_MS;
  const maxMs = Math.min(doubledMs, MAX_DELAY_MS);
  const minMs = doubledMs > MAX_DELAY_MS ? MAX_DELAY_MS / 2 : previousDelayMs;
  // PouchDB rounds down, so its delay of 1 ms never grows.
  return Math.ceil(minMs + Math.random() * (maxMs - minMs));
}
