// Runs one job of a test suite: a process with test files, or `cargo test`.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { root } from './run.mjs';

/** A job that starts or finishes no test for this long is considered to hang. */
const DEFAULT_TIMEOUT_MS = 180_000;
/** How long an interrupted job may take to stop its browsers and servers. */
const SHUTDOWN_TIMEOUT_MS = 5_000;

/**
 * @typedef {object} Job
 * @property {string} name
 * @property {string} command
 * @property {string[]} args
 * @property {Record<string, string>} [env] added to the environment
 * @property {number} [timeoutMs] the longest time without a test event
 *
 * @typedef {object} JobResult
 * @property {string | undefined} error why the job failed, if it did
 * @property {import('./reporter.mjs').TestEvent[]} tests the finished tests; `cargo test` reports none
 * @property {string} output stdout and stderr
 * @property {number} durationMs
 */

/**
 * @param {string} file a `node:test` file
 * @returns {Job}
 */
export function nodeJob(file) {
  const reporters = ['spec', new URL('reporter.mjs', import.meta.url).href];
  const flags = reporters.flatMap((reporter) => [
    `--test-reporter=${reporter}`,
    '--test-reporter-destination=stdout',
  ]);
  return { name: file, command: process.execPath, args: [...flags, file] };
}

/**
 * Runs a job in its own process group, which is killed afterwards.
 * @param {Job} job
 * @param {AbortSignal} signal interrupts the job
 * @param {() => void} onTest called after each test
 * @returns {Promise<JobResult>} rejects only if the command cannot be started
 */
export async function runJob(
  { command, args, env, timeoutMs = DEFAULT_TIMEOUT_MS },
  signal,
  onTest,
) {
  const start = performance.now();
  const child = spawn(command, args, {
    cwd: root,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
    detached: true,
  });
  const [, stdout, stderr, events] = /** @type {import('node:stream').Readable[]} */ (child.stdio);
  const closed = new Promise((resolve) => child.on('close', resolve));
  /** @type {JobResult} */
  const result = { error: undefined, tests: [], output: '', durationMs: 0 };
  /** @type {Set<string>} */
  const running = new Set();
  /** @type {NodeJS.Timeout | undefined} */
  let killTimer;

  const interrupt = () => {
    // Browsers have process groups of their own. Their launchers kill those on SIGINT.
    killGroup(child, 'SIGINT');
    killTimer ??= setTimeout(() => killGroup(child, 'SIGKILL'), SHUTDOWN_TIMEOUT_MS);
  };
  const watchdog = setTimeout(() => {
    result.error ??= `timed out: no progress for ${timeoutMs / 1000} s${describePosition(running, result.tests)}`;
    interrupt();
  }, timeoutMs);
  signal.addEventListener('abort', interrupt);

  for (const stream of [stdout, stderr]) {
    stream.setEncoding('utf8').on('data', (chunk) => {
      result.output += chunk;
    });
  }
  createInterface({ input: events }).on('line', (line) => {
    /** @type {import('./reporter.mjs').TestEvent} */
    const event = JSON.parse(line);
    watchdog.refresh();
    if (event.status === 'started') {
      running.add(event.name);
      return;
    }
    running.delete(event.name);
    if (event.isSuite) return;
    result.tests.push(event);
    onTest();
  });

  try {
    const [code, exitSignal] = await once(child, 'exit');
    killGroup(child, 'SIGKILL');
    // A process that left the group may keep the pipes open.
    await Promise.race([closed, sleep(SHUTDOWN_TIMEOUT_MS, undefined, { ref: false })]);
    // Node 26 exits with 0 if only a file's `after` hook fails.
    if (result.tests.some(({ status }) => status === 'failed'))
      result.error ??= 'has failing tests';
    if (running.size > 0)
      result.error ??= `exited with ${code ?? exitSignal}${describePosition(running, result.tests)}`;
    if (code !== 0) result.error ??= `exited with ${code ?? exitSignal}`;
    result.durationMs = performance.now() - start;
    return result;
  } finally {
    clearTimeout(watchdog);
    clearTimeout(killTimer);
    signal.removeEventListener('abort', interrupt);
    for (const stream of [stdout, stderr, events]) stream.destroy();
  }
}

/**
 * @param {Set<string>} running
 * @param {JobResult['tests']} finished
 */
function describePosition(running, finished) {
  if (running.size > 0) return ` in ${[...running].map((name) => `"${name}"`).join(', ')}`;
  const last = finished.at(-1);
  return last
    ? ` after "${last.name}" (an open handle, or a later test that blocks the event loop)`
    : '';
}

/**
 * @param {import('node:child_process').ChildProcess} leader
 * @param {NodeJS.Signals} signal
 */
function killGroup(leader, signal) {
  try {
    process.kill(-Number(leader.pid), signal);
  } catch {
    // All its processes have exited.
  }
}
