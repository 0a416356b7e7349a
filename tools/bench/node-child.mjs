// Child process for one run of the main benchmark in Node. Started by node.mjs.
import { readFile } from 'node:fs/promises';
import { loadPouchDB } from '../demo/load-pouchdb.mjs';
import { serveParent } from '../doctor/runner/child-process.js';
import { getPeakMemoryBytes, resetPeakMemory } from './peak-memory.mjs';
import { isBaseline, Workload } from './workload.mjs';

/** @type {Workload} */
let workload;

serveParent({
  async prepare({ job, localOptions, datasetPath, pluginPath }) {
    const PouchDB = await loadPouchDB(isBaseline(job.method) ? 'builtin' : job.method, pluginPath);
    const loadDocs = async () => JSON.parse(await readFile(datasetPath, 'utf8'));
    workload = new Workload(PouchDB, job, localOptions, loadDocs);
    await workload.prepare();
  },

  async run() {
    resetPeakMemory();
    const cpuUsageBefore = process.cpuUsage();
    const result = await workload.run();
    const { user, system } = process.cpuUsage(cpuUsageBefore);
    return { ...result, cpuMs: (user + system) / 1000, peakMemoryBytes: getPeakMemoryBytes() };
  },

  readLeafRevs: () => workload.readLeafRevs(),
});
