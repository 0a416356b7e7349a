// The transfer step.
import type { FetchJob, FetchResult } from '../databases/common/downloader.js';

/**
 * Passes the documents of a job to `store` as they arrive, one part at a time.
 *
 * @param waitsForAll - Makes a part as large as the buffer allows.
 */
export async function forEachPart(
  job: FetchJob,
  { waitsForAll }: { waitsForAll: boolean },
  store: (part: FetchResult) => Promise<void> | void,
): Promise<void> {
  while (job.hasMore) await store(await job.next(waitsForAll));
}
