// The one backoff of a replication: the delay before it tries again what keeps failing.
import type { Log } from '../core/log.ts';

/** Returns the next delay in milliseconds, given the previous one, or 0 after a success. */
export type Backoff = (previousDelayMs: number) => number;

/** The average first delay, as in PouchDB. */
const FIRST_DELAY_MS = 1_000;

/** A shorter delay only grows by a step, so work resumes this soon after a brief outage. */
const MAX_STEPPED_DELAY_MS = 5_000;

/** The average step. The delays up to {@link MAX_STEPPED_DELAY_MS} cover half a minute. */
const STEP_MS = 500;

/** Spares the link some of PouchDB's tries, and still resumes within five seconds. */
export const MIN_WORK_DELAY_MS = 3_000;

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
    return Math.ceil(defaultBackoff(previousDelayMs));
  };
}

/** After the steps, this is PouchDB's `defaultBackOff`: one to two times the previous delay. */
function defaultBackoff(previousMs: number): number {
  if (previousMs === 0) return FIRST_DELAY_MS * (0.5 + Math.random());
  if (previousMs < MAX_STEPPED_DELAY_MS) return previousMs + STEP_MS * (0.9 + Math.random() / 5);
  return Math.min(previousMs, MAX_DELAY_MS / 2) * (1 + Math.random());
}
