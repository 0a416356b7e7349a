// Builds the package and runs the selected test suites.
//
// Usage: npm test [-- SUITE_OR_GROUP_OR_FILE...]
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { basename, join, relative, resolve } from 'node:path';
import pMap from 'p-map';
import { findBrowser, missingBrowserMessage } from './lib/browsers.mjs';
import { build } from './lib/build.mjs';
import { bundleWithoutExtensions } from './lib/bundle.mjs';
import {
  CouchDBUnavailableError,
  installCouchDB,
  startCouchDB,
} from '../tools/servers/couchdb.mjs';
import { listFiles, writeFileIfChanged } from './lib/files.mjs';
import { CliError, printBold, root, runScript } from './lib/run.mjs';
import { ensureRust } from './lib/setup.mjs';
import { shareProcesses } from './lib/test-processes.mjs';
import { describeCounts, runAndReport, summarize } from './lib/test-report.mjs';

/** The most test files that run at the same time, which bounds the memory. */
const MAX_CONCURRENCY = 8;

/** Two test files run per core, because tests often wait for timers and sockets. */
const CONCURRENCY = Math.min(2 * availableParallelism(), MAX_CONCURRENCY);

/**
 * The same limit for the browser suites. One such file keeps several processes busy, and beside
 * three others on two cores its tests take seven times as long and exceed their time limits.
 */
const BROWSER_CONCURRENCY = CONCURRENCY / 2;

/** The same limit for the `js` suite. Tests in virtual time never wait, so each needs a core. */
const JS_CONCURRENCY = Math.min(availableParallelism(), MAX_CONCURRENCY);

/** The time limit of a test or hook: many times as long as it takes on a busy machine. */
const DEFAULT_TEST_TIMEOUT_MS = 120_000;

/**
 * The time limit of a test in the extended suites, which may install packages or run thousands of
 * cases. It is below the watchdog's limit.
 */
const EXTENDED_TEST_TIMEOUT_MS = 480_000;

const PRELOAD_URL = new URL('../tests/support/preload.mjs', import.meta.url);

const JS_FILES = listFiles([join(root, 'tests', 'js')], '.test.mjs').map((file) =>
  relative(root, file),
);

/** The tests that have to pass without any extension. */
const CORE_FILES = listTests('js/parity', 'js/restores');

const CORE_DIST_DIR = join(root, 'target', 'core-dist');

const CHROMIUM_FILES = listTests('browser', 'browser/chromium');

const COUCHDB_FILES = listTests('couchdb');

/** Matches the imports that identify a test file as containing property tests. */
const PROPERTY_TEST_IMPORT_PATTERN = /\/(property-settings|attachments-differential)\.mjs/;

/** Has the complete output of each suite, with the duration of every test. */
const LOG_DIR = join(root, 'target', 'test-logs');

/** The conventional exit code of an interrupted process: 128 plus the number of SIGINT. */
const EXIT_CODE_INTERRUPTED = 130;

