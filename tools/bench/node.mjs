// Runs benchmark jobs in Node, each in a new process with a new local database.
import path from 'node:path';
import { withTempDir } from '../doctor/lib/temp-dir.js';
import { withChild } from '../doctor/runner/child-process.js';

const CHILD_SCRIPT = new URL('./node-child.mjs', import.meta.url);

/**
 * @param {import('./benchmark.mjs').RuntimeOptions} options
 * @returns {import('./benchmark.mjs').Runtime}
 */
export function createNodeRuntime({ adapter, datasetPath, pluginPath, timeoutMs }) {
  return {
    withWorkload: (job, use) =>
      withTempDir((tempDir) => {
        const name = adapter === 'memory' ? 'local' : path.join(tempDir, 'local');
        const params = { job, localOptions: { name, adapter }, datasetPath, pluginPath };
        const prepareAndUse = async (child) => {
          await child.call('prepare', params);
          return use({
            run: () => child.call('run'),
            readLeafRevs: () => child.call('readLeafRevs'),
          });
        };
        return withChild(CHILD_SCRIPT, prepareAndUse, { signal: AbortSignal.timeout(timeoutMs) });
      }),
    async close() {},
  };
}
