// Formats counts, durations, sizes and errors for display. Sizes use decimal units (1 kB is 1,000
// bytes).

/**
 * Rounds to an integer with thousands separators: "1,234".
 *
 * @param {number} value
 */
export function formatCount(value) {
  return Math.round(value).toLocaleString('en-US');
}

/**
 * Formats a count with a noun: "1 document", "1,234 documents".
 *
 * @param {number} count
 * @param {string} noun - In the singular.
 */
export function pluralize(count, noun) {
  return `${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;
}

/**
 * Formats a fraction as a percentage: "25%".
 *
 * @param {number} fraction - From 0 to 1.
 */
export function formatPercent(fraction) {
  return `${Math.round(fraction * 100)}%`;
}

/**
 * Formats a speedup factor without a unit: "2.4", "12".
 *
 * @param {number} ratio
 */
export function formatRatio(ratio) {
  return ratio.toFixed(ratio < 9.95 ? 1 : 0);
}

/**
 * Formats a short duration: "0.4 ms", "166 ms".
 *
 * @param {number} ms
 */
export function formatMilliseconds(ms) {
  return `${ms < 10 ? Number(ms.toFixed(1)) : formatCount(ms)} ms`;
}

/**
 * Formats a duration in seconds: "2.74 s", "31.8 s".
 *
 * @param {number} ms
 * @param {number} [decimals] - Default: two below 10 seconds, otherwise one.
 */
export function formatSeconds(ms, decimals = ms < 10_000 ? 2 : 1) {
  return `${(ms / 1000).toFixed(decimals)} s`;
}

/**
 * Formats a duration to about two digits, in a suitable unit: "4.9 s", "35 s", "12 min", "2.5 h".
 *
 * @param {number} seconds
 */
export function formatApproximateDuration(seconds) {
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  if (seconds < 100) return `${Math.round(seconds)} s`;
  const minutes = Math.round(seconds / 60);
  return minutes < 100 ? `${minutes} min` : `${Number((minutes / 60).toFixed(1))} h`;
}

/**
 * Formats a size in kilobytes: "34 kB".
 *
 * @param {number} bytes
 * @param {number} [decimals]
 */
export function formatKilobytes(bytes, decimals = 0) {
  return `${(bytes / 1e3).toFixed(decimals)} kB`;
}

/**
 * Formats a size in megabytes: "16.9 MB".
 *
 * @param {number} bytes
 * @param {number} [decimals]
 */
export function formatMegabytes(bytes, decimals = 1) {
  return `${(bytes / 1e6).toFixed(decimals)} MB`;
}

/**
 * Formats a size in a suitable unit, to two significant digits from 1 kB up: "512 bytes", "1.2 kB",
 * "34 MB".
 *
 * @param {number} bytes
 */
export function formatApproximateBytes(bytes) {
  if (bytes < 1e3) return `${formatCount(bytes)} bytes`;
  if (bytes < 1e6) return `${Number((bytes / 1e3).toPrecision(2))} kB`;
  return `${Number((bytes / 1e6).toPrecision(2))} MB`;
}

/**
 * Formats a replication error on one line: "unauthorized: 401: Name or password is incorrect."
 *
 * @param {Error & { status?: number }} error
 */
export function formatError({ name, status, message }) {
  return [name, status, message].filter(Boolean).join(': ');
}
