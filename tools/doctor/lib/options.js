// Converts command-line flags to replication options.
import { CliError, ExitCode } from '../../shared/cli-error.js';

/** @typedef {{ json?: boolean, filter?: string, selector?: string }} Flags */

/**
 * @param {Flags} flags
 * @returns {{ filter?: string, selector?: Record<string, any> }}
 * @throws {CliError} If the selector is not valid JSON.
 */
export function toReplicationOptions({ filter, selector }) {
  return { ...(filter && { filter }), ...(selector && { selector: parseSelector(selector) }) };
}

/** @param {string} selector */
function parseSelector(selector) {
  try {
    return JSON.parse(selector);
  } catch {
    throw new CliError('--selector expects JSON, such as \'{"type": "note"}\'', ExitCode.USAGE);
  }
}
