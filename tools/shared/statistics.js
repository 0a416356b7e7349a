// Summary statistics for small sets of timings.

/** @typedef {{ median: number, min: number, max: number }} Timing In milliseconds. */

/**
 * @param {number[]} durationsMs - At least one value.
 * @returns {Timing}
 */
export function summarize(durationsMs) {
  return {
    median: median(durationsMs),
    min: Math.min(...durationsMs),
    max: Math.max(...durationsMs),
  };
}

/**
 * Returns the median, or `undefined` for an empty array.
 *
 * @param {number[]} values
 */
export function median(values) {
  if (values.length === 0) return undefined;
  const sorted = [...values].sort((a, b) => a - b);
  const middle = Math.floor(sorted.length / 2);
  return sorted.length % 2 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2;
}

/** @param {number[]} values */
export function sum(values) {
  return values.reduce((total, value) => total + value, 0);
}

/**
 * Returns the arithmetic mean, or 0 for an empty array.
 *
 * @param {number[]} values
 */
export function mean(values) {
  return sum(values) / Math.max(1, values.length);
}

/**
 * Returns how many ms longer `timing` takes than `baseline`, or 0 if either is missing.
 *
 * Compares both the medians and the minimums and takes the smaller difference, because a busy
 * machine makes some responses slower but never faster.
 *
 * @param {Timing | null | undefined} timing
 * @param {Timing | null | undefined} baseline
 */
export function getOverheadMs(timing, baseline) {
  if (!timing || !baseline) return 0;
  return Math.max(0, Math.min(timing.median - baseline.median, timing.min - baseline.min));
}
