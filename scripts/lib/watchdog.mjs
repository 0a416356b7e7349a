// Runs a test command, and stops it if it hangs. `node --test-timeout` is not enough: in newer
// versions of Node it only limits single tests, so a file that leaves a socket open never ends.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { captureOutput, root } from './run.mjs';

/** Longer than the time limit of any test, including those that download packages. */
const MAX_SILENCE_MS = 600_000;

/** Time that an interrupted command gets to print its results and to stop its browsers. */
const SHUTDOWN_TIMEOUT_MS = 5_000;

/**
 * On Windows, killing the command is enough: Node and Cargo put their child processes into a job
 * object, which ends with its owner.
 */
const HAS_PROCESS_GROUPS = process.platform !== 'win32';

/**
 * @typedef {object} Command
 * @property {string} executable
 * @property {string[]} args
 * @property {Record<string, string>} [env] Additional environment variables.
 */

/**
 * Runs a command in a new process group, and collects its output.
 *
 * @param {Command} command
 * @param {AbortSignal} signal Interrupts the command.
 * @returns {Promise<{ hasPassed: boolean, wasInterrupted: boolean, output: string }>} `output` has
 *   stdout and stderr.
 */
export async function runWithWatchdog({ executable, args, env }, signal) {
  const child = spawn(executable, args, {
    cwd: root,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: HAS_PROCESS_GROUPS,
  });
  let output = '';
  /** @type {Promise<void> | undefined} */
  let interruption;

  const interrupt = () => {
    interruption ??= interruptProcessGroup(child);
  };
  const watchdog = setTimeout(() => {
    const processes = captureOutput('ps', ['-ww', '-o', 'args=', '-g', String(child.pid)]);
    output += `\nNo output for ${MAX_SILENCE_MS / 1000} s. Still running:\n${processes ?? executable}\n`;
    interrupt();
  }, MAX_SILENCE_MS);
  signal.addEventListener('abort', interrupt);
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text) => {
      watchdog.refresh();
      output += text;
    });
  }

  try {
    const [exitCode] = await once(child, 'close');
    await interruption;
    const wasInterrupted = interruption !== undefined;
    return { hasPassed: exitCode === 0 && !wasInterrupted, wasInterrupted, output };
  } finally {
    clearTimeout(watchdog);
    signal.removeEventListener('abort', interrupt);
    // A file that has crashed may have left child processes.
    killProcessGroup(child, 'SIGKILL');
  }
}

/**
 * Sends SIGINT before SIGKILL. Browsers have their own process groups, which their launchers kill
 * when they receive that signal.
 *
 * @param {import('node:child_process').ChildProcess} groupLeader
 */
async function interruptProcessGroup(groupLeader) {
  killProcessGroup(groupLeader, 'SIGINT');
  await sleep(SHUTDOWN_TIMEOUT_MS);
  killProcessGroup(groupLeader, 'SIGKILL');
}

/**
 * @param {import('node:child_process').ChildProcess} groupLeader
 * @param {NodeJS.Signals} signal
 */
function killProcessGroup(groupLeader, signal) {
  try {
    if (HAS_PROCESS_GROUPS) process.kill(-Number(groupLeader.pid), signal);
    else groupLeader.kill(signal);
  } catch {
    // All processes in the group have already exited.
  }
}
