// Sizes the pages of the plain route whose rows may be slow to get or to send.

import { BUILTIN_BATCH_SIZE } from '../../core/options.ts';

/** An app that is closed loses the work on an unfinished page, so one should not take longer. */
const MAX_PAGE_MS = 3_000;

/** Returns the rows of the next page, as a multiple of PouchDB's, from the time for a full one. */
export function nextPageRows(rows: number, durationMs: number): number {
  const groupCount = Math.floor((rows * MAX_PAGE_MS) / durationMs / BUILTIN_BATCH_SIZE);
  return Math.max(1, groupCount) * BUILTIN_BATCH_SIZE;
}
