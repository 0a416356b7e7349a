// Runs a server that cannot outlive this process.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Told } from './run.mjs';

const START_TIMEOUT_MS = 120_000;
const MAX_OUTPUT_LENGTH = 8_000;

// Kills the server when stdin closes, and then deletes its directory. The kernel closes the pipe
// however this process ends, so this also covers crashes and SIGKILL, which signal handlers do not.
const SUPERVISOR = `
  directory=$1
  shift
  exec 3<&0 2>/dev/null
  "$@" 2>&1 &
  server=$!
  { read -r _ <&3; kill -KILL $server; } &
  watcher=$!
  wait $server
  kill $watcher
  rm -rf "$directory"
`;

/**
 * Starts a server and waits until its output matches `readyPattern`.
 * @param {object} options
 * @param {string} options.command must stay in the foreground
 * @param {string[]} options.args
 * @param {Record<string, string>} [options.env] added to the environment
 * @param {string} options.tempDir deleted when the server has ended
 * @param {RegExp} options.readyPattern
 * @returns {Promise<{ readyMatch: RegExpExecArray, stop(): Promise<void> }>}
 * @throws {Told} with the server's output, if it exits or times out first
 */
export async function startServerProcess({ command, args, env, tempDir, readyPattern }) {
  // Detached, so that Ctrl-C does not end the supervisor before it has cleaned up.
  const child = spawn('sh', ['-c', SUPERVISOR, 'sh', tempDir, command, ...args], {
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
    env: { ...process.env, ...env },
  });
  const closed = once(child, 'close');
  const stop = async () => {
    child.stdin.destroy();
    await closed;
  };

  let output = '';
  /** @type {Promise<RegExpExecArray>} */
  const ready = new Promise((resolve) => {
    child.stdout.setEncoding('utf8').on('data', (chunk) => {
      output = output.slice(-MAX_OUTPUT_LENGTH) + chunk;
      const match = readyPattern.exec(output);
      if (match) resolve(match);
    });
  });
  const timeout = setTimeout(stop, START_TIMEOUT_MS).unref();
  const readyMatch = await Promise.race([ready, closed.then(() => null)]);
  clearTimeout(timeout);
  if (!readyMatch) throw new Told(`${command} did not start:\n${output}`);
  return { readyMatch, stop };
}
