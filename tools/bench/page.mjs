// The page script for one run of the main benchmark in Chromium. chromium.mjs calls the methods of
// the global `bench` object.
import { Workload } from './workload.mjs';

/** How long to wait for the Long Tasks API, which reports a task shortly after it ends, in ms. */
const LONG_TASK_REPORT_DELAY_MS = 200;

/**
 * Tasks that blocked the main thread for more than 50 ms.
 *
 * @type {PerformanceEntry[]}
 */
const longTasks = [];
const observer = new PerformanceObserver((list) => longTasks.push(...list.getEntries()));
observer.observe({ type: 'longtask' });

/** @type {Workload} */
let workload;

const bench = {
  /**
   * @param {object} params
   * @param {import('./workload.mjs').Job} params.job
   * @param {string} params.adapter
   * @param {string} [params.pluginUrl] - Set only if the job uses the plugin.
   */
  async prepare({ job, adapter, pluginUrl }) {
    if (pluginUrl) PouchDB.plugin((await import(pluginUrl)).default);
    const loadDocs = async () => (await fetch('/dataset.json')).json();
    workload = new Workload(PouchDB, job, { name: 'local', adapter }, loadDocs);
    await workload.prepare();
  },

  async run() {
    const startedAt = performance.now();
    const result = await workload.run();
    const endedAt = performance.now();
    await new Promise((resolve) => setTimeout(resolve, LONG_TASK_REPORT_DELAY_MS));
    const durationsMs = longTasks
      .filter(({ startTime, duration }) => startTime < endedAt && startTime + duration > startedAt)
      .map(({ duration }) => duration);
    return { ...result, longTasks: durationsMs.length, longestTaskMs: Math.max(0, ...durationsMs) };
  },

  readLeafRevs: () => workload.readLeafRevs(),
};

Object.assign(globalThis, { bench });
