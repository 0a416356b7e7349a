// Runs a test job: a child process that executes either `node:test` files or `cargo test`.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { root } from './run.mjs';

/** A job is treated as hung if no test starts or finishes for this many milliseconds. */
const DEFAULT_TIMEOUT_MS = 180_000;

/** Time that a job gets to stop its browsers and servers and close its pipes, in milliseconds. */
const SHUTDOWN_TIMEOUT_MS = 5_000;

/** The only directory whose tests import the TypeScript files in js/. All others test dist/. */
const UNIT_TEST_DIR = join('tests', 'js', 'unit');

/** @typedef {import('./test-event-reporter.mjs').TestEvent} TestEvent */

/**
 * @typedef {object} Job
 * @property {string} name The label in the test report.
 * @property {string} command
 * @property {string[]} args
 * @property {Record<string, string>} [env] Additional environment variables.
 * @property {number} [timeoutMs] Maximum time without a test starting or finishing.
 */

/**
 * @typedef {object} JobResult
 * @property {string | undefined} error Why the job failed, or `undefined` if it passed.
 * @property {TestEvent[]} tests The finished tests. Always empty for `cargo test`.
 * @property {string} output The combined stdout and stderr.
 * @property {number} durationMs
 */

/** @param {string} file A path relative to the repository root. */
export function isUnitTest(file) {
  return dirname(file) === UNIT_TEST_DIR;
}

/**
 * Creates a job that runs a `node:test` file. A unit test runs with tsx, because Node 20 cannot load
 * TypeScript.
 *
 * @param {string} file A path relative to the repository root. Also used as the job's name.
 * @returns {Job}
 */
export function createNodeTestJob(file) {
  const reporters = ['spec', new URL('test-event-reporter.mjs', import.meta.url).href];
  const flags = reporters.flatMap((reporter) => [
    `--test-reporter=${reporter}`,
    '--test-reporter-destination=stdout',
  ]);
  if (isUnitTest(file)) flags.push('--import=tsx');
  return { name: file, command: process.execPath, args: [...flags, file] };
}

/**
 * Runs a job in a new process group, and kills any processes that remain in the group afterward.
 *
 * @param {Job} job
 * @param {AbortSignal} signal Interrupts the job.
 * @param {() => void} onTestFinished Called after each test.
 * @returns {Promise<JobResult>} Rejects only if the command cannot be started.
 */
export async function runJob(job, signal, onTestFinished) {
  const { command, args, env, timeoutMs = DEFAULT_TIMEOUT_MS } = job;
  const startTime = performance.now();
  const child = spawn(command, args, {
    cwd: root,
    env: { ...process.env, ...env },
    // The fourth entry is the pipe that test-event-reporter.mjs writes to.
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
    detached: true,
  });
  const [, stdout, stderr, events] = /** @type {import('node:stream').Readable[]} */ (child.stdio);
  const closed = new Promise((resolve) => child.on('close', resolve));
  /** @type {JobResult} */
  const result = { error: undefined, tests: [], output: '', durationMs: 0 };
  /** @type {Set<string>} */
  const runningTests = new Set();
  /** @type {NodeJS.Timeout | undefined} */
  let killTimer;

  const interrupt = () => {
    // Send SIGINT first. Browsers run in separate process groups, which their launchers kill when
    // they receive this signal.
    killProcessGroup(child, 'SIGINT');
    killTimer ??= setTimeout(() => killProcessGroup(child, 'SIGKILL'), SHUTDOWN_TIMEOUT_MS);
  };
  const watchdog = setTimeout(() => {
    const location = describeLocation(runningTests, result.tests);
    result.error ??= `timed out: no progress for ${timeoutMs / 1000} s${location}`;
    interrupt();
  }, timeoutMs);
  signal.addEventListener('abort', interrupt);

  for (const stream of [stdout, stderr]) {
    stream.setEncoding('utf8').on('data', (chunk) => {
      result.output += chunk;
    });
  }
  createInterface({ input: events }).on('line', (line) => {
    /** @type {TestEvent} */
    const event = JSON.parse(line);
    watchdog.refresh();
    if (event.status === 'started') {
      runningTests.add(event.name);
      return;
    }
    runningTests.delete(event.name);
    if (event.isSuite) return;
    result.tests.push(event);
    onTestFinished();
  });

  try {
    const [exitCode, exitSignal] = await once(child, 'exit');
    killProcessGroup(child, 'SIGKILL');
    // Wait for the remaining output, but not forever: a process that has left the group may keep
    // the pipes open.
    await Promise.race([closed, sleep(SHUTDOWN_TIMEOUT_MS, undefined, { ref: false })]);
    result.error ??= describeFailure(exitCode ?? exitSignal, runningTests, result.tests);
    result.durationMs = performance.now() - startTime;
    return result;
  } finally {
    clearTimeout(watchdog);
    clearTimeout(killTimer);
    signal.removeEventListener('abort', interrupt);
    for (const stream of [stdout, stderr, events]) stream.destroy();
  }
}

/**
 * Explains why a job that has exited counts as failed.
 *
 * @param {number | NodeJS.Signals} exitStatus The exit code, or the signal that killed the job.
 * @param {Set<string>} runningTests The names of the tests that started but did not finish.
 * @param {TestEvent[]} finishedTests
 * @returns {string | undefined} `undefined` if the job passed.
 */
function describeFailure(exitStatus, runningTests, finishedTests) {
  // The exit code is not enough: Node 26 exits with 0 if only a file's `after` hook fails.
  if (finishedTests.some(({ status }) => status === 'failed')) return 'has failing tests';
  if (runningTests.size > 0) {
    return `exited with ${exitStatus}${describeLocation(runningTests, finishedTests)}`;
  }
  return exitStatus === 0 ? undefined : `exited with ${exitStatus}`;
}

/**
 * Returns a suffix for an error message that names the running tests or, if there are none, the
 * last finished test. Returns an empty string if no test has started.
 *
 * @param {Set<string>} runningTests
 * @param {TestEvent[]} finishedTests
 */
function describeLocation(runningTests, finishedTests) {
  if (runningTests.size > 0) {
    const quotedNames = [...runningTests].map((name) => `"${name}"`);
    return ` in ${quotedNames.join(', ')}`;
  }
  const lastTest = finishedTests.at(-1);
  if (!lastTest) return '';
  return ` after "${lastTest.name}" (check for an open handle, or a later test that blocks the event loop)`;
}

/**
 * @param {import('node:child_process').ChildProcess} groupLeader
 * @param {NodeJS.Signals} signal
 */
function killProcessGroup(groupLeader, signal) {
  try {
    process.kill(-Number(groupLeader.pid), signal);
  } catch {
    // All processes in the group have already exited.
  }
}
