// Measures the peak memory of another process, on Linux.
import { readFileSync } from 'node:fs';

/** The kernel keeps no peak of `RssAnon`, so it is sampled at this interval, in ms. */
const SAMPLE_INTERVAL_MS = 20;

/**
 * Runs an operation, and adds the peak memory of a process to its result. `rssBytes` includes the
 * files that LevelDB maps into memory, and `allocatedBytes` does not.
 *
 * @param {number} pid
 * @param {() => Promise<import('./results.mjs').Run>} operation
 * @returns {Promise<import('./results.mjs').Run>}
 */
export async function withPeakMemory(pid, operation) {
  let allocatedBytes = 0;
  const sample = () => {
    allocatedBytes = Math.max(allocatedBytes, readStatusBytes(pid, 'RssAnon'));
  };
  const timer = setInterval(() => {
    try {
      sample();
    } catch {
      // The process has exited, which the operation reports.
    }
  }, SAMPLE_INTERVAL_MS);
  try {
    const result = await operation();
    sample();
    // Unlike `VmHWM`, the `maxRSS` of `getrusage` starts at the size of the parent process.
    return { ...result, allocatedBytes, rssBytes: readStatusBytes(pid, 'VmHWM') };
  } finally {
    clearInterval(timer);
  }
}

/**
 * @param {number} pid
 * @param {string} field - See proc_pid_status(5).
 */
function readStatusBytes(pid, field) {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const [, kibibytes] = new RegExp(`^${field}:\\s*(\\d+) kB`, 'm').exec(status);
  return Number(kibibytes) * 1024;
}
