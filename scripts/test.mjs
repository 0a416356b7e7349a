// npm test [-- SUITE_OR_GROUP ...]: sets up, builds, and runs the test files of all selected suites from one queue.
import { existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { findBrowser, missingBrowserMessage } from './lib/browsers.mjs';
import { build } from './lib/build.mjs';
import { CouchDBUnavailableError, startCouchDB } from './lib/couchdb.mjs';
import { Report } from './lib/report.mjs';
import { root, run, say, script, Told } from './lib/run.mjs';
import { findChromium, needNode, needRust } from './lib/setup.mjs';
import { nodeJob, runJob } from './lib/suite.mjs';

/** Two jobs per core, because tests also wait for timers and sockets. The limit bounds the memory that browsers use. */
const CONCURRENCY = Math.min(2 * availableParallelism(), 8);
/** The folders of the `js` suite, relative to tests/. */
const JS_FOLDERS = ['js/faults', 'js/parity', 'js/replication', 'js/support', 'js/unit'];
/** The `js` suite runs seeds 1 to 6. */
const CHAOS_SEED_RANGES = [
  [7, 100],
  [101, 200],
];
/** For tests that download packages. */
const INSTALL_TIMEOUT_MS = 600_000;
const EXIT_INTERRUPTED = 130;

/** @typedef {import('./lib/suite.mjs').Job} Job */
/** @typedef {Job & { suite: string }} SuiteJob */

class BrowserUnavailableError extends Error {}

/** @type {ReturnType<typeof startCouchDB> | undefined} */
let couchDB;

/**
 * Each function sets up a suite and returns its jobs. Jobs start in this order: those that often wait
 * come first, so that no core idles at the end.
 * @type {Record<string, () => Promise<Job[]>>}
 */
const SUITES = {
  chromium: async () =>
    shard(
      'tests/browser',
      nodeJobs(['browser', 'browser/chromium'], { env: await browserEnv('chromium') }),
      2,
    ),
  couchdb: async () =>
    shard('tests/couchdb', nodeJobs(['couchdb'], { env: await couchDBEnv() }), 1),
  js: async () => jsJobs(),
  rust: rustJobs,
  tarball: async () => nodeJobs(['tarball']),
  chaos: async () => chaosJobs(),
  property: propertyJobs,
  tools: async () => nodeJobs(['tools'], { env: await browserEnv('chromium') }),
  firefox: async () => nodeJobs(['browser'], { env: await browserEnv('firefox') }),
  webkit: async () => nodeJobs(['browser'], { env: await browserEnv('webkit') }),
  packaging: async () =>
    nodeJobs(['packaging'], { env: await browserEnv('chromium'), timeoutMs: INSTALL_TIMEOUT_MS }),
  compat: async () =>
    nodeJobs(['compat'], { env: await couchDBEnv(), timeoutMs: INSTALL_TIMEOUT_MS }),
};

const ALL = Object.keys(SUITES);
const DEFAULT = ['chromium', 'couchdb', 'js', 'rust', 'tarball'];
const EXTENDED = ALL.filter((suite) => !DEFAULT.includes(suite));
const GROUPS = new Map([
  ['all', ALL],
  ['extended', EXTENDED],
]);

await script(async () => {
  needNode();
  const suites = selectSuites(process.argv.slice(2));
  mkdirSync(join(root, 'target'), { recursive: true });
  if (suites.some((suite) => suite !== 'rust')) await build();

  const controller = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => controller.abort());
  try {
    return await runSuites(suites, controller.signal);
  } catch (error) {
    if (controller.signal.aborted) return EXIT_INTERRUPTED;
    controller.abort();
    throw error;
  } finally {
    const server = await couchDB?.catch(() => undefined);
    await server?.stop();
  }
});

/** @param {string[]} names of suites and groups */
function selectSuites(names) {
  if (names.length === 0) return DEFAULT;
  const suites = names.flatMap((name) => GROUPS.get(name) ?? [name]);
  const unknown = suites.find((suite) => !ALL.includes(suite));
  if (unknown !== undefined)
    throw new Told(
      `Unknown suite "${unknown}". Choose from: ${[...ALL, ...GROUPS.keys()].join(', ')}`,
    );
  return ALL.filter((suite) => suites.includes(suite));
}

/**
 * @param {string[]} suites
 * @param {AbortSignal} signal
 * @returns {Promise<number>} the exit code
 */
async function runSuites(suites, signal) {
  /** @type {SuiteJob[]} */
  const jobs = [];
  /** @type {Map<string, string>} */
  const skipReasons = new Map();
  for (const suite of suites) {
    try {
      for (const job of await SUITES[suite]()) jobs.push({ ...job, suite });
    } catch (error) {
      if (!(error instanceof BrowserUnavailableError || error instanceof CouchDBUnavailableError))
        throw error;
      if (process.env.CI) throw new Told(`The ${suite} suite is required in CI: ${error.message}`);
      skipReasons.set(suite, error.message);
    }
    signal.throwIfAborted();
  }

  const report = await runQueue(jobs, signal);
  console.log();
  for (const suite of suites) {
    if (skipReasons.has(suite)) say(`${suite.padEnd(10)} SKIPPED: ${skipReasons.get(suite)}`);
    else report.printSummary(suite);
  }
  if (suites === DEFAULT) console.log(`\nOnly in \`npm run test:all\`: ${EXTENDED.join(', ')}`);
  say(`\n${report.hasFailures ? 'Failed' : 'Passed'} in ${Math.round(process.uptime())} s`);
  return report.hasFailures ? 1 : 0;
}

