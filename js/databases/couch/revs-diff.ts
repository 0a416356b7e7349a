// Asks the target which revisions it lacks.
// See https://docs.couchdb.org/en/stable/api/database/misc.html#db-revs-diff
import type { StatsCollector } from '../../core/stats.js';
import { toErrorResult } from '../../protocol/bulk-docs.js';
import {
  type DiffFunction,
  missingInFeedOrder,
  parseRevsDiff,
} from '../../protocol/diff-result.js';
import { createDictionary, toRevsDiffRequest } from '../../protocol/revisions.js';
import type { BulkDocsResult, RevsDiff, RevsDiffRequest } from '../../protocol/types.js';
import { utf8Length } from '../../util/json.js';
import { Job, postOnce } from './job.js';
import type { PlannedRequest } from './planned-request.js';
import type { Server } from './server/server.js';

const PATH = '_revs_diff';

const OPERATION = 'Comparing revisions';

export function createServerDiff(target: Server, stats?: StatsCollector): DiffFunction {
  return async (rows, signal) => {
    const diff: RevsDiff = createDictionary();
    const failed: BulkDocsResult[] = [];
    const job = new Job<[id: string, revs: string[]]>({
      server: target,
      settings: { kind: 'diff' },
      sizeOf: (entry) => utf8Length(JSON.stringify(entry)),
      send: async (request) => {
        // With this many keys, `Object.fromEntries` is several times slower.
        const body: RevsDiffRequest = createDictionary();
        for (const [id, revs] of request.items) body[id] = revs;
        Object.assign(diff, await postRevsDiff(target, body, request));
        request.report(request.items);
      },
      onItemFailure: ([id], error) => failed.push(toErrorResult({ id }, error)),
      stats,
      signal,
    });
    await job.run(Object.entries(toRevsDiffRequest(rows)));
    return { missing: missingInFeedOrder(diff, rows), failed };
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
  planned?: PlannedRequest,
): Promise<RevsDiff> {
  const settings = { operation: OPERATION };
  const body = JSON.stringify(request);
  const response = await (planned
    ? planned.postJson(PATH, body, settings)
    : postOnce(target, PATH, body, settings));
  return parseRevsDiff(response, request, { operation: OPERATION, url: target.baseUrl });
}
