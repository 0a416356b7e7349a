// Runs a server as a child process that is always stopped and cleaned up when this process exits.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CliError } from '../../scripts/lib/run.mjs';

/** Maximum time to wait for the server to become ready, in milliseconds. */
const START_TIMEOUT_MS = 120_000;

/** Number of characters of earlier output to keep for `readyPattern` and for error messages. */
const MAX_OUTPUT_LENGTH = 8_000;

/**
 * A shell script that takes a temporary directory and a command. It runs the command, kills it when
 * stdin closes, and then deletes the directory. The kernel closes stdin whenever the parent process
 * exits, so unlike a signal handler, this also works after a crash or SIGKILL.
 */
const SUPERVISOR_SCRIPT = `
  temp_dir=$1
  shift
  exec 3<&0 2>/dev/null
  "$@" 2>&1 &
  server_pid=$!
  { read -r _ <&3; kill -KILL $server_pid; } &
  watcher_pid=$!
  wait $server_pid
  kill $watcher_pid
  [ -z "$temp_dir" ] || rm -rf "$temp_dir"
`;

/**
 * A shell script that takes a directory, and deletes it when stdin closes. The first try can fail
 * if a server that is being killed at the same time still creates a file.
 */
const CLEANUP_SCRIPT = `
  read -r _
  rm -rf "$1" || { sleep 1; rm -rf "$1"; }
`;

/**
 * Creates a temporary directory for data that has to survive the restart of a server. It is deleted
 * by `remove`, or when this process exits.
 *
 * @param {string} prefix The start of the directory's name.
 * @returns {{ path: string, remove(): Promise<void> }}
 */
export function createSupervisedDir(prefix) {
  const path = mkdtempSync(join(tmpdir(), prefix));
  const supervisor = spawn('sh', ['-c', CLEANUP_SCRIPT, 'sh', path], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  const closed = once(supervisor, 'close');
  const remove = async () => {
    supervisor.stdin.destroy();
    await closed;
  };
  return { path, remove };
}

/**
 * Starts a server and waits until it is ready.
 *
 * @param {object} options
 * @param {string} options.command The server's executable. It must not daemonize.
 * @param {string[]} options.args
 * @param {Record<string, string>} [options.env] Additional environment variables.
 * @param {string} [options.tempDir] A directory to delete after the server exits.
 * @param {RegExp} options.readyPattern Matches the output that the server prints when it is ready.
 * @returns {Promise<{ readyMatch: RegExpExecArray, stop(): Promise<void> }>} The match of
 *   `readyPattern`, and a function that kills the server and waits for the cleanup.
 * @throws {CliError} If the server exits or times out before it is ready. The message includes the
 *   server's output.
 */
export async function startServerProcess({ command, args, env, tempDir = '', readyPattern }) {
  // The supervisor is detached so that Ctrl-C does not kill it before it has cleaned up.
  const supervisor = spawn('sh', ['-c', SUPERVISOR_SCRIPT, 'sh', tempDir, command, ...args], {
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
    env: { ...process.env, ...env },
  });
  const closed = once(supervisor, 'close');
  const stop = async () => {
    supervisor.stdin.destroy();
    await closed;
  };

  let output = '';
  /** @type {Promise<RegExpExecArray>} */
  const ready = new Promise((resolve) => {
    supervisor.stdout.setEncoding('utf8').on('data', (chunk) => {
      output = output.slice(-MAX_OUTPUT_LENGTH) + chunk;
      const match = readyPattern.exec(output);
      if (match) resolve(match);
    });
  });
  const startTimer = setTimeout(stop, START_TIMEOUT_MS).unref();
  const readyMatch = await Promise.race([ready, closed.then(() => null)]);
  clearTimeout(startTimer);
  if (!readyMatch) throw new CliError(`${command} did not start:\n${output}`);
  return { readyMatch, stop };
}