/**
 * @param {SuiteJob[]} jobs
 * @param {AbortSignal} signal
 */
async function runQueue(jobs, signal) {
  const queue = jobs.values();
  const report = new Report(jobs.length);

  const worker = async () => {
    for (const job of queue) {
      const result = await runJob(job, signal, () => report.countTest());
      if (signal.aborted) return;
      report.add({ ...result, suite: job.suite, name: job.name });
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
  signal.throwIfAborted();
  return report;
}

/** Files that use virtual time cannot share a process with those that do not. */
function jsJobs() {
  const jobs = nodeJobs(JS_FOLDERS);
  const isolated = jobs.filter(({ name }) => sourceOf(name).includes('// @isolated'));
  const shared = jobs.filter((job) => !isolated.includes(job));
  const virtualTime = shared.filter(({ name }) => sourceOf(name).includes('/virtual-time.mjs'));
  const realTime = shared.filter((job) => !virtualTime.includes(job));
  return [
    ...shard('tests/js in real time', realTime, 1),
    ...shard('tests/js in virtual time', virtualTime, 3),
    ...isolated,
  ];
}

/**
 * Distributes test files over a few processes. Each process costs seconds of loading and JIT compilation.
 * @param {string} name
 * @param {Job[]} jobs one for each file, all with the same environment
 * @param {number} count of processes
 * @returns {Job[]}
 */
function shard(name, jobs, count) {
  const { command, args } = nodeJob(join('scripts', 'lib', 'import-files.mjs'));
  return Array.from({ length: count }, (_, index) => {
    const files = jobs
      .filter((_job, position) => position % count === index)
      .map((job) => job.name);
    return {
      name: count > 1 ? `${name}, part ${index + 1} of ${count}` : name,
      command,
      args: [...args, ...files],
      env: jobs[0].env,
    };
  });
}

/** @param {string} file */
function sourceOf(file) {
  return readFileSync(join(root, file), 'utf8');
}

function chaosJobs() {
  return CHAOS_SEED_RANGES.map(([from, to]) => ({
    ...nodeJob(join('tests', 'js', 'faults', 'chaos.test.mjs')),
    name: `tests/js/faults/chaos.test.mjs, seeds ${from} to ${to}`,
    env: { CHAOS_FROM: String(from), CHAOS_TO: String(to) },
  }));
}

/** The files with property tests, with another seed and more cases than in the default suites. */
async function propertyJobs() {
  const env = { FC_SEED: process.env.FC_SEED ?? '2', FC_SCALE: process.env.FC_SCALE ?? '6' };
  const jobs = [
    ...nodeJobs(JS_FOLDERS, { env }),
    ...nodeJobs(['couchdb'], { env: { ...env, ...(await couchDBEnv()) } }),
  ];
  return jobs.filter(({ name }) =>
    /\/(property-settings|attachments-differential)\.mjs/.test(sourceOf(name)),
  );
}

async function rustJobs() {
  await needRust();
  // Compiled first, so that the timeout applies only to the tests.
  say('Compiling the Rust tests');
  await run('cargo', ['test', '--locked', '--no-run']);
  const env = {
    PROPTEST_CASES: process.env.PROPTEST_CASES ?? '256',
    PROPTEST_RNG_SEED: process.env.PROPTEST_RNG_SEED ?? '1',
  };
  return [
    { name: 'cargo test', command: 'cargo', args: ['test', '--locked', '--no-fail-fast'], env },
  ];
}

/**
 * @param {string[]} folders in tests/; subfolders are not searched
 * @param {Pick<Job, 'env' | 'timeoutMs'>} [options]
 */
function nodeJobs(folders, options) {
  return folders
    .filter((folder) => existsSync(join(root, 'tests', folder)))
    .flatMap((folder) =>
      readdirSync(join(root, 'tests', folder)).map((name) => join('tests', folder, name)),
    )
    .filter((file) => file.endsWith('.test.mjs'))
    .map((file) => ({ ...nodeJob(file), ...options }));
}

/** @param {import('./lib/browsers.mjs').BrowserId} id */
async function browserEnv(id) {
  const path = id === 'chromium' ? await findChromium() : findBrowser(id);
  if (!path) throw new BrowserUnavailableError(missingBrowserMessage(id));
  return { BROWSERS: id };
}

async function couchDBEnv() {
  couchDB ??= startCouchDB();
  const { url } = await couchDB;
  return { COUCH_URL: url };
}
