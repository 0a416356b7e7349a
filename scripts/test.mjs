// Builds the package and runs the selected test suites. Each suite consists of jobs (child
// processes), which run in parallel. The browser suites run after all others.
//
// Usage: npm test [-- SUITE_OR_GROUP...]
import { existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { findBrowser, missingBrowserMessage } from './lib/browsers.mjs';
import { build } from './lib/build.mjs';
import { CouchDBUnavailableError, installCouchDB, startCouchDB } from './lib/couchdb.mjs';
import { CliError, printBold, root, runLogged, runScript } from './lib/run.mjs';
import { checkNodeVersion, ensureRust } from './lib/setup.mjs';
import { createNodeTestJob, isUnitTest, runJob } from './lib/test-job.mjs';
import { TestReport } from './lib/test-report.mjs';

/**
 * Maximum number of jobs that run at the same time. Two run per core, because tests often wait for
 * timers and sockets. The upper limit bounds the memory that the browsers use.
 */
const MAX_CONCURRENT_JOBS = Math.min(2 * availableParallelism(), 8);

/**
 * The same limit for the browser suites. One such job keeps several processes busy, and beside
 * three other jobs on two cores its tests take seven times as long and exceed their time limits.
 */
const MAX_CONCURRENT_BROWSER_JOBS = MAX_CONCURRENT_JOBS / 2;

const BROWSER_SUITES = ['chromium', 'firefox', 'webkit'];

/** The directories of the `js` suite, relative to tests/. */
const JS_TEST_DIRS = ['js/faults', 'js/parity', 'js/replication', 'js/support', 'js/unit'];

/** The first and last seed of each job in the `chaos` suite. The `js` suite covers seeds 1 to 6. */
const CHAOS_SEED_RANGES = [
  [7, 100],
  [101, 200],
];

/** Matches the imports that identify a test file as containing property tests. */
const PROPERTY_TEST_IMPORT_PATTERN = /\/(property-settings|attachments-differential)\.mjs/;

/** Job timeout in milliseconds for the suites that need extra time to download packages. */
const INSTALL_TIMEOUT_MS = 600_000;

/** Job timeout in milliseconds for the `cluster` suite, whose tests have their own deadlines. */
const CLUSTER_TIMEOUT_MS = 600_000;

/** The conventional exit code of an interrupted process: 128 plus the number of SIGINT. */
const EXIT_CODE_INTERRUPTED = 130;

/** @typedef {import('./lib/test-job.mjs').Job} Job */
/** @typedef {Job & { suite: string }} SuiteJob */

/** Thrown if a suite needs a browser that is not installed. */
class BrowserUnavailableError extends Error {}

/**
 * The CouchDB server that all suites share. It is started when the first suite needs it.
 *
 * @type {ReturnType<typeof startCouchDB> | undefined}
 */
let couchDBPromise;

/**
 * Maps each suite's name to a function that sets up the suite and returns its jobs. Except for the
 * browser suites, jobs start in this order. Suites that spend much of their time waiting come first,
 * so that the cores stay busy until the end.
 *
 * @type {Record<string, () => Promise<Job[]>>}
 */
const SUITES = {
  async chromium() {
    const env = await setUpBrowser('chromium');
    return shardJobs('tests/browser', createFileJobs(['browser', 'browser/chromium'], { env }), 2);
  },
  async couchdb() {
    const env = await setUpCouchDB();
    return shardJobs('tests/couchdb', createFileJobs(['couchdb'], { env }), 1);
  },
  js: async () => createJsJobs(),
  rust: createRustJobs,
  tarball: async () => createFileJobs(['tarball']),
  async cluster() {
    await installCouchDB();
    return createFileJobs(['cluster'], { timeoutMs: CLUSTER_TIMEOUT_MS });
  },
  chaos: async () => createChaosJobs(),
  property: createPropertyJobs,
  tools: async () => createFileJobs(['tools'], { env: await setUpBrowser('chromium') }),
  firefox: async () => createFileJobs(['browser'], { env: await setUpBrowser('firefox') }),
  webkit: async () => createFileJobs(['browser'], { env: await setUpBrowser('webkit') }),
  async packaging() {
    const env = await setUpBrowser('chromium');
    return createFileJobs(['packaging'], { env, timeoutMs: INSTALL_TIMEOUT_MS });
  },
  async compat() {
    const env = await setUpCouchDB();
    return createFileJobs(['compat'], { env, timeoutMs: INSTALL_TIMEOUT_MS });
  },
};

const ALL_SUITES = Object.keys(SUITES);
const DEFAULT_SUITES = ['chromium', 'couchdb', 'js', 'rust', 'tarball'];
const EXTENDED_SUITES = ALL_SUITES.filter((suite) => !DEFAULT_SUITES.includes(suite));
const SUITE_GROUPS = new Map([
  ['all', ALL_SUITES],
  ['extended', EXTENDED_SUITES],
]);

await runScript(async () => {
  checkNodeVersion();
  const suites = selectSuites(process.argv.slice(2));
  mkdirSync(join(root, 'target'), { recursive: true });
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
    controller.abort();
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
 * @returns {Promise<number>} The exit code.
 */
async function runSuites(suites, signal) {
  const { jobs, skipReasons } = await setUpSuites(suites, signal);
  const report = await runJobs(jobs, signal);

  console.log();
  for (const suite of suites) {
    const skipReason = skipReasons.get(suite);
    if (skipReason === undefined) report.printSummary(suite);
    else report.printSkippedSuite(suite, skipReason);
  }
  if (suites === DEFAULT_SUITES) {
    console.log(`\n\`npm run test:all\` also runs these suites: ${EXTENDED_SUITES.join(', ')}`);
  }
  printBold(`\n${report.hasFailures ? 'Failed' : 'Passed'} in ${Math.round(process.uptime())} s`);
  return report.hasFailures ? 1 : 0;
}

/**
 * Sets up the suites and collects their jobs. A suite is skipped if it needs a browser or a CouchDB
 * server that is unavailable.
 *
 * @param {string[]} suites
 * @param {AbortSignal} signal
 * @throws {CliError} If a suite would be skipped and the `CI` environment variable is set.
 */
async function setUpSuites(suites, signal) {
  /** @type {SuiteJob[]} */
  const jobs = [];
  /** @type {Map<string, string>} */
  const skipReasons = new Map();
  for (const suite of suites) {
    try {
      const suiteJobs = await SUITES[suite]();
      jobs.push(...suiteJobs.map((job) => ({ ...job, suite })));
    } catch (error) {
      const isSkippable =
        error instanceof BrowserUnavailableError || error instanceof CouchDBUnavailableError;
      if (!isSkippable) throw error;
      if (process.env.CI) {
        throw new CliError(`The ${suite} suite is required in CI: ${error.message}`);
      }
      skipReasons.set(suite, error.message);
    }
    signal.throwIfAborted();
  }
  return { jobs, skipReasons };
}

/**
 * Runs the jobs, those of the browser suites last.
 *
 * @param {SuiteJob[]} jobs
 * @param {AbortSignal} signal
 */
async function runJobs(jobs, signal) {
  const report = new TestReport(jobs.length);
  const browserJobs = jobs.filter(({ suite }) => BROWSER_SUITES.includes(suite));
  const otherJobs = jobs.filter((job) => !browserJobs.includes(job));
  await runConcurrently(otherJobs, MAX_CONCURRENT_JOBS, report, signal);
  await runConcurrently(browserJobs, MAX_CONCURRENT_BROWSER_JOBS, report, signal);
  return report;
}

/**
 * Starts the jobs in order, at most `limit` at a time, and adds their results to the report.
 *
 * @param {SuiteJob[]} jobs
 * @param {number} limit
 * @param {TestReport} report
 * @param {AbortSignal} signal
 */
async function runConcurrently(jobs, limit, report, signal) {
  // The workers share one iterator, so each job runs exactly once.
  const queue = jobs.values();
  const runWorker = async () => {
    for (const job of queue) {
      const result = await runJob(job, signal, () => report.countFinishedTest());
      if (signal.aborted) return;
      report.addResult({ ...result, suite: job.suite, name: job.name });
    }
  };
  await Promise.all(Array.from({ length: limit }, runWorker));
  signal.throwIfAborted();
}

/**
 * Creates the jobs of the `js` suite. Files that use virtual time (fake timers) cannot share a
 * process with files that use real time. Each file with an `@isolated` comment runs in a process of
 * its own. So does each unit test, because tsx would slow down the loading of all other files.
 */
function createJsJobs() {
  const isolatedJobs = [];
  const virtualTimeJobs = [];
  const realTimeJobs = [];
  for (const job of createFileJobs(JS_TEST_DIRS)) {
    const source = readTestFile(job.name);
    if (isUnitTest(job.name) || source.includes('// @isolated')) isolatedJobs.push(job);
    else if (source.includes('/virtual-time.mjs')) virtualTimeJobs.push(job);
    else realTimeJobs.push(job);
  }
  return [
    ...shardJobs('tests/js in real time', realTimeJobs, 1),
    ...shardJobs('tests/js in virtual time', virtualTimeJobs, 3),
    ...isolatedJobs,
  ];
}

/** Creates one job of the `chaos` suite for each range of seeds. */
function createChaosJobs() {
  const file = join('tests', 'js', 'faults', 'chaos.test.mjs');
  return CHAOS_SEED_RANGES.map(([firstSeed, lastSeed]) => ({
    ...createNodeTestJob(file),
    name: `${file}, seeds ${firstSeed} to ${lastSeed}`,
    env: { CHAOS_FROM: String(firstSeed), CHAOS_TO: String(lastSeed) },
  }));
}

/**
 * Creates the jobs of the `property` suite, which reruns the files that contain property tests with
 * a different seed and more generated cases.
 */
async function createPropertyJobs() {
  const env = { FC_SEED: process.env.FC_SEED ?? '2', FC_SCALE: process.env.FC_SCALE ?? '6' };
  const couchDBEnv = await setUpCouchDB();
  const jobs = [
    ...createFileJobs(JS_TEST_DIRS, { env }),
    ...createFileJobs(['couchdb'], { env: { ...env, ...couchDBEnv } }),
  ];
  return jobs.filter((job) => PROPERTY_TEST_IMPORT_PATTERN.test(readTestFile(job.name)));
}

/** Compiles the Rust tests and creates the job that runs them. */
async function createRustJobs() {
  await ensureRust();
  // Compile in advance, so that compilation does not count toward the job's timeout.
  printBold('Compiling the Rust tests');
  await runLogged('cargo', ['test', '--locked', '--no-run']);
  const env = {
    PROPTEST_CASES: process.env.PROPTEST_CASES ?? '256',
    PROPTEST_RNG_SEED: process.env.PROPTEST_RNG_SEED ?? '1',
  };
  return [
    { name: 'cargo test', command: 'cargo', args: ['test', '--locked', '--no-fail-fast'], env },
  ];
}

/**
 * Creates one job for each `.test.mjs` file. Each job's name is the path of its file.
 *
 * @param {string[]} directories Relative to tests/. Subdirectories are not searched.
 * @param {Pick<Job, 'env' | 'timeoutMs'>} [options]
 * @returns {Job[]}
 */
function createFileJobs(directories, options) {
  return directories
    .map((directory) => join('tests', directory))
    .filter((directory) => existsSync(join(root, directory)))
    .flatMap((directory) => readdirSync(join(root, directory)).map((name) => join(directory, name)))
    .filter((file) => file.endsWith('.test.mjs'))
    .map((file) => ({ ...createNodeTestJob(file), ...options }));
}

/**
 * Combines single-file jobs into a few jobs that each run many files. This saves time, because
 * every new process spends seconds on module loading and JIT compilation.
 *
 * @param {string} name The base name of the combined jobs.
 * @param {Job[]} fileJobs Jobs from `createFileJobs`. They must all have the same environment.
 * @param {number} shardCount The number of jobs to return.
 * @returns {Job[]}
 */
function shardJobs(name, fileJobs, shardCount) {
  const { command, args } = createNodeTestJob(join('scripts', 'lib', 'import-test-files.mjs'));
  return Array.from({ length: shardCount }, (_, shardIndex) => {
    const files = fileJobs
      .filter((_job, jobIndex) => jobIndex % shardCount === shardIndex)
      .map((job) => job.name);
    return {
      name: shardCount > 1 ? `${name}, shard ${shardIndex + 1} of ${shardCount}` : name,
      command,
      args: [...args, ...files],
      env: fileJobs[0].env,
    };
  });
}

/** @param {string} file A path relative to the repository root. */
function readTestFile(file) {
  return readFileSync(join(root, file), 'utf8');
}

/**
 * Checks that a browser is available.
 *
 * @param {import('./lib/browsers.mjs').BrowserId} browserId
 * @returns {Promise<Record<string, string>>} Environment variables that select the browser.
 * @throws {BrowserUnavailableError} If the browser is unavailable.
 */
async function setUpBrowser(browserId) {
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
