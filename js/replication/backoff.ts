// The delay before a replication with `retry` starts its next attempt. It follows the rule of
// PouchDB's `defaultBackOff` (pouchdb-utils), because `back_off_function` shares its signature.

/** The upper bound of the first delay, as in PouchDB. */
const MAX_FIRST_DELAY_MS = 2_000;

/** Ten minutes, as in PouchDB. */
const MAX_DELAY_MS = 600_000;

/**
 * Returns a random delay of one to two times the previous one, in milliseconds. The first delay is
 * at most 2 seconds. At the maximum, delays are between 5 and 10 minutes.
 *
 * @param previousDelayMs - The previous delay, or 0 for the first retry after a success.
 */
export function nextAttemptDelay(previousDelayMs: number): number {
  const doubledMs = previousDelayMs ? previousDelayMs * 2 : MAX_FIRST_DELAY_MS;
  const maxMs = Math.min(doubledMs, MAX_DELAY_MS);
  const minMs = doubledMs > MAX_DELAY_MS ? MAX_DELAY_MS / 2 : previousDelayMs;
  // PouchDB rounds down, so its delay of 1 ms never grows.
  return Math.ceil(minMs + Math.random() * (maxMs - minMs));
}
