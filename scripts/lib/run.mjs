// Helpers for all scripts: the repository root, child processes, and console output.
import { appendFileSync, mkdirSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa, execaSync } from 'execa';

/** The absolute path of the repository root. The helpers below run their commands there. */
export const root = join(dirname(fileURLToPath(import.meta.url)), '..', '..');

const SETUP_LOG_FILE = join(root, 'target', 'setup.log');

/** Maximum number of output lines that an error message quotes from a failed command. */
const MAX_FAILURE_LINES = 40;

/** An expected failure. {@link runScript} prints its message without a stack trace. */
export class CliError extends Error {}

/**
 * Prints text to stdout, in bold if stdout is a terminal.
 *
 * @param {string} text
 */
export function printBold(text) {
  console.log(process.stdout.isTTY ? `\u001b[1m${text}\u001b[0m` : text);
}

/**
 * Runs a command synchronously and captures its stdout.
 *
 * @param {string} command
 * @param {string[]} args
 * @returns {string | null} The trimmed output, or `null` if the command is not found or fails.
 */
export function captureOutput(command, args) {
  const { failed, stdout } = execaSync(command, args, { cwd: root, reject: false });
  return failed ? null : stdout.trim();
}

/**
 * Runs a command with the stdin, stdout and stderr of this process.
 *
 * @param {string} command
 * @param {string[]} args
 * @param {Record<string, string>} [env] Additional environment variables.
 * @returns {Promise<number>} The exit code, or 1 if a signal terminated the command. Rejects only
 *   if the command cannot be started.
 */
export async function runInForeground(command, args, env) {
  const result = await execa(command, args, {
    cwd: root,
    env,
    stdio: 'inherit',
    reject: false,
    // The command receives Ctrl-C from the terminal, and must not be killed while it handles that.
    cleanup: false,
  });
  if (result instanceof Error && result.code) throw result;
  return result.exitCode ?? 1;
}

/**
 * Runs a command, such as an installer or a compiler, and appends its output to target/setup.log
 * instead of printing it.
 *
 * @param {string} command
 * @param {string[]} args
 * @param {Record<string, string>} [env] Additional environment variables.
 * @throws {CliError} If the command fails. The message includes the last lines of its output.
 */
export async function runLogged(command, args, env) {
  const commandLine = [command, ...args].join(' ');
  mkdirSync(dirname(SETUP_LOG_FILE), { recursive: true });
  appendFileSync(SETUP_LOG_FILE, `== ${commandLine}\n`);

  const subprocess = execa(command, args, {
    cwd: root,
    env,
    stdin: 'ignore',
    all: true,
    reject: false,
  });
  subprocess.all.on('data', (chunk) => appendFileSync(SETUP_LOG_FILE, chunk));

  const { failed, shortMessage, all: output } = await subprocess;
  if (!failed) return;
  const logPath = relative(process.cwd(), SETUP_LOG_FILE);
  throw new CliError(
    `${shortMessage}\nIts full output is in ${logPath}\n${lastLines(output, MAX_FAILURE_LINES)}`,
  );
}

/**
 * Returns the last `lineCount` lines of a text, ignoring trailing whitespace.
 *
 * @param {string} text
 * @param {number} lineCount
 */
function lastLines(text, lineCount) {
  return text.trimEnd().split('\n').slice(-lineCount).join('\n');
}

/**
 * Runs a script's main function and sets the exit code of the process. If `main` throws, the error
 * is printed and the exit code is 1.
 *
 * @param {() => Promise<number | void>} main Resolves to the exit code, or to `undefined` for 0.
 */
export async function runScript(main) {
  try {
    const exitCode = await main();
    process.exitCode = typeof exitCode === 'number' ? exitCode : 0;
  } catch (error) {
    console.error(isExpectedError(error) ? `\n${error.message}` : error);
    process.exitCode = 1;
  }
}

/**
 * Checks for errors that need no stack trace: a `CliError`, or a usage error from `parseArgs`.
 *
 * @param {unknown} error
 * @returns {error is Error}
 */
function isExpectedError(error) {
  if (error instanceof CliError) return true;
  return (
    error instanceof Error && 'code' in error && String(error.code).startsWith('ERR_PARSE_ARGS')
  );
}
