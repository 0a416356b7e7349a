// Runs a list of commands that check the repository.
import { basename } from 'node:path';
import { CliError, printBold, runInForeground } from './run.mjs';

/** @typedef {[command: string, args: string[], env?: Record<string, string>]} Check */

/**
 * Runs the commands in order. It continues after a failure, so that one run reports every problem.
 *
 * @param {Check[]} checks
 * @throws {CliError} If a command fails. The message lists all that failed.
 */
export async function runChecks(checks) {
  const failedChecks = [];
  for (const [command, args, env] of checks) {
    const commandLine = [basename(command), ...args].join(' ');
    printBold(`\n== ${commandLine}`);
    const exitCode = await runInForeground(command, args, env);
    if (exitCode !== 0) failedChecks.push(commandLine);
  }
  if (failedChecks.length > 0) {
    throw new CliError(`These checks failed:\n  ${failedChecks.join('\n  ')}`);
  }
  printBold('\nAll checks passed.');
}
