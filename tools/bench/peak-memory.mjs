// Measures the peak memory (resident set size) of the current Node process.
import { writeFileSync } from 'node:fs';

/** Resets the peak, so that memory used during preparation does not count. Works only on Linux. */
export function resetPeakMemory() {
  try {
    writeFileSync('/proc/self/clear_refs', '5');
  } catch {
    // On other systems, the peak covers the whole life of the process.
  }
}

/** Returns the peak since the last reset, in bytes. */
export function getPeakMemoryBytes() {
  return process.resourceUsage().maxRSS * 1024;
}
