// Measures the gzipped size of the ES modules in dist/, and checks it against the size budgets.
//
// The budgets only catch accidental growth. If a change needs more, set its budget about 10% above
// the new size.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { listFiles } from './files.mjs';
import { root, CliError } from './run.mjs';

/** Budget for index.js, in gzipped bytes. */
const MAX_EAGER_BYTES = 92_000;

/** Budget for the engine's file, which has the bindings and the WebAssembly, in gzipped bytes. */
const MAX_LAZY_BYTES = 45_000;

const DIST_DIR = join(root, 'dist');

const ENGINE_FILE_PATTERN = /[\\/]engine-\w+\.js$/;

/**
 * Prints each size next to its budget.
 *
 * @param {object} options
 * @param {boolean} [options.check] Whether exceeding a budget is an error.
 * @throws {CliError} If `check` is set and a size exceeds its budget.
 */
export function reportSizes({ check }) {
  const { eager, lazy } = measureSizes();
  const measurements = [
    { label: 'plugin', bytes: eager, maxBytes: MAX_EAGER_BYTES },
    { label: 'engine', bytes: lazy, maxBytes: MAX_LAZY_BYTES },
  ];
  for (const { label, bytes, maxBytes } of measurements) {
    console.log(`${label} ${formatKilobytes(bytes)} gzip, at most ${formatKilobytes(maxBytes)}`);
  }
  const overBudget = measurements.filter(({ bytes, maxBytes }) => bytes > maxBytes);
  if (check && overBudget.length > 0) {
    throw new CliError(`Size budget exceeded: ${overBudget.map(({ label }) => label).join(', ')}.`);
  }
}

/**
 * Measures what an app loads with its own code (`eager`), and the engine (`lazy`).
 *
 * @returns {{ eager: number, lazy: number }} Sizes in gzipped bytes.
 */
function measureSizes() {
  const [engineFile] = listFiles([DIST_DIR]).filter((path) => ENGINE_FILE_PATTERN.test(path));
  return { eager: gzippedSize(join(DIST_DIR, 'index.js')), lazy: gzippedSize(engineFile) };
}

/** @param {string} path */
function gzippedSize(path) {
  return gzipSync(new Uint8Array(readFileSync(path)), { level: 9 }).length;
}

/** @param {number} bytes */
function formatKilobytes(bytes) {
  return `${(bytes / 1000).toFixed(1)} kB`;
}
