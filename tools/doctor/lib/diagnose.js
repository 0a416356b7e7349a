// `pouchdb-doctor URL`: runs the diagnosis and prints its report.
import { join } from 'node:path';
import PouchDB from 'pouchdb';
import { ExitCode } from '../../shared/cli-error.js';
import { withTempDir } from '../../shared/temp-dir.js';
import { diagnose } from '../diagnose/index.js';
import { connect } from './connect.js';
import { toReplicationOptions } from './options.js';
import { formatReport } from './report.js';
import { clearStatus, onInterrupt, showStatus } from './terminal.js';

/**
 * @param {string[]} operands
 * @param {import('./options.js').Flags} flags
 * @returns {Promise<number>} The exit code.
 */
export async function runDiagnose([url], flags) {
  const options = toReplicationOptions(flags);
  const { db } = await connect(url);
  const controller = new AbortController();
  const removeInterruptHandler = onInterrupt(() => controller.abort(new Error('stopped')));
  const diagnosis = await withTempDir(async (tempDir) => {
    const scratch = new PouchDB(join(tempDir, 'scratch'));
    try {
      return await diagnose(db, {
        ...options,
        scratch,
        signal: controller.signal,
        progress: ({ step, steps, doing }) =>
          showStatus(`${step} of ${steps}: measuring ${doing} …`),
      });
    } finally {
      await scratch.close();
      clearStatus();
    }
  });
  removeInterruptHandler();

  console.log(flags.json ? JSON.stringify(diagnosis, null, 2) : formatReport(diagnosis));
  if (controller.signal.aborted) return ExitCode.INTERRUPTED;
  return hasFailed(diagnosis) ? ExitCode.FAILURE : ExitCode.SUCCESS;
}

/**
 * Returns true if failed steps left the diagnosis without a useful result. An unreadable changes
 * feed is a failure even if there are findings about the network.
 *
 * @param {import('../index.js').Diagnosis} diagnosis
 */
function hasFailed({ figures, findings, prediction, skipped }) {
  return skipped.length > 0 && !prediction && (findings.length === 0 || !figures.feed);
}
