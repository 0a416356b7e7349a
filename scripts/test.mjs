// Builds the package and runs the selected test suites, one after another.
//
// Usage: npm test [-- SUITE_OR_GROUP...]
import { readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { findBrowser, missingBrowserMessage } from './lib/browsers.mjs';
import { build } from './lib/build.mjs';
import { CouchDBUnavailableError, installCouchDB, startCouchDB } from './lib/couchdb.mjs';
import { CliError, lastLines, printBold, root, runScript } from './lib/run.mjs';
import { checkNodeVersion, ensureRust } from './lib/setup.mjs';
import { runWithWatchdog } from './lib/watchdog.mjs';

/**
 * Number of test files that run at the same time. Two run per core, because tests often wait for
 * timers and sockets. The upper limit bounds the memory that the browsers use.
 */
const CONCURRENCY = Math.min(2 * availableParallelism(), 8);

/**
 * The same limit for the browser suites. One such file keeps several processes busy, and beside
 * three others on two cores its tests take seven times as long and exceed their time limits.
 */
const BROWSER_CONCURRENCY = CONCURRENCY / 2;

const PRELOAD_URL = new URL('../tests/support/preload.mjs', import.meta.url);

/** The directories of the `js` suite, relative to tests/. */
const JS_TEST_DIRS = ['js/parity', 'js/replication', 'js/support', 'js/unit'];

/** The directories of the `stress` suite, whose tests take as long as all the others in tests/js. */
const STRESS_TEST_DIRS = ['js/faults', 'js/load'];

/** Matches the imports that identify a test file as containing property tests. */
const PROPERTY_TEST_IMPORT_PATTERN = /\/(property-settings|attachments-differential)\.mjs/;

/** Number of lines that the summary repeats from the end of a failed suite's output. */
const MAX_FAILURE_LINES = 150;

/** The conventional exit code of an interrupted process: 128 plus the number of SIGINT. */
const EXIT_CODE_INTERRUPTED = 130;

/** @typedef {import('./lib/watchdog.mjs').Command} Command */

/** Thrown if a suite needs a browser that is not installed. */
class BrowserUnavailableError extends Error {}

/**
 * The CouchDB server that all suites share. It is started when the first suite needs it.
 *
 * @type {ReturnType<typeof startCouchDB> | undefined}
 */
let couchDBPromise;

/**
 * Maps each suite's name to a function that sets up the suite and returns its command.
 *
 * @type {Record<string, () => Command | Promise<Command>>}
 */
const SUITES = {
  async rust() {
    await ensureRust();
    const env = {
      PROPTEST_CASES: process.env.PROPTEST_CASES ?? '256',
      PROPTEST_RNG_SEED: process.env.PROPTEST_RNG_SEED ?? '1',
    };
    return { executable: 'cargo', args: ['test', '--quiet', '--locked', '--no-fail-fast'], env };
  },
  js: () => nodeTest(listTests(...JS_TEST_DIRS)),
  chromium() {
    const files = listTests('browser', 'browser/chromium');
    return nodeTest(files, setUpBrowser('chromium'), BROWSER_CONCURRENCY);
  },
  couchdb: async () => nodeTest(listTests('couchdb'), await setUpCouchDB()),
  tarball: () => nodeTest(listTests('tarball')),
  stress: () => nodeTest(listTests(...STRESS_TEST_DIRS)),
  async cluster() {
    await installCouchDB();
    return nodeTest(listTests('cluster'));
  },
  // The `stress` suite covers seeds 1 to 6.
  chaos: () => ({
    executable: process.execPath,
    args: ['tests/support/chaos/cli.mjs', '--from=7', '--to=200'],
  }),
  async property() {
    const files = listTests(...JS_TEST_DIRS, ...STRESS_TEST_DIRS, 'couchdb').filter(
      hasPropertyTests,
    );
    const env = { FC_SEED: process.env.FC_SEED ?? '2', FC_SCALE: process.env.FC_SCALE ?? '6' };
    return nodeTest(files, { ...env, ...(await setUpCouchDB()) });
  },
  tools: () => nodeTest(listTests('tools'), setUpBrowser('chromium')),
  firefox: () => nodeTest(listTests('browser'), setUpBrowser('firefox'), BROWSER_CONCURRENCY),
  webkit: () => nodeTest(listTests('browser'), setUpBrowser('webkit'), BROWSER_CONCURRENCY),
  packaging: () => nodeTest(listTests('packaging'), setUpBrowser('chromium')),
  compat: async () => nodeTest(listTests('compat'), await setUpCouchDB()),
};

const ALL_SUITES = Object.keys(SUITES);
const DEFAULT_SUITES = ['rust', 'js', 'chromium', 'couchdb', 'tarball'];
const EXTENDED_SUITES = ALL_SUITES.filter((suite) => !DEFAULT_SUITES.includes(suite));
const SUITE_GROUPS = new Map([
  ['all', ALL_SUITES],
  ['extended', EXTENDED_SUITES],
]);

await runScript(async () => {
  checkNodeVersion();
  const suites = selectSuites(process.argv.slice(2));
  const needsBuild = suites.some((suite) => suite !== 'rust');
  if (needsBuild) await build();

  const controller = new AbortController();
  for (const signalName of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
    process.on(signalName, () => controller.abort());
  }
  try {
    return await runSuites(suites, controller.signal);
  } catch (error) {
    if (controller.signal.aborted) return EXIT_CODE_INTERRUPTED;
    throw error;
  } finally {
    const couchDB = await couchDBPromise?.catch(() => undefined);
    await couchDB?.stop();
  }
});

/**
 * @param {string[]} names Names of suites and groups, from the command line.
 * @returns {string[]} The selected suites in the order of `SUITES`, or `DEFAULT_SUITES` if `names`
 *   is empty.
 * @throws {CliError} If a name is unknown.
 */
function selectSuites(names) {
  if (names.length === 0) return DEFAULT_SUITES;
  const suites = names.flatMap((name) => SUITE_GROUPS.get(name) ?? [name]);
  const unknownSuite = suites.find((suite) => !ALL_SUITES.includes(suite));
  if (unknownSuite !== undefined) {
    const validNames = [...ALL_SUITES, ...SUITE_GROUPS.keys()];
    throw new CliError(`Unknown suite "${unknownSuite}". Choose from: ${validNames.join(', ')}`);
  }
  return ALL_SUITES.filter((suite) => suites.includes(suite));
}

/**
 * Runs the suites and prints a summary.
 *
 * @param {string[]} suites
 * @param {AbortSignal} signal
 * @throws {CliError} If a suite fails.
 */
async function runSuites(suites, signal) {
  const results = [];
  for (const suite of suites) {
    printBold(`\n== ${suite}`);
    results.push({ suite, ...(await runSuite(suite, signal)) });
    signal.throwIfAborted();
  }

  printBold('\n== Summary');
  for (const { suite, status, details } of results) {
    printBold(`${suite}: ${status}`);
    if (details) console.log(`${details}\n`);
  }
  if (suites === DEFAULT_SUITES) {
    console.log(`\n\`npm run test:all\` also runs these suites: ${EXTENDED_SUITES.join(', ')}`);
  }
  const failedSuites = results
    .filter(({ status }) => status === 'FAILED')
    .map(({ suite }) => suite);
  if (failedSuites.length > 0)
    throw new CliError(`These suites failed: ${failedSuites.join(', ')}`);
  printBold(`\nPassed in ${Math.round(process.uptime())} s`);
}

/**
 * Runs a suite. Outside of CI, it is skipped if its browser or CouchDB is unavailable.
 *
 * @param {string} suite
 * @param {AbortSignal} signal
 * @returns {Promise<{ status: 'ok' | 'FAILED' | 'SKIPPED', details?: string }>}
 */
async function runSuite(suite, signal) {
  try {
    const command = await SUITES[suite]();
    signal.throwIfAborted();
    const { hasPassed, output } = await runWithWatchdog(command, signal);
    if (hasPassed) return { status: 'ok' };
    return { status: 'FAILED', details: lastLines(output, MAX_FAILURE_LINES) };
  } catch (error) {
    const isUnavailable =
      error instanceof BrowserUnavailableError || error instanceof CouchDBUnavailableError;
    if (!isUnavailable) throw error;
    return { status: process.env.CI ? 'FAILED' : 'SKIPPED', details: error.message };
  }
}

/**
 * Returns the `node --test` command for test files.
 *
 * @param {string[]} files
 * @param {Command['env']} [env]
 * @param {number} [concurrency]
 * @returns {Command}
 */
function nodeTest(files, env, concurrency = CONCURRENCY) {
  const flags = [
    '--test',
    '--test-reporter=spec',
    `--test-concurrency=${concurrency}`,
    `--import=${PRELOAD_URL}`,
  ];
  return { executable: process.execPath, args: [...flags, ...files], env };
}

/**
 * @param {string[]} directories Relative to tests/. Subdirectories are not searched.
 * @returns {string[]} The paths of the test files, relative to the repository root.
 */
function listTests(...directories) {
  return directories
    .map((directory) => join('tests', directory))
    .flatMap((directory) => readdirSync(join(root, directory)).map((name) => join(directory, name)))
    .filter((file) => file.endsWith('.test.mjs'));
}

/** @param {string} file A path relative to the repository root. */
function hasPropertyTests(file) {
  return PROPERTY_TEST_IMPORT_PATTERN.test(readFileSync(join(root, file), 'utf8'));
}

/**
 * Checks that a browser is available.
 *
 * @param {import('./lib/browsers.mjs').BrowserId} browserId
 * @returns {Record<string, string>} Environment variables that select the browser.
 * @throws {BrowserUnavailableError} If the browser is unavailable.
 */
function setUpBrowser(browserId) {
  if (!findBrowser(browserId)) throw new BrowserUnavailableError(missingBrowserMessage(browserId));
  return { BROWSERS: browserId };
}

/**
 * Starts the shared CouchDB server, unless it is already running.
 *
 * @returns {Promise<Record<string, string>>} Environment variables that point to the server.
 * @throws {CouchDBUnavailableError} If CouchDB cannot be installed.
 */
async function setUpCouchDB() {
  couchDBPromise ??= startCouchDB();
  const { url } = await couchDBPromise;
  return { COUCH_URL: url };
}
