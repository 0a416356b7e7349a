// How long a replication rests after a failure.

/** As PouchDB: up to two seconds first. */
const FIRST_MS = 2_000;
const LONGEST_MS = 600_000;

/**
 * PouchDB's rule: between one and two times the last rest, ten minutes at most.
 * @param {number} last ms; 0 for none
 */
export function backOff(last) {
  const most = last ? last * 2 : FIRST_MS;
  const [from, to] = most > LONGEST_MS ? [LONGEST_MS / 2, LONGEST_MS] : [last, most];
  return Math.floor(from + Math.random() * (to - from));
}