/** @typedef {import('./lib/watchdog.mjs').Command} Command */
/** @typedef {import('./lib/test-report.mjs').SuiteStatus} SuiteStatus */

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
  js: () => nodeTest(shareProcesses(JS_FILES.filter(isQuick)), {}, JS_CONCURRENCY),
  chromium: () => browserTest('chromium', CHROMIUM_FILES.filter(isQuick)),
  couchdb: async () => nodeTest(COUCHDB_FILES.filter(isQuick), await setUpCouchDB()),
  tarball: () => nodeTest(listTests('tarball')),
  stress: () => nodeTest(JS_FILES.filter(isSlow)),
  'chromium-slow': () => browserTest('chromium', CHROMIUM_FILES.filter(isSlow)),
  'couchdb-slow': async () => nodeTest(COUCHDB_FILES.filter(isSlow), await setUpCouchDB()),
  async cluster() {
    await installCouchDB();
    return nodeTest(listTests('cluster'));
  },
  // The `stress` suite covers seeds 1 to 10.
  chaos: () => ({
    executable: process.execPath,
    args: ['tests/support/chaos/cli.mjs', '--from=11', '--to=200'],
  }),
  async core() {
    await bundleWithoutExtensions(CORE_DIST_DIR);
    return nodeTest(CORE_FILES, { FAST_SYNC_CORE_DIST: CORE_DIST_DIR });
  },
  async 'core-chaos'() {
    await bundleWithoutExtensions(CORE_DIST_DIR);
    const args = ['--from=1', '--to=200', `--dist=${CORE_DIST_DIR}`, '--core'];
    return { executable: process.execPath, args: ['tests/support/chaos/cli.mjs', ...args] };
  },
  async property() {
    const files = [...JS_FILES, ...COUCHDB_FILES].filter(hasPropertyTests);
    const env = { FC_SEED: process.env.FC_SEED ?? '2', FC_SCALE: process.env.FC_SCALE ?? '6' };
    return nodeTest(files, { ...env, ...(await setUpCouchDB()) });
  },
  tools: () => nodeTest(listTests('tools'), setUpBrowser('chromium')),
  firefox: () => browserTest('firefox', listTests('browser')),
  webkit: () => browserTest('webkit', listTests('browser')),
  packaging: () => nodeTest(listTests('packaging'), setUpBrowser('chromium')),
  install: async () => nodeTest(listTests('install'), await setUpCouchDB()),
  compat: async () => nodeTest(listTests('compat'), await setUpCouchDB()),
};

const ALL_SUITES = Object.keys(SUITES);
const DEFAULT_SUITES = ['rust', 'js', 'chromium', 'couchdb', 'tarball'];
const EXTENDED_SUITES = ALL_SUITES.filter((suite) => !DEFAULT_SUITES.includes(suite));

/**
 * These suites run two at a time, because they leave cores idle and tolerate a busy machine. All
 * others run alone.
 */
const OVERLAPPING_SUITES = ['rust', 'js', 'couchdb', 'tarball'];

const SUITE_GROUPS = new Map([
  ['all', ALL_SUITES],
  ['extended', EXTENDED_SUITES],
]);

await runScript(async () => {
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
    // After an unexpected error, another suite may still be running.
    controller.abort();
    const couchDB = await couchDBPromise?.catch(() => undefined);
    await couchDB?.stop();
  }
});

/**
 * @param {string[]} names Suites, groups and test files, from the command line.
 * @returns {string[]} The selected suites, or `DEFAULT_SUITES` if `names` is empty. A file counts
 *   as a suite of its own.
 * @throws {CliError} If a name is unknown.
 */
function selectSuites(names) {
  if (names.length === 0) return DEFAULT_SUITES;
  const suites = names.flatMap((name) => SUITE_GROUPS.get(name) ?? [name]);
  const unknownSuite = suites.find((suite) => !ALL_SUITES.includes(suite) && !isTestFile(suite));
  if (unknownSuite !== undefined) {
    const validNames = [...ALL_SUITES, ...SUITE_GROUPS.keys()].join(', ');
    throw new CliError(
      `"${unknownSuite}" is neither an existing *.test.mjs file, nor one of: ${validNames}`,
    );
  }
  return [...new Set(suites)];
}

/**
 * Runs the suites, and prints the result of each.
 *
 * @param {string[]} suites
 * @param {AbortSignal} signal
 * @returns {Promise<number>} The exit code. It is 1 if a suite has failed, or if all were skipped.
 */
