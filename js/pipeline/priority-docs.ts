// Implements the `first` option: it writes a few documents before all others when a pull has no
// checkpoint, so that an app can show recent documents without waiting for the whole sync.
//
// These documents do not advance the checkpoint. If anything fails here, they arrive with the
// others.
import type { CouchDatabase } from '../databases/couch/couch-database.js';
import { createDownloader } from '../databases/common/create-downloader.js';
import type { Downloader } from '../databases/common/downloader.js';
import { badShapeError } from '../core/errors.js';
import { maxReadTargetOf } from '../databases/common/read-sizer.js';
import { ACCEPT_JSON, JSON_HEADERS } from '../http/types.js';
import {
  buildChangesPath,
  buildChangesRequest,
  createChangeFilter,
  isRawFeedRow,
  toChangesOptions,
  type ChangesOptions,
} from '../protocol/changes.js';
import type { DiffResult } from '../protocol/diff-result.js';
import { leavesOf, leavesOfAll, revisionOf } from '../protocol/revisions.js';
import type { Doc, DocLeaves, RevisionRef } from '../protocol/types.js';
import type { First } from '../public-types.js';
import { createChildController } from '../util/async.js';
import { isArrayOf } from '../util/guards.js';
import type { JsonRequest } from '../databases/common/transfer.js';
import type { TransferContext } from './context.js';
import { LeafCollector } from './leaf-collector.js';
import type { Stages } from './stages.js';

/** The `limit` if the option sets none. Further matches arrive with the other documents. */
const MAX_ROWS = 1_000_000;

/** Learns which revisions the server has, before they are written. */
export interface PullObserver {
  afterPullDiff(rows: DocLeaves[], diff: DiffResult): Promise<void>;
  beforePullWrite(docs: Doc[]): Promise<void>;
}

export interface PriorityDocsParams {
  context: TransferContext & { source: CouchDatabase };
  stages: Stages;
  first: First;
  observer: PullObserver | undefined;
  signal: AbortSignal;
}

/** Fetches and writes the documents, and returns those revisions that the target is sure to have. */
export async function replicatePriorityDocs(params: PriorityDocsParams): Promise<RevisionRef[]> {
  const rows = await findPriorityDocs(params);
  if (!rows || params.signal.aborted) return [];
  const controller = createChildController(params.signal);
  try {
    const defersFiles = params.context.pluginOptions.filesLast;
    const downloader = createDownloader(params.context, { defersFiles, signal: controller.signal });
    return await transfer(rows, downloader, params);
  } finally {
    controller.abort();
  }
}

/** Returns `undefined` if the option cannot be applied to this replication. */
async function findPriorityDocs({
  context,
  first,
}: PriorityDocsParams): Promise<DocLeaves[] | undefined> {
  const { limit, doc_ids, selector } = first;
  const { isFiltered } = buildChangesRequest(toChangesOptions(context.options));
  // A server applies only one filter, and documents that the replication excludes must not arrive.
  const hasTwoFilters = isFiltered && Boolean(doc_ids || selector);
  if (hasTwoFilters || context.source.hasCustomFeed) return undefined;

  if (doc_ids && !selector) return readChanges(context, { doc_ids }, limit);
  if (isFiltered) return readChanges(context, {}, limit);
  // Without this condition, deletions would use up the limit.
  const notDeleted = { selector: { ...selector, _deleted: { $exists: false } } };
  const matches = await readChanges(context, doc_ids ? { doc_ids } : notDeleted, limit);
  // With a selector, the feed omits the leaves that do not match, so ask again by ID.
  return selector ? readChanges(context, { doc_ids: matches.map(({ id }) => id) }) : matches;
}

/** Returns the rows of documents that are not deleted. With a limit, these are the newest ones. */
async function readChanges(
  { source, options, pluginOptions }: PriorityDocsParams['context'],
  filter: ChangesOptions,
  limit?: number,
): Promise<DocLeaves[]> {
  const operation = 'Reading the changes';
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
  const matches: DocLeaves[] = [];
  // The filter removes the documents from the rows, so it runs while they arrive.
  const onResults = (rows: unknown) => {
    if (!isArrayOf(rows, isRawFeedRow))
      throw badShapeError(
        { operation, url: source.baseUrl },
        'the response has no valid `results`',
      );
    for (const row of rows) {
      if (matchesFilter(row) && !row.deleted) matches.push({ id: row.id, leaves: leavesOf(row) });
    }
  };
  const earlyResults = { onResults, maxBytes: maxReadTargetOf(pluginOptions) };
  const response = await source.requestJson(path, {
    ...request,
    operation,
    earlyResults,
  });
  onResults(response.results);
  return matches;
}

async function transfer(
  rows: DocLeaves[],
  downloader: Downloader,
  params: PriorityDocsParams,
): Promise<RevisionRef[]> {
  const { stages, observer, signal } = params;
  const diff = await stages.diff(rows, signal);
  await observer?.afterPullDiff(rows, diff);
  const { missing } = diff;
  const stored = leavesOfAll(rows).filter((leaf) => !missing.has(leaf));

  const restoreAttachments = (rejected: Doc[]) => downloader.restoreAttachments(rejected);
  const write = async (docs: Doc[]) => {
    if (docs.length === 0) return;
    await observer?.beforePullWrite(docs);
    const result = await stages.writer.write({ docs, signal, restoreAttachments });
    // With `new_edits: false`, `bulkDocs` reports only failures.
    if (result.results.length === 0) stored.push(...result.docs.map(revisionOf));
  };

  const job = downloader.enqueue(missing.list());
  const collector = new LeafCollector();
  // The leaf that has not arrived may be the winner, so the others are not written either.
  const incompleteIds = new Set<string>();
  while (job.hasMore && !signal.aborted) {
    const result = await job.next(false);
    for (const { revision } of result.undelivered) incompleteIds.add(revision.id);
    const docs = collector.add(result.docs, missing, job);
    await write(docs.filter(({ _id }) => !incompleteIds.has(_id)));
  }
  return stored;
}
