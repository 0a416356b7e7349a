// Reads and writes results.json, which holds every run behind the published figures.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import { join } from 'node:path';
import { format, resolveConfig } from 'prettier';
import { captureOutput, CliError, root } from '../../scripts/lib/run.mjs';
import { DOC_PATHS } from './docs.mjs';
import { SCENARIOS } from './scenarios.mjs';

const RESULTS_PATH = 'tools/bench/results.json';
const RESULTS_FILE = join(root, RESULTS_PATH);

/**
 * @typedef {object} Run
 * @property {number} ms
 * @property {number} [firstMs] - For a first visit: the time until the first documents were stored.
 * @property {number} [notesMs] - For a first visit with files: the time until all notes were stored.
 * @property {number} [rowsMs] - For a list: the time until it had rows.
 * @property {number} [rightListMs] - For a list: the time until it showed the newest notes.
 * @property {number} [indexedMs] - For a list: the time until a query had covered all notes.
 * @property {number} [longestTaskMs] - For a list: on the main thread, or 0 if no task was long.
 * @property {number} [loadMs] - For a list: from the navigation to the start of the other times.
 * @property {number} [requests] - Including CORS preflights.
 * @property {number} [bytesDown]
 * @property {number} [bytesUp]
 * @property {number} [rssBytes] - The peak resident set size.
 * @property {number} [allocatedBytes] - The peak of the part that is not mapped from files.
 */

/**
 * @typedef {object} Cell
 * @property {Run[]} runs - One per round.
 */

/** @typedef {Record<string, Record<string, Cell>>} Cells By row and variant. */

/**
 * @typedef {object} ScenarioResult
 * @property {string} [commit] - The abbreviated hash. Only results that are saved have one.
 * @property {string} date
 * @property {string} hardware
 * @property {Record<string, string>} versions - By product.
 * @property {Cells} cells
 */

/**
 * @typedef {object} Results
 * @property {import('./app-size.mjs').AppSizes} [sizes]
 * @property {Record<string, ScenarioResult>} scenarios - By ID.
 */

/** @returns {Results} */
export function readResults(file = RESULTS_FILE) {
  return existsSync(file) ? readJson(file) : { scenarios: {} };
}

/**
 * Merges new results into the file, and drops those of scenarios that no longer exist.
 *
 * @param {Results} update
 */
export async function saveResults(update, file = RESULTS_FILE) {
  const stored = readResults(file);
  const merged = { ...stored.scenarios, ...update.scenarios };
  const scenarios = Object.fromEntries(SCENARIOS.map(({ id }) => [id, merged[id]]));
  const json = JSON.stringify({ sizes: update.sizes, scenarios });
  const config = await resolveConfig(RESULTS_FILE);
  writeFileSync(file, await format(json, { ...config, parser: 'json' }));
}

/**
 * Returns the abbreviated hash of the commit that is checked out.
 *
 * @throws If any file differs from that commit, except for those that the benchmark writes.
 */
export function readCleanCommit(directory = root) {
  const git = (/** @type {string[]} */ ...args) => captureOutput('git', ['-C', directory, ...args]);
  const exclusions = [RESULTS_PATH, ...Object.values(DOC_PATHS)].map((path) => `:!${path}`);
  const commit = git('rev-parse', '--short', 'HEAD');
  const changes = git('status', '--porcelain', '--untracked-files=all', '--', ...exclusions);
  if (commit === null || changes === null) throw new CliError('--write needs a Git clone.');
  if (changes) throw new CliError(`Commit these changes before you use --write:\n${changes}`);
  return commit;
}

/**
 * Describes when, where and with what a scenario is measured.
 *
 * @param {Record<string, string>} versions - Those of the server and the browser.
 * @returns {Omit<ScenarioResult, 'cells'>}
 */
export function describeEnvironment(versions) {
  const processor = `${os.availableParallelism()} cores (${os.cpus()[0].model.trim()})`;
  return {
    date: new Date().toISOString().slice(0, 10),
    hardware: `${processor}, ${Math.round(os.totalmem() / 2 ** 30)} GB of memory, ${os.type()}`,
    versions: {
      'pouchdb-fast-sync': readJson(join(root, 'package.json')).version,
      PouchDB: readJson(join(root, 'node_modules', 'pouchdb', 'package.json')).version,
      Node: process.versions.node,
      ...versions,
    },
  };
}

/** @param {string} file */
function readJson(file) {
  return JSON.parse(readFileSync(file, 'utf8'));
}
