// Measures the gzipped size of dist/index.js, and checks it against the size budget.
//
// The budget only catches accidental growth, such as that of a build without link-time optimization.
// If a change needs more, set it about 1.5 kB above the new size.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { root, CliError } from './run.mjs';

/** Budget for the plugin with its engine, in gzipped bytes. */
const MAX_BYTES = 151_000;

/**
 * Prints the size next to its budget.
 *
 * @param {object} options
 * @param {boolean} [options.check] Whether exceeding the budget is an error.
 * @throws {CliError} If `check` is set and the size exceeds the budget.
 */
export function reportSize({ check }) {
  const bytes = gzippedSize(join(root, 'dist', 'index.js'));
  console.log(`index.js ${formatKilobytes(bytes)} gzip, at most ${formatKilobytes(MAX_BYTES)}`);
  if (check && bytes > MAX_BYTES)
    throw new CliError('The size budget in scripts/lib/sizes.mjs is exceeded.');
}

/** @param {string} path */
function gzippedSize(path) {
  return gzipSync(new Uint8Array(readFileSync(path)), { level: 9 }).length;
}

/** @param {number} bytes */
function formatKilobytes(bytes) {
  return `${(bytes / 1000).toFixed(1)} kB`;
}
