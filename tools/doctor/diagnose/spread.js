// A handful of measurements in three numbers.

/** @typedef {{ median: number, low: number, high: number }} Spread */

/** @param {number[]} values at least one @returns {Spread} */
export function spread(values) {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const median = sorted.length % 2 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2;
  return { median, low: sorted[0], high: sorted[sorted.length - 1] };
}

/** @param {number[]} values */
export const mean = (values) =>
  values.reduce((sum, value) => sum + value, 0) / Math.max(1, values.length);

/**
 * By how much one is slower than the other: as medians, and as the best of both. The smaller of the two, since a busy
 * machine makes some answers late, but never early.
 * @param {Spread | null | undefined} slow @param {Spread | null | undefined} quick
 */
export function beyond(slow, quick) {
  if (!slow || !quick) return 0;
  return Math.max(0, Math.min(slow.median - quick.median, slow.low - quick.low));
}
