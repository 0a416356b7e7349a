// Implements `getDocs()`, which fetches documents without a replication. index.ts documents it.
//
// The engine downloads what it can. Every other document is read with `bulkGet`, as by `getDocs` in
// pouchdb-replication, so that the same rows decide about `ok`.
import pMap from 'p-map';
import { inspectError, revisionError } from '../core/errors.ts';
import { Log } from '../core/log.ts';
import { StatsCollector } from '../core/stats.ts';
import type { DownloadContext } from '../databases/common/downloader.ts';
import type { Database } from '../databases/database.ts';
import { MAX_CONCURRENT_TREE_READS } from '../databases/local/current-leaves.ts';
import { LocalDatabase } from '../databases/local/local-database.ts';
import { isLocal, isPlainRemote, serverOf, withDatabase } from '../databases/open.ts';
import { PlainDatabase } from '../databases/plain/plain-database.ts';
import { PouchDownloader } from '../databases/pouch/pouch-downloader.ts';
import type { Source } from '../databases/source.ts';
import { isPouchInstance } from '../pouchdb-internals/members.ts';
import { bulkGetWithHistories } from '../pouchdb-internals/wrappers.ts';
import { docsOf } from '../protocol/bulk-get-results.ts';
import { missingRevisionsOf } from '../protocol/revisions.ts';
import type { BulkGetResult, Doc, RevisionRef, RevsDiff } from '../protocol/types.ts';
import { cancelledError, createAbortController } from '../util/async.ts';

interface GetDocsResult {
  ok: boolean;
  docs: Doc[];
}

interface CancellationState {
  cancelled?: boolean;
}

interface CallContext extends DownloadContext {
  state: CancellationState;
  /** Aborts when the call has ended. */
  signal: AbortSignal;
}

export async function getDocs(
  sourceDb: unknown,
  targetDb: unknown,
  diffs: RevsDiff,
  state: CancellationState,
): Promise<GetDocsResult> {
  if (!isPouchInstance(sourceDb) || !isPouchInstance(targetDb)) {
    throw new TypeError('getDocs: the first two arguments must be databases');
  }
  const revisions = missingRevisionsOf(diffs);
  if (revisions.length === 0) return { ok: true, docs: [] };
  const stats = new StatsCollector();
  const log = new Log();
  const target = targetDb._remote
    ? new PlainDatabase(targetDb, log, 'nothing is written')
    : new LocalDatabase(targetDb, log);
  const controller = createAbortController();
  const context = { target, pluginOptions: {}, stats, log, state, signal: controller.signal };
  try {
    return await withDatabase(sourceDb, { stats, log }, (source) =>
      isLocal(source) || isPlainRemote(source)
        ? fetchPlain(source, revisions, context)
        : fetchPlanned(source, revisions, context),
    );
  } finally {
    controller.abort();
  }
}

async function fetchPlanned(
  source: Source,
  revisions: RevisionRef[],
  context: CallContext,
): Promise<GetDocsResult> {
  const { state, signal, log } = context;
  source.assertOpen?.();
  const downloader = source.createDownloader(context, { signal, readsLatest: true });
  const job = downloader.enqueue(revisions);
  const docs: Doc[] = [];
  let hasFailed = false;
  // After a failure, the planner would find out about each further document by itself.
  while (job.hasMore && !hasFailed) {
    const result = await job.next(true);
    if (state.cancelled) throw cancelledError();
    for (const doc of result.docs) docs.push(doc);
    for (const entry of result.undelivered) {
      if (entry.reason === 'failed' && !mayBeErrorRow(source, entry.error)) throw entry.error;
      hasFailed ||= entry.reason !== 'omitted';
    }
  }
  if (!hasFailed) return { ok: true, docs };
  const deliveredIds = new Set(docs.map(({ _id }) => _id));
  const undelivered = revisions.filter(({ id }) => !deliveredIds.has(id));
  const plainSource = new PlainDatabase(source.pouch, log, 'revisions were not delivered');
  const rest = await fetchPlain(plainSource, undelivered, context);
  return { ok: rest.ok, docs: docs.concat(rest.docs) };
}

/** Without `_bulk_get`, PouchDB also turns the failed request for a document into a row. */
function mayBeErrorRow(source: Database, error: Error): boolean {
  const { code } = inspectError(error);
  if (code === 'fast_sync_attachment') return false;
  return code === 'fast_sync_row' || !serverOf(source)?.capabilities.hasServedBulkGet;
}

async function fetchPlain(
  source: LocalDatabase | PlainDatabase,
  revisions: RevisionRef[],
  context: CallContext,
): Promise<GetDocsResult> {
  const { state, signal } = context;
  const results = await readLatest(source, revisions);
  if (state.cancelled) throw cancelledError();
  const rows = results.flatMap((result) => result.docs);
  const downloader = new PouchDownloader({ ...context, source }, { signal });
  const { docs, undelivered } = await downloader.addAttachments(docsOf(rows));
  for (const entry of undelivered) if (entry.reason === 'failed') throw entry.error;
  const [compacted] = undelivered;
  if (compacted) throw revisionError(compacted.revision, { status: 404 }, 'fast_sync_attachment');
  return { ok: rows.every(({ error }) => !error), docs };
}

async function readLatest(
  source: LocalDatabase | PlainDatabase,
  revisions: RevisionRef[],
): Promise<BulkGetResult[]> {
  if (source.isRemote) return source.readRevisions(revisions);
  const docs = source.revisionTrees ? await replaceStemmed(source, revisions) : revisions;
  // A local `bulkGet` without documents never settles.
  if (docs.length === 0) return [];
  const query = { docs, revs: true, latest: true };
  return source.call(() => bulkGetWithHistories(source.pouch, query), Infinity);
}

/** With `latest`, PouchDB throws an uncatchable error for a revision that a document's tree lacks. */
async function replaceStemmed(
  source: LocalDatabase,
  revisions: RevisionRef[],
): Promise<RevisionRef[]> {
  const replace = async (revision: RevisionRef) => {
    const tree = await source.readRevisionTree(revision.id);
    return tree.size === 0 || tree.has(revision.rev) ? [revision] : source.findLeavesOf(revision);
  };
  const replacements = await pMap(revisions, replace, { concurrency: MAX_CONCURRENT_TREE_READS });
  return replacements.flat();
}
