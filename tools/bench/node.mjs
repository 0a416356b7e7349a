// Runs in Node: every one in a fresh process with a fresh database.
//
// Decides where the local database lives (memory, or a folder that is removed afterwards) and when a run has taken too long.
import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { withChild } from '../doctor/runner/child-process.js';

const RUN = new URL('./node-run.mjs', import.meta.url);

/**
 * @typedef {{ms: number, docs: number, failures: number, first?: number, stats?: object, cpu?: number, peak?: number, longTasks?: number, longest?: number, leaves?: Record<string, string>}} Run
 * @typedef {object} Runner
 * @property {(job: import('./work.mjs').Job, hooks: {start: () => Promise<void>, end: () => Promise<void>}) => Promise<Run>} run
 * @property {() => Promise<void>} stop
 */

/**
 * @param {{on: string, documents: string, plugin?: string, patience: number}} options `documents` is a file
 * @returns {Runner}
 */
export function nodeRunner({ on, documents, plugin, patience }) {
  return {
    async run(job, { start, end }) {
      const folder = await mkdtemp(path.join(os.tmpdir(), 'fast-sync-bench-'));
      const local =
        on === 'node-memory'
          ? { name: 'local', adapter: 'memory' }
          : { name: path.join(folder, 'local'), adapter: 'leveldb' };
      try {
        return await withChild(
          RUN,
          async (child) => {
            await child.call('prepare', { job: { ...job, local }, documents, plugin });
            await start();
            const done = await child.call('run');
            await end();
            return { ...done, leaves: await child.call('result') };
          },
          { signal: AbortSignal.timeout(patience) },
        );
      } finally {
        await rm(folder, { recursive: true, force: true });
      }
    },
    async stop() {},
  };
}
