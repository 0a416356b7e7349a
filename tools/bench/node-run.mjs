// One run in a Node process of its own, forked by node.mjs.
//
// Decides how memory is read: the high-water mark of the whole process, put back just before the clock starts where the
// system can do that (Linux), so that what a preparation took does not count.
import { readFile } from 'node:fs/promises';
import { writeFileSync } from 'node:fs';
import { serveParent } from '../doctor/runner/child-process.js';
import { loadPouchDB } from '../demo/pouch.mjs';
import { Work } from './work.mjs';

/** @type {Work} */
let work;

serveParent({
  async prepare({ job, documents, plugin }) {
    const PouchDB = await loadPouchDB(job.runner === 'plugin' ? 'plugin' : 'builtin', plugin);
    work = new Work(PouchDB, job, async () => JSON.parse(await readFile(documents, 'utf8')));
    await work.prepare();
  },

  async run() {
    try {
      writeFileSync('/proc/self/clear_refs', '5');
    } catch {
      /* elsewhere the mark is the process's whole life's */
    }
    const cpu = process.cpuUsage(),
      start = performance.now();
    const outcome = await work.run();
    const ms = performance.now() - start;
    const { user, system } = process.cpuUsage(cpu);
    return {
      ...outcome,
      ms,
      cpu: (user + system) / 1000,
      peak: process.resourceUsage().maxRSS * 1024,
    };
  },

  result: () => work.result(),
});
