// Asks a server's feed for the documents that the `first` option selects.
import { badShapeError } from '../core/errors.ts';
import { BUILTIN_BATCH_SIZE, maxBufferBytesOf } from '../core/options.ts';
import { feedContextOf } from '../databases/couch/feed/feed-request.ts';
import type { JsonRequest, Server } from '../databases/couch/server/server.ts';
import { asPouchDatabase, serverOf } from '../databases/open.ts';
import { queryChanges } from '../databases/pouch/pouch-source.ts';
import { ACCEPT_JSON, JSON_HEADERS } from '../http/types.ts';
import {
  buildChangesPath,
  buildChangesRequest,
  type ChangesOptions,
  createChangeFilter,
  includesDocs,
  isRawFeedRow,
  toChangesOptions,
} from '../protocol/changes.ts';
import { toChange } from '../protocol/revisions.ts';
import type { Change, RawFeedRow } from '../protocol/types.ts';
import type { First } from '../public-types.ts';
import type { TransferContext } from '../transfer/types.ts';
import { isArrayOf } from '../util/guards.ts';

/** The `limit` if the option sets none. Further matches arrive with the other documents. */
const MAX_ROWS = 1_000_000;

/** The rows of a response are filtered once they have this share of the buffer. */
const BUFFER_SHARE = 1 / 8;

/** Returns no rows if the option cannot be applied to this replication. */
export async function listFirstChanges(context: TransferContext, first: First): Promise<Change[]> {
  const { source, options } = context;
  const { limit, doc_ids, selector } = first;
  const { isFiltered } = buildChangesRequest(toChangesOptions(options));
  // A server applies only one filter, and documents that the replication excludes must not arrive.
  const hasTwoFilters = isFiltered && Boolean(doc_ids || selector);
  if (hasTwoFilters || source.hasCustomFeed) return [];

  const read = (filter: ChangesOptions, rowLimit?: number) =>
    readChanges(context, filter, rowLimit);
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
  { source, options, pluginOptions }: TransferContext,
  filter: ChangesOptions,
  limit?: number,
): Promise<{ matches: Change[]; deletionCount: number }> {
  const matchesFilter = createChangeFilter(options);
  const matches: Change[] = [];
  let deletionCount = 0;
  // The filter removes the documents from the rows, so it runs while they arrive.
  const onRows = (rows: RawFeedRow[]) => {
    for (const row of rows) {
      if (row.deleted) deletionCount += 1;
      else if (matchesFilter(row)) matches.push(toChange({ ...row, seq: row.seq ?? 0 }));
    }
  };
  const changesOptions = { ...toChangesOptions(options), heartbeat: false as const, ...filter };
  const server = serverOf(source);
  if (server) {
    const maxBytes = maxBufferBytesOf(pluginOptions) * BUFFER_SHARE;
    await requestRows(server, changesOptions, { limit, maxBytes, onRows });
  } else {
    // PouchDB holds the whole response, and cannot continue a descending feed.
    const size = Math.min(
      limit ?? MAX_ROWS,
      includesDocs(changesOptions) ? BUILTIN_BATCH_SIZE : MAX_ROWS,
    );
    const range = { since: 0, limit: size, batch_size: size, ...(limit && { descending: true }) };
    const query = { ...changesOptions, ...range, return_docs: true };
    onRows((await queryChanges(asPouchDatabase(source), query)).results);
  }
  return { matches, deletionCount };
}

async function requestRows(
  source: Server,
  changesOptions: ChangesOptions,
  {
    limit,
    maxBytes,
    onRows,
  }: { limit?: number; maxBytes: number; onRows: (rows: RawFeedRow[]) => void },
): Promise<void> {
  const context = feedContextOf(source);
  const { query, body } = buildChangesRequest(changesOptions);
  // In a cluster, the order is only approximate, because the shards are merged as they respond.
  const orderedQuery = limit ? `${query}&descending=true` : query;
  const path = buildChangesPath(orderedQuery, { since: 0, limit: limit ?? MAX_ROWS });
  const request: Partial<JsonRequest> = body
    ? { method: 'POST', body, headers: JSON_HEADERS }
    : { headers: ACCEPT_JSON };
  const onResults = (rows: unknown) => {
    if (!isArrayOf(rows, isRawFeedRow))
      throw badShapeError(context, 'the response has no valid `results`');
    onRows(rows);
  };
  const earlyResults = { onResults, maxBytes };
  const response = await source.requestJson(path, {
    ...request,
    operation: context.operation,
    earlyResults,
  });
  onResults(response.results);
}