async function runSuites(suites, signal) {
  printBold(`Testing ${suites.join(', ')}`);
  if (suites === DEFAULT_SUITES) {
    console.log('This takes several minutes. `npm run test:all` adds the slower suites.');
  }
  /** @type {Map<string, SuiteStatus>} */
  const statusBySuite = new Map();
  /** @param {string} suite */
  const runAndPrint = async (suite) => {
    const { status, details } = await runSuite(suite, signal);
    signal.throwIfAborted();
    const separator = status === 'passed' ? ' ' : '\n';
    console.log(`${suite}: ${status}${separator}${details}`);
    statusBySuite.set(suite, status);
  };
  const overlappingSuites = suites.filter((suite) => OVERLAPPING_SUITES.includes(suite));
  const otherSuites = suites.filter((suite) => !OVERLAPPING_SUITES.includes(suite));
  await pMap(overlappingSuites, runAndPrint, { concurrency: 2 });
  await pMap(otherSuites, runAndPrint, { concurrency: 1 });
  printBold(summarize(statusBySuite, Math.round(process.uptime())));
  const statuses = [...statusBySuite.values()];
  return statuses.includes('passed') && !statuses.includes('FAILED') ? 0 : 1;
}

/**
 * Runs a suite. Outside of CI, it is skipped if its browser or CouchDB is unavailable.
 *
 * @param {string} suite
 * @param {AbortSignal} signal
 * @returns {Promise<{ status: SuiteStatus, details: string }>}
 */
async function runSuite(suite, signal) {
  const startSeconds = process.uptime();
  try {
    const command = isTestFile(suite) ? nodeTest([suite]) : await SUITES[suite]();
    signal.throwIfAborted();
    const { hasPassed, output, report } = await runAndReport(withTimeLimit(command, suite), signal);
    writeFileIfChanged(join(LOG_DIR, `${basename(suite)}.log`), output);
    if (!hasPassed) return { status: 'FAILED', details: (report?.details ?? output).trim() };
    const seconds = Math.round(process.uptime() - startSeconds);
    const counts = report ? ` ${describeCounts(report)}` : '';
    return { status: 'passed', details: `in ${seconds} s${counts}` };
  } catch (error) {
    const isUnavailable =
      error instanceof BrowserUnavailableError || error instanceof CouchDBUnavailableError;
    if (!isUnavailable) throw error;
    return { status: process.env.CI ? 'FAILED' : 'SKIPPED', details: error.message };
  }
}

/**
 * Gives each test and hook of a `node --test` command a time limit, unless it has its own.
 *
 * @param {Command} command
 * @param {string} suite
 * @returns {Command}
 */
function withTimeLimit(command, suite) {
  if (!command.args.includes('--test')) return command;
  const timeoutMs = process.env.TEST_TIMEOUT_MS ?? getDefaultTimeoutMs(suite);
  return { ...command, args: [`--test-timeout=${timeoutMs}`, ...command.args] };
}

/** @param {string} suite A single file gets the longer limit, unless the `js` suite has it. */
function getDefaultTimeoutMs(suite) {
  const isJsFile = isQuick(suite) && JS_FILES.includes(relative(root, resolve(root, suite)));
  if (DEFAULT_SUITES.includes(suite) || isJsFile) return DEFAULT_TEST_TIMEOUT_MS;
  return EXTENDED_TEST_TIMEOUT_MS;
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
  const flags = ['--test', `--test-concurrency=${concurrency}`, `--import=${PRELOAD_URL}`];
  return { executable: process.execPath, args: [...flags, ...files], env };
}

/**
 * @param {import('./lib/browsers.mjs').BrowserId} browserId
 * @param {string[]} files
 */
function browserTest(browserId, files) {
  return nodeTest(files, setUpBrowser(browserId), BROWSER_CONCURRENCY);
}

/**
 * @param {string[]} directories Relative to tests/. Subdirectories are not searched.
 * @returns {string[]} The paths of the test files, relative to the repository root.
 */
function listTests(...directories) {
  return directories
    .map((directory) => join('tests', directory))
    .flatMap((directory) => readdirSync(join(root, directory)).map((name) => join(directory, name)))
    .filter(isTestFile);
}

/** @param {string} name */
function isTestFile(name) {
  return name.endsWith('.test.mjs') && existsSync(resolve(root, name));
}

/** @param {string} file A path relative to the repository root. */
function isQuick(file) {
  return !isSlow(file);
}

/** @param {string} file A path relative to the repository root. */
function isSlow(file) {
  return file.endsWith('.slow.test.mjs');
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
