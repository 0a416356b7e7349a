// Measures the gzipped size of the build output and checks it against the size budgets.
//
// "Eager" code loads when an app imports the plugin. "Lazy" code loads when the first replication
// starts, and includes the WebAssembly module as base64.
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { root, CliError } from './run.mjs';

/** Budget for the eager code, in gzipped bytes. */
const MAX_EAGER_BYTES = 66_000;

/** Budget for all lazy code, in gzipped bytes. It bounds the delay of the first replication. */
const MAX_LAZY_BYTES = 66_000;

/** Budget for the WebAssembly module alone, in gzipped bytes. It bounds the largest lazy file. */
const MAX_WASM_BYTES = 55_000;

/** Matches static imports of relative paths in minified code. */
const STATIC_IMPORT_PATTERN = /\b(?:from|import) ?"(\.[^"]+)"/g;

/** Matches static and dynamic imports of relative paths in minified code. */
const ANY_IMPORT_PATTERN = /\b(?:from|import) ?\(?"(\.[^"]+)"/g;

/**
 * Prints each size next to its budget.
 *
 * @param {string[]} eagerFiles Absolute paths of the eager ES modules.
 * @param {object} options
 * @param {boolean} [options.check] Whether exceeding a budget is an error.
 * @throws {CliError} If `check` is set and a size exceeds its budget.
 */
export function reportSizes(eagerFiles, { check }) {
  const wasmFile = join(root, 'pkg', 'engine.wasm');
  const measurements = [
    { label: 'engine (wasm)', bytes: gzippedSize([wasmFile]), maxBytes: MAX_WASM_BYTES },
    { label: 'eager JS', bytes: gzippedSize(eagerFiles), maxBytes: MAX_EAGER_BYTES },
    { label: 'lazy code', bytes: gzippedSize(findLazyFiles(eagerFiles)), maxBytes: MAX_LAZY_BYTES },
  ];
  for (const { label, bytes, maxBytes } of measurements) {
    console.log(
      `${label.padEnd(14)} ${formatKilobytes(bytes)} gzip, at most ${formatKilobytes(maxBytes)}`,
    );
  }
  const overBudget = measurements.filter(({ bytes, maxBytes }) => bytes > maxBytes);
  if (check && overBudget.length > 0) {
    throw new CliError(`Size budget exceeded: ${overBudget.map(({ label }) => label).join(', ')}.`);
  }
}

/**
 * Measures the code that a built ES module loads.
 *
 * @param {string} entryFile Absolute path of the module.
 * @returns {{ eager: number, lazy: number }} Sizes in gzipped bytes.
 */
export function loadedBy(entryFile) {
  const eagerFiles = followImports([entryFile], STATIC_IMPORT_PATTERN);
  return { eager: gzippedSize(eagerFiles), lazy: gzippedSize(findLazyFiles(eagerFiles)) };
}

/**
 * Returns the files that are reachable from the eager files only through a dynamic import.
 *
 * @param {string[]} eagerFiles
 */
function findLazyFiles(eagerFiles) {
  return followImports(eagerFiles, ANY_IMPORT_PATTERN).filter((file) => !eagerFiles.includes(file));
}

/**
 * Returns `entryFiles` and all files that they import, directly or indirectly.
 *
 * @param {string[]} entryFiles
 * @param {RegExp} importPattern Captures the relative path of an import.
 */
function followImports(entryFiles, importPattern) {
  const files = new Set(entryFiles);
  // Iterating over a Set also visits the elements that are added during the loop.
  for (const file of files) {
    for (const [, importPath] of readFileSync(file, 'utf8').matchAll(importPattern)) {
      files.add(join(dirname(file), importPath));
    }
  }
  return [...files];
}

/**
 * Returns the total size in bytes of the files, each gzipped separately as a server would.
 *
 * @param {string[]} files
 */
function gzippedSize(files) {
  let totalBytes = 0;
  for (const file of files) {
    totalBytes += gzipSync(new Uint8Array(readFileSync(file)), { level: 9 }).length;
  }
  return totalBytes;
}

/** @param {number} bytes */
function formatKilobytes(bytes) {
  return `${(bytes / 1000).toFixed(1)} kB`;
}
