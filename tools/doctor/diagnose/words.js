// Numbers as a person reads them, two digits of them being enough.

/** @param {number} value */
export const count = (value) => Math.round(value).toLocaleString('en-US');

/** @param {number} value */
export const ms = (value) => `${value < 10 ? Number(value.toFixed(1)) : count(value)} ms`;

/** @param {number} share */
export const percent = (share) => `${Math.round(share * 100)}%`;

/** @param {number} bytes */
export function size(bytes) {
  if (bytes < 1000) return `${count(bytes)} bytes`;
  return bytes < 1e6
    ? `${Number((bytes / 1e3).toPrecision(2))} kB`
    : `${Number((bytes / 1e6).toPrecision(2))} MB`;
}
