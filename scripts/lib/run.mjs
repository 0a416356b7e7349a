// How the scripts start other programs and speak to the person who ran them.
// Only Node's own modules: this runs before anything is installed.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = join(dirname(fileURLToPath(import.meta.url)), '..', '..');

const SETUP_LOG = join(root, 'target', 'setup.log');
const MAX_FAILURE_LINES = 40;

/** A failure whose message is all that a person needs: printed without a stack. */
export class Told extends Error {}

/**
 * A line that stands out.
 * @param {string} text
 */
export function say(text) {
  console.log(process.stdout.isTTY ? `\u001b[1m${text}\u001b[0m` : text);
}

/**
 * What a program prints on stdout, or null when it is missing or fails.
 * @param {string} command
 * @param {string[]} args
 */
export function output(command, args) {
  const run = spawnSync(command, args, {
    cwd: root,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  return run.status === 0 ? run.stdout.trim() : null;
}

/**
 * Runs a program with its output shown; resolves to its exit code.
 * @param {string} command
 * @param {string[]} args
 * @param {Record<string, string>} [env] added to the environment
 * @returns {Promise<number>}
 */
export function exitCode(command, args, env = {}) {
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, {
      cwd: root,
      stdio: 'inherit',
      env: { ...process.env, ...env },
    });
    child.on('error', reject);
    // A program ended by a signal has no code; it failed all the same.
    child.on('close', (code) => resolve(code ?? 1));
  });
}

/**
 * Runs an installer or compiler, and appends its output to target/setup.log.
 * @param {string} command
 * @param {string[]} args
 * @param {Record<string, string>} [env]
 * @throws {Told} with the end of the output, if the program fails
 */
export async function run(command, args, env) {
  const commandLine = [command, ...args].join(' ');
  mkdirSync(dirname(SETUP_LOG), { recursive: true });
  appendFileSync(SETUP_LOG, `== ${commandLine}\n`);
  const child = spawn(command, args, {
    cwd: root,
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, ...env },
  });
  let text = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (chunk) => {
      text += chunk;
      appendFileSync(SETUP_LOG, chunk);
    });
  }
  const [code, signal] = await once(child, 'close');
  if (code === 0) return;
  const log = relative(process.cwd(), SETUP_LOG);
  throw new Told(
    `\`${commandLine}\` exited with ${code ?? signal}. Its full output is in ${log}\n${tail(text, MAX_FAILURE_LINES)}`,
  );
}

/**
 * @param {string} text
 * @param {number} lineCount
 */
export function tail(text, lineCount) {
  return text.trimEnd().split('\n').slice(-lineCount).join('\n');
}

/**
 * The frame of every script: failures that were explained end without a stack.
 * @param {() => Promise<number | void>} main resolves to the exit code
 */
export async function script(main) {
  try {
    process.exitCode = Number((await main()) ?? 0);
  } catch (error) {
    // An unknown argument is explained by its message.
    const isTold = error instanceof Told || /^ERR_PARSE_ARGS/.test(/** @type {any} */ (error).code);
    console.error(isTold ? `\n${/** @type {Error} */ (error).message}` : error);
    process.exitCode = 1;
  }
}
