// Lets `pendingUploads()` wait for the comparison of what was synced without the plugin. A live sync
// emits `paused` before that has finished, so that new edits need not wait for it.
import type { PouchInstance } from '../../pouchdb-internals/members.ts';
import { createAbortController, sleep, whenSettled } from '../../util/async.ts';
import { onRecordsChange } from './record-events.ts';

/** Without a result for this long, the server may be unreachable, and the caller gets its answer. */
const MAX_STALL_MS = 3_000;

const comparisonsByInstance = new WeakMap<PouchInstance, Promise<unknown>>();

export function trackComparison(db: PouchInstance, comparison: Promise<void>): void {
  const all = Promise.all([comparisonsByInstance.get(db), whenSettled(comparison)]).then(() => {
    if (comparisonsByInstance.get(db) === all) comparisonsByInstance.delete(db);
  });
  comparisonsByInstance.set(db, all);
}

/** Resolves when the comparisons of a local database have ended, or make no progress. */
export async function waitForComparisons(db: PouchInstance): Promise<void> {
  if (!comparisonsByInstance.has(db)) return;
  const timer = createAbortController();
  let hasProgressed = true;
  const removeListener = onRecordsChange(db, () => (hasProgressed = true));
  while (hasProgressed && comparisonsByInstance.has(db)) {
    hasProgressed = false;
    await Promise.race([comparisonsByInstance.get(db), sleep(MAX_STALL_MS, timer.signal)]);
  }
  removeListener();
  timer.abort();
}
