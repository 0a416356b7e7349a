// Skips tests that need an external program if that program is unavailable, except in CI.

import { ToolUnavailableError } from '../../../scripts/lib/conda.mjs';

/**
 * Returns the `skip` option for a test whose program is missing.
 *
 * @param {string} reason
 * @throws In CI, where no test may be skipped.
 */
export function skipUnlessCI(reason) {
  if (process.env.CI) throw new Error(`Required in CI: ${reason}`);
  return reason;
}

/**
 * Waits for a program to be installed. Returns the installation's result as `tool`, or, if it fails
 * with `ToolUnavailableError`, the reason to `skip` the tests that need the program.
 *
 * @template T
 * @param {Promise<T>} installation
 * @returns {Promise<{ tool?: T, skip: string | false }>}
 */
export async function optionalTool(installation) {
  try {
    return { tool: await installation, skip: false };
  } catch (error) {
    if (!(error instanceof ToolUnavailableError)) throw error;
    return { skip: skipUnlessCI(error.message) };
  }
}
