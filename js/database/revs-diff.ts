// Asks the target which revisions it lacks.
// See https://docs.couchdb.org/en/stable/api/database/misc.html#db-revs-diff
import { badShapeError, throwIfSet } from '../errors.js';
import { AdaptiveBatcher, type BatchLimits } from '../http/adaptive-batcher.js';
import { toErrorResult } from '../protocol/bulk-docs.js';
import { createDictionary, toRevsDiffRequest } from '../protocol/revisions.js';
import type { BulkDocsResult, DocLeaves, RevsDiff, RevsDiffRequest } from '../protocol/types.js';
import { getProperty, isArray, isString } from '../util/guards.js';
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

/** One property of the request body. */
interface DiffEntry {
  id: string;
  json: string;
}

/** Rejects if the target fails for all documents, or the signal aborts. */
export type DiffFunction = (rows: readonly DocLeaves[], signal: AbortSignal) => Promise<DiffResult>;

export function createServerDiff(target: Server, { stats, log }: TransferSettings): DiffFunction {
  const batcher = new AdaptiveBatcher({ limits: DIFF_LIMITS, server: target, stats, log });
  return async (rows, signal) => {
    const request = toRevsDiffRequest(rows);
    const entries = Object.entries(request).map(([id, revs]) => ({
      id,
      json: `${JSON.stringify(id)}:${JSON.stringify(revs)}`,
    }));
    const { responses, failedItems, fatalError } = await batcher.run({
      items: entries,
      sizeOf: ({ json }) => utf8Length(json),
      send: (batch, timeoutMs) => postRevsDiff(target, batch, request, timeoutMs),
      signal,
    });
    throwIfSet(fatalError);
    const missing = createDictionary<RevsDiff[string]>();
    for (const response of responses) Object.assign(missing, response);
    return {
      missing,
      failed: failedItems.map(({ item, error }) => toErrorResult({ id: item.id }, error)),
    };
  };
}

async function postRevsDiff(
  target: Server,
  entries: DiffEntry[],
  request: RevsDiffRequest,
  timeoutMs: number,
): Promise<RevsDiff> {
  const body = `{${entries.map(({ json }) => json).join(',')}}`;
  const response = await target.postJson('_revs_diff', body, {
    operation: OPERATION,
    timeoutMs,
  });
  const diff = createDictionary<RevsDiff[string]>();
  for (const [id, entry] of Object.entries(response)) {
    const missing = getProperty(entry, 'missing');
    if (!isArray(missing)) {
      throw badShapeError(
        { operation: OPERATION, url: target.baseUrl },
        'an entry has no `missing`',
      );
    }
    diff[id] = { missing: toRequestedRevs(missing, request[id]) };
  }
  return diff;
}

/**
 * CouchDB normalizes some revisions, such as those in upper case, which would then appear to be
 * present. If the response names a revision that was not requested, all requested ones are missing.
 */
function toRequestedRevs(missing: unknown[], requested: string[] | undefined): string[] {
  const hasUnknownRev = missing.some((rev) => !isString(rev) || !requested?.includes(rev));
  return requested && hasUnknownRev ? requested : missing.filter(isString);
}
