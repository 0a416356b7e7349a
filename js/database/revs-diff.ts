// Asks the target which revisions it lacks.
// See https://docs.couchdb.org/en/stable/api/database/misc.html#db-revs-diff
import { throwIfSet } from '../errors.js';
import { AdaptiveBatcher, type BatchLimits } from '../http/adaptive-batcher.js';
import { toErrorResult } from '../protocol/bulk-docs.js';
import { createDictionary, toRevsDiffRequest } from '../protocol/revisions.js';
import { parseRevsDiff } from '../protocol/revs-diff.js';
import type { BulkDocsResult, DocLeaves, RevsDiff, RevsDiffRequest } from '../protocol/types.js';
import { utf8Length } from '../util/json.js';
import { HTTP_LIMITS, type Server, type TransferSettings } from './transfer.js';

const OPERATION = 'Comparing revisions';

/** An entry is only an ID and its revisions, so a request has more entries and fewer bytes. */
const DIFF_LIMITS: BatchLimits = {
  ...HTTP_LIMITS,
  maxItems: 2_000,
  initialSize: 250_000,
  maxConcurrency: 3,
};

export interface DiffResult {
  missing: RevsDiff;
  /** The documents that could not be compared. */
  failed: BulkDocsResult[];
  /** The target was not asked, because the changes look like new local edits. */
  isAssumed?: boolean;
}

/** Rejects if the target fails for all documents, or the signal aborts. */
export type DiffFunction = (rows: readonly DocLeaves[], signal: AbortSignal) => Promise<DiffResult>;

export function createServerDiff(target: Server, { stats, log }: TransferSettings): DiffFunction {
  const batcher = new AdaptiveBatcher({ limits: DIFF_LIMITS, server: target, stats, log });
  return async (rows, signal) => {
    const { responses, failedItems, fatalError } = await batcher.run({
      items: Object.entries(toRevsDiffRequest(rows)),
      sizeOf: (entry) => utf8Length(JSON.stringify(entry)),
      send: (entries, timeoutMs) => postRevsDiff(target, Object.fromEntries(entries), timeoutMs),
      signal,
    });
    throwIfSet(fatalError);
    const missing = createDictionary<RevsDiff[string]>();
    for (const response of responses) Object.assign(missing, response);
    return {
      missing,
      failed: failedItems.map(({ item: [id], error }) => toErrorResult({ id }, error)),
    };
  };
}

/**
 * Sends one request, without retries.
 *
 * @throws {FastSyncError} if it fails, or the response is not about the requested documents.
 */
export async function postRevsDiff(
  target: Server,
  request: RevsDiffRequest,
  timeoutMs?: number,
): Promise<RevsDiff> {
  const settings = { operation: OPERATION, timeoutMs };
  const response = await target.postJson('_revs_diff', JSON.stringify(request), settings);
  return parseRevsDiff(response, request, { operation: OPERATION, url: target.baseUrl });
}
