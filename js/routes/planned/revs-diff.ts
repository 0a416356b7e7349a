// Asks the target which revisions it lacks.
// See https://docs.couchdb.org/en/stable/api/database/misc.html#db-revs-diff
import { toErrorResult } from '../../protocol/bulk-docs.js';
import { createDictionary, toRevsDiffRequest } from '../../protocol/revisions.js';
import { parseRevsDiff } from '../../protocol/revs-diff.js';
import type { BulkDocsResult, DocLeaves, RevsDiff, RevsDiffRequest } from '../../protocol/types.js';
import { utf8Length } from '../../util/json.js';
import { Job } from './job.js';
import type { Server, TransferSettings } from '../transfer.js';

const OPERATION = 'Comparing revisions';

export interface DiffResult {
  missing: RevsDiff;
  /** The documents that could not be compared. */
  failed: BulkDocsResult[];
  /** The target was not asked, because the changes look like new local edits. */
  isAssumed?: boolean;
}

/** Rejects if the target fails for all documents, or the signal aborts. */
export type DiffFunction = (rows: readonly DocLeaves[], signal: AbortSignal) => Promise<DiffResult>;

export function createServerDiff(target: Server, { stats }: TransferSettings): DiffFunction {
  return async (rows, signal) => {
    const result: DiffResult = { missing: createDictionary(), failed: [] };
    const job = new Job<[id: string, revs: string[]]>({
      server: target,
      settings: { kind: 'diff' },
      sizeOf: (entry) => utf8Length(JSON.stringify(entry)),
      send: async (request) => {
        // With this many keys, `Object.fromEntries` is several times slower.
        const body: RevsDiffRequest = createDictionary();
        for (const [id, revs] of request.items) body[id] = revs;
        const diff = await postRevsDiff(target, body, request);
        Object.assign(result.missing, diff);
        request.report(request.items);
      },
      onItemFailure: ([id], error) => result.failed.push(toErrorResult({ id }, error)),
      stats,
      signal,
    });
    await job.run(Object.entries(toRevsDiffRequest(rows)));
    return result;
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
  sender: Pick<Server, 'postJson'> = target,
): Promise<RevsDiff> {
  const settings = { operation: OPERATION };
  const response = await sender.postJson('_revs_diff', JSON.stringify(request), settings);
  return parseRevsDiff(response, request, { operation: OPERATION, url: target.baseUrl });
}
