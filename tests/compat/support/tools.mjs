import { ToolUnavailableError } from '../../../scripts/lib/conda.mjs';

/**
 * The `skip` option for a test whose program is missing. In CI, that is a failure instead.
 * @param {string} reason
 */
export function skipUnlessCI(reason) {
  if (process.env.CI) throw new Error(`Required in CI: ${reason}`);
  return reason;
}

/**
 * Awaits an installation, and turns `ToolUnavailableError` into a reason to skip.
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
