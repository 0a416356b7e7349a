// Asks a server's feed for the documents that the `first` option selects.
import { badShapeError } from '../../core/errors.ts';
import { maxReadTargetOf } from '../../databases/common/read-sizer.ts';
import type { TransferSettings } from '../../databases/common/write.ts';
import { feedContextOf } from '../../databases/couch/feed/change-buffer.ts';
import type { JsonRequest, Server } from '../../databases/couch/server/server.ts';
import { ACCEPT_JSON, JSON_HEADERS } from '../../http/types.ts';
import {
  buildChangesPath,
  buildChangesRequest,
  type ChangesOptions,
  createChangeFilter,
  isRawFeedRow,
  toChangesOptions,
} from '../../protocol/changes.ts';
import { toChange } from '../../protocol/revisions.ts';
import type { Change } from '../../protocol/types.ts';
import type { First } from '../../public-types.ts';
import { isArrayOf } from '../../util/guards.ts';

/** The `limit` if the option sets none. Further matches arrive with the other documents. */
const MAX_ROWS = 1_000_000;

/** Returns no rows if the option cannot be applied to this replication. */
export async function listFirstChanges(
  source: Server,
  first: First,
  settings: TransferSettings,
): Promise<Change[]> {
  const { limit, doc_ids, selector } = first;
  const { isFiltered } = buildChangesRequest(toChangesOptions(settings.options));
  // A server applies only one filter, and documents that the replication excludes must not arrive.
  const hasTwoFilters = isFiltered && Boolean(doc_ids || selector);
  if (hasTwoFilters || source.hasCustomFeed) return [];

  const read = (filter: ChangesOptions, rowLimit?: number) =>
    readChanges(source, settings, filter, rowLimit);
  if (doc_ids && !selector) return (await read({ doc_ids }, limit)).matches;
  if (isFiltered) return (await read({}, limit)).matches;
  // Unless most of the newest rows are deletions, this needs no selector, and so no second request.
  if (limit && !selector) {
    const { matches, deletionCount } = await read({}, 2 * limit);
    if (matches.length >= limit || deletionCount <= limit) return matches.slice(0, limit);
  }
  // Without this condition, deletions would use up the limit.
  const notDeleted = { selector: { ...selector, _deleted: { $exists: false } } };
  const { matches } = await read(doc_ids ? { doc_ids } : notDeleted, limit);
  // With a selector, the feed omits the leaves that do not match, so ask again by ID.
  return (await read({ doc_ids: matches.map(({ id }) => id) })).matches;
}

/** Returns the rows of documents that are not deleted. With a limit, the newest come first. */
async function readChanges(
  source: Server,
  { options, pluginOptions }: TransferSettings,
  filter: ChangesOptions,
  limit?: number,
): Promise<{ matches: Change[]; deletionCount: number }> {
  const context = feedContextOf(source);
  const { query, body } = buildChangesRequest({
    ...toChangesOptions(options),
    heartbeat: false,
    ...filter,
  });
  // In a cluster, the order is only approximate, because the shards are merged as they respond.
  const orderedQuery = limit ? `${query}&descending=true` : query;
  const path = buildChangesPath(orderedQuery, { since: 0, limit: limit ?? MAX_ROWS });
  const request: Partial<JsonRequest> = body
    ? { method: 'POST', body, headers: JSON_HEADERS }
    : { headers: ACCEPT_JSON };
  const matchesFilter = createChangeFilter(options);
  const matches: Change[] = [];
  let deletionCount = 0;
  // The filter removes the documents from the rows, so it runs while they arrive.
  const onResults = (rows: unknown) => {
    if (!isArrayOf(rows, isRawFeedRow))
      throw badShapeError(context, 'the response has no valid `results`');
    for (const row of rows) {
      if (row.deleted) deletionCount += 1;
      else if (matchesFilter(row)) matches.push(toChange({ ...row, seq: row.seq ?? 0 }));
    }
  };
  const earlyResults = { onResults, maxBytes: maxReadTargetOf(pluginOptions) };
  const response = await source.requestJson(path, {
    ...request,
    operation: context.operation,
    earlyResults,
  });
  onResults(response.results);
  return { matches, deletionCount };
}
